package driver

import (
	"errors"
	"math"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/drain"
	"github.com/firemq/firemq/internal/flow"
	"github.com/firemq/firemq/internal/monotonic"
	"github.com/firemq/firemq/internal/private"
	"github.com/firemq/firemq/internal/quota"
	"github.com/firemq/firemq/session"
)

// This file lets a connection under a limit drain: it stays open in the broker after
// its client has closed it, until its input is processed in the usual way.

const (
	// maxStall is how long a closed connection waits for anything but a rate. It must not wait for
	// ever, because its unacknowledged deliveries may be what keeps the vhost full.
	maxStall = 10 * time.Second
	// quietTime is the silence after which reading ahead has emptied the client's send buffer.
	quietTime = 200 * time.Millisecond
	// maxReadAhead ends the wait for that silence, because a connected client can send for ever.
	maxReadAhead = time.Second
	// retransmitTime is the silence before an optional heartbeat. A full socket buffer drops segments,
	// which the client's kernel sends again only after a timeout.
	retransmitTime = 2 * time.Second
	// loginRetry is how soon a waiting login notices that there is room.
	loginRetry = 100 * time.Millisecond
	// heartbeatMargin is how long before the end of the client's interval a postponed heartbeat is due.
	heartbeatMargin = 2 * time.Second
)

// drainer is the drain.Session of a Driver. The reader owns the fields that are not atomic.
type drainer struct {
	d     *Driver     // immutable
	input drain.Input // immutable

	share      *quota.Drain // nil before account
	ownRate    bool         // see BeginWait
	buffered   int
	counted    int  // see countReadAhead
	grew, full bool // while reading ahead
	afterAhead []func(complete bool)
	pingWaits  bool // see DeferPong

	left int // bytes of input at the last tick

	// In monotonic.Nanos.
	movedAt   int64 // the last progress
	grewAt    int64 // the last input that was read ahead
	resumedAt int64 // the end of the last wait
	behindAt  int64 // the first of the waits that have followed each other since

	closedBehind bool // the client closed the connection while its input waited
	mayHaveReset bool // a heartbeat has followed an incomplete read-ahead

	waited     atomic.Bool // see BeginWait
	closed     atomic.Bool // by the client
	loginWaits atomic.Bool
	staysAhead atomic.Bool // see stayAheadOfDeliveries
}

// KeepInput makes the connection drain after its client's close. It must precede the first response
// under a limit, which could reset the connection.
func (d *Driver) KeepInput() {
	if d.KeepsInput() || d.phase != open {
		return
	}
	if transport, ok := private.As[drain.Transport](d.Outbox); ok {
		k := &drainer{d: d}
		k.input = transport.KeepInput(k)
		d.drainer.Store(k)
	}
}

// BeginWait precedes a wait under a limit. ownRate says that the protocol has a rate for the user.
func (d *Driver) BeginWait(ownRate bool) {
	k := d.drainer.Load()
	if k == nil {
		return
	}
	k.ownRate = k.ownRate || ownRate
	if now := monotonic.Nanos(); now-k.resumedAt > int64(time.Second) {
		k.behindAt = now
	}
	if !k.waited.Swap(true) {
		k.watch(time.Millisecond)
	}
	if d.Draining() {
		d.Post(func() { k.account() }) // the caller is within a turn, which a discard would disturb
	} else if !k.staysAhead.Load() {
		k.stayAheadOfDeliveries()
	}
}

// stayAheadOfDeliveries reads ahead for as long as a consumer's input waits. A delivery resets a closed
// client as a heartbeat does, but it cannot be postponed until the input has been read.
func (k *drainer) stayAheadOfDeliveries() {
	d := k.d
	ending := d.Detached() || d.Draining() || d.discardCause != ""
	on := !ending && !d.confirms.Load() && k.isBehind() && d.conn.Limits().Consumes()
	if was := k.staysAhead.Swap(on); (on || was) && len(k.afterAhead) == 0 {
		k.input.ReadAhead(on && !d.b.Alarmed() && k.account())
	}
}

func (d *Driver) endWait() {
	if k := d.drainer.Load(); k != nil {
		k.resumedAt = monotonic.Nanos()
	}
}

// isBehind reports whether the socket may have input that has waited.
func (k *drainer) isBehind() bool {
	d := k.d
	resumed := max(k.resumedAt, d.reading.Last())
	return k.waited.Load() && (d.active || d.suspended || monotonic.Nanos()-resumed < int64(time.Second))
}

// account updates the connection's share of the bounds, and reports whether it fits. A closed
// connection that does not fit loses its input.
func (k *drainer) account() bool {
	d := k.d
	if k.share == nil {
		k.share = d.conn.Limits().NewDrain(d.b.Budget().DrainBytes())
	}
	fits := k.share.Update(quota.DrainState{
		Bytes: k.memory(), Closed: d.Draining(), OwnRate: k.ownRate,
		Held: k.loginWaits.Load() || d.suspended || d.b.Alarmed(),
	})
	if !d.Draining() {
		return k.countReadAhead(k.buffered) && fits
	}
	k.countReadAhead(0)
	if !fits {
		d.discard(causeBound)
	}
	return fits
}

// countReadAhead sets the connection's part of the bound that all vhosts and users share. As in
// quota.Drain.Update, a connection leaves as much room as it takes.
func (k *drainer) countReadAhead(size int) (fits bool) {
	change := size - k.counted
	k.counted = size
	return int64(size) < k.d.b.Budget().AddReadAhead(int64(change))
}

// memory returns the bytes that count toward the bounds. Those of an open connection limit only reading
// ahead. A large incomplete frame that is announced has its own bound.
func (k *drainer) memory() int {
	d := k.d
	if !d.Draining() || d.discardCause != "" {
		return k.buffered
	}
	size := k.buffered + cap(d.frames) + cap(d.kept)
	if d.announced <= flow.LargeMessage {
		size += d.seen
	}
	return size
}

// KeepsInput reports whether KeepInput has taken effect.
func (d *Driver) KeepsInput() bool { return d.drainer.Load() != nil }

// Draining reports whether the client has closed the connection, and the broker processes its input.
func (d *Driver) Draining() bool {
	k := d.drainer.Load()
	return k != nil && k.closed.Load()
}

// HasInput reports whether any received input waits.
func (d *Driver) HasInput() bool {
	k := d.drainer.Load()
	return k != nil && (k.buffered > 0 || k.Pending())
}

// HangUp closes the socket of a connection that HasInput, and drains it.
func (d *Driver) HangUp() { d.drainer.Load().input.HangUp() }

// watch notices the close of a short connection before the next tick, by which many more could
// have logged in.
func (k *drainer) watch(after time.Duration) {
	time.AfterFunc(after, func() {
		if !k.closed.Load() && after < time.Second {
			k.input.CheckClosed()
			k.watch(4 * after)
		}
	})
}

func (k *drainer) Pending() bool {
	d := k.d
	return d.phase == open && d.discardCause == "" && (d.active || d.suspended || d.conn.Rests())
}

func (k *drainer) Buffered(size int) bool {
	if k.d.Detached() {
		return false
	}
	if size > k.buffered {
		k.grew, k.grewAt = true, monotonic.Nanos()
	}
	k.buffered = size
	fits := k.account()
	k.full = k.full || !fits
	return fits
}

func (k *drainer) Closed() {
	d := k.d
	if d.Detached() {
		return
	}
	k.closedBehind = k.isBehind()
	k.closed.Store(true)
	private.Of(d.b.Usage()).ExcludeClosed(d.conn)
	k.movedAt = monotonic.Nanos()
	d.OnDrained() // the outbox never drains again
	if p, ok := d.proto.(interface{ OutputEnded() }); ok {
		p.OutputEnded()
	}
	k.account()
	k.endReadAhead()
}

// tick reports whether the connection drains, and therefore has no heartbeats.
func (k *drainer) tick(now int64) bool {
	if k.closed.Load() {
		k.d.Post(func() { k.checkStall(now) })
		return true
	}
	if k.staysAhead.Load() {
		k.d.Post(k.stayAheadOfDeliveries)
	}
	if k.d.reading.Stops()&^session.PauseBacklog != 0 {
		k.input.CheckClosed()
	}
	return false
}

func (k *drainer) checkStall(now int64) {
	d := k.d
	k.account()
	full := d.BlockedBy()
	throttled := d.reading.Reasons()&uint32(broker.PauseRate) != 0 && full == ""
	left := k.buffered + len(d.frames)
	switch {
	case left != k.left || throttled || d.suspended || k.loginWaits.Load():
		k.left, k.movedAt = left, now
	case now-max(k.movedAt, d.reading.Last()) > int64(maxStall):
		d.discard(d.waitCause())
	}
}

// AfterReadAhead calls f when a waiting connection has read what its client has sent. Only that shows
// whether the client has closed it. complete is false if there was no memory for all of it.
func (d *Driver) AfterReadAhead(f func(complete bool)) {
	k := d.drainer.Load()
	if k == nil || !k.isBehind() || d.Detached() || d.Draining() {
		f(true)
		return
	}
	k.afterAhead = append(k.afterAhead, f)
	if len(k.afterAhead) > 1 {
		return
	}
	k.full = d.b.Alarmed() || !k.account()
	k.input.ReadAhead(!k.full)
	k.input.CheckClosed()
	k.awaitQuiet(min(maxReadAhead, time.Duration(d.sendAfter.Load()/2))) // a heartbeat can wait behind it
}

func (k *drainer) awaitQuiet(left time.Duration) {
	k.grew = false
	time.AfterFunc(quietTime, func() {
		k.d.Post(func() {
			if k.grew && !k.full && len(k.afterAhead) > 0 && left > quietTime {
				k.awaitQuiet(left - quietTime)
			} else {
				k.endReadAhead()
			}
		})
	})
}

func (k *drainer) endReadAhead() {
	k.input.ReadAhead(false)
	list := k.afterAhead
	k.afterAhead = nil
	for _, f := range list {
		f(!k.full)
	}
	k.stayAheadOfDeliveries()
}

// SetConfirms notes that the client's publishes get responses. Reading ahead would then take memory,
// and prevent no reset.
func (d *Driver) SetConfirms() { d.confirms.Store(true) }

// heartbeat does not write to a client that may have closed the connection; see package drain.
func (d *Driver) heartbeat() {
	k := d.drainer.Load()
	if k == nil || !k.waited.Load() || d.confirms.Load() || d.waiting.Load() {
		d.proto.Heartbeat()
		return
	}
	d.Post(func() {
		d.AfterReadAhead(func(complete bool) {
			silent := complete && monotonic.Nanos()-k.grewAt >= int64(retransmitTime)
			if !d.Draining() && (silent || !k.mayPostponeHeartbeat()) {
				k.mayHaveReset = !complete
				d.proto.Heartbeat()
			}
		})
	})
}

// DeferPong reports whether the response to a ping follows later, as a Protocol.Heartbeat. A ping can
// have waited in the input until after the client's close.
func (d *Driver) DeferPong() bool {
	k := d.drainer.Load()
	if k == nil || !k.isBehind() {
		return false
	}
	if !k.pingWaits {
		k.pingWaits = true
		d.AfterReadAhead(func(bool) {
			k.pingWaits = false
			d.proto.Heartbeat()
		})
	}
	return true
}

// mayPostponeHeartbeat reports whether a client that is still connected tolerates more silence.
func (k *drainer) mayPostponeHeartbeat() bool {
	d, now := k.d, monotonic.Nanos()
	if halfInterval := d.sendAfter.Load(); halfInterval != math.MaxInt64 {
		return (now-d.LastWrite()+int64(heartbeatMargin))/2 < halfInterval
	}
	// The client pings after a keepalive without input or without output. From then on, a ping can wait
	// unread at any time; see reassure.
	keepAlive := d.timeout.Load() / 3 * 2
	return now-min(k.behindAt, d.LastWrite()) < keepAlive
}

// mayHaveLostInput reports whether a connection that ends with err was reset while its input waited.
func (d *Driver) mayHaveLostInput(err error) bool {
	k := d.drainer.Load()
	return k != nil && k.closedBehind && (k.mayHaveReset || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE))
}

// slowLogin withholds the response to the login, and all publishes, while the vhost or the user has
// many connections that drain.
func (d *Driver) slowLogin() {
	if d.conn.Limits().MayLogIn(monotonic.Nanos()) {
		return
	}
	d.KeepInput()
	d.BeginWait(false)
	if k := d.drainer.Load(); k != nil {
		d.Lock()
		d.HoldOutput()
		d.Unlock()
		k.loginWaits.Store(true)
		k.retryLogin()
	}
}

func (k *drainer) retryLogin() {
	d := k.d
	time.AfterFunc(loginRetry, func() {
		d.Post(func() {
			if d.Draining() && k.share.MayStart() || !d.Draining() && d.conn.Limits().MayLogIn(monotonic.Nanos()) {
				k.endLoginWait()
				k.account()
				d.Answered()
			} else {
				k.retryLogin()
			}
		})
	})
}

func (k *drainer) endLoginWait() {
	if k.loginWaits.Swap(false) {
		k.d.ReleaseOutput()
	}
}

// LoginWaits reports whether the connection must not publish yet. Any goroutine may call it.
func (d *Driver) LoginWaits() bool {
	k := d.drainer.Load()
	return k != nil && k.loginWaits.Load()
}

// endDrain is a part of Detach.
func (d *Driver) endDrain() {
	if k := d.drainer.Load(); k != nil {
		k.input.ReadAhead(false)
		k.countReadAhead(0)
		if k.share != nil {
			k.share.Release()
		}
		k.endLoginWait()
	}
}
