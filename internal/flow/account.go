package flow

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/firemq/firemq/internal/sharepool"
)

const (
	maxRead     = 128 << 10 // the transport's largest read
	smallAmount = 64 << 10  // what one connection may use regardless of the others
	maxInFlight = 8 << 20   // per connection and alarm; about two socket buffers

	// Publishes count as in flight for alarmGrace ms after an alarm begins. A connection that was
	// publishing then gets drainGrace more, because a basic.consume may be queued behind its window.
	alarmGrace = 1000
	drainGrace = 30_000
)

// Client is the connection behind an Account. Pause and Resume may run on any goroutine and with
// the budget locked, so they must not call back.
type Client interface {
	sharepool.Holder
	Pause(Reason)
	Resume(Reason)
	SmallReads(on bool)
	HasUnacked() bool
}

// Account is one connection's share of a Budget.
type Account struct {
	b      *Budget
	client Client
	eager  bool   // is told of alarms before it publishes
	born   uint64 // the epoch of the alarm during which it was opened, or 0

	alarmMu     sync.Mutex // orders alarm notifications, and guards the next two
	told        Reason
	diskBlocked bool          // see AnnounceDiskWait
	waiting     atomic.Uint32 // reasons at the gate; changes under b.mu
	diskWaits   atomic.Int32
	closed      atomic.Bool
	turnBytes   atomic.Int64 // not 0 while it waits in turn

	bulk, smallReads bool
	hasMarked        bool  // see Backlog.NoteBulk
	backlogShare     int64 // published while the journal was behind
	overdraft        int64 // objects created beyond the budget
	use              alarmUse
	share            commitShare

	held        int64
	unannounced sharepool.Share
	announced   int64        // guarded by b.mu
	admitted    atomic.Int64 // changes under b.mu
}

// alarmUse is what an account has published during one alarm.
type alarmUse struct {
	epoch                     uint64
	total, sinceAck, finished int64
	onReserve                 bool
}

// Open initialises an account.
func (a *Account) Open(b *Budget, c Client, eager bool) {
	a.unannounced.Holder = c
	if a.b, a.client, a.eager = b, c, eager; b.Alarm() != 0 {
		a.born = b.epoch.Load()
	}
}

// Close releases everything that the account holds.
func (a *Account) Close() {
	a.closed.Store(true)
	a.Hold(-a.held, 0)
	a.b.unannounced.Remove(&a.unannounced)
	a.Announce(-a.announced)
	if a.bulk {
		a.b.bulk.Add(-1)
	}
	if a.Waiting() != 0 {
		a.b.mu.Lock()
		defer a.b.mu.Unlock()
		a.b.gate = without(a.b.gate, a)
	}
}

// Evict implements sharepool.Holder.
func (a *Account) Evict(cause error) { a.client.Evict(cause) }

// MemoryLimit is that of the budget.
func (a *Account) MemoryLimit() int64 { return a.b.MemoryLimit() }

// Closed reports whether Close was called. Any goroutine.
func (a *Account) Closed() bool { return a.closed.Load() }

func without(list []*Account, a *Account) []*Account {
	return slices.DeleteFunc(list, func(o *Account) bool { return o == a })
}

// OpenedInAlarm reports whether an alarm was in effect at Open. Any goroutine.
func (a *Account) OpenedInAlarm() bool { return a.born != 0 }

// SyncAlarm blocks or unblocks the client to match the alarms. Any goroutine.
func (a *Account) SyncAlarm(publishing bool) {
	a.alarmMu.Lock()
	defer a.alarmMu.Unlock()
	if !publishing && a.told == 0 && !a.eager {
		return
	}
	alarm := a.b.Alarm()
	if a.diskBlocked {
		alarm |= Disk
	}
	if more := alarm &^ a.told; more != 0 { // first, so that the client is not unblocked in between
		a.client.Pause(more)
	}
	if less := a.told &^ alarm; less != 0 {
		a.client.Resume(less)
	}
	a.told = alarm
}

// Wait stops the client at the gate. The reason may just have ended, so the caller must make sure
// that an OpenGate follows.
func (a *Account) Wait(r Reason) {
	a.b.mu.Lock()
	defer a.b.mu.Unlock()
	if a.client.Pause(r); a.waiting.Or(uint32(r)) == 0 {
		a.b.gate = append(a.b.gate, a)
	}
}

// Waiting returns the reasons for which the account is at the gate.
func (a *Account) Waiting() Reason { return Reason(a.waiting.Load()) }

// Spend charges n published bytes and reports whether credit is left.
func (a *Account) Spend(n int64) bool {
	b := a.b
	a.spendInAlarm(n)
	if !a.bulk && n >= maxRead/4 {
		a.bulk = true
		b.bulk.Add(1)
	}
	// Bytes are charged after they are read, so every publisher can overdraw by one read.
	left := b.Charge(n)
	if small := left < 2*maxRead*b.bulk.Load(); small != a.smallReads && b.Alarm()&Memory == 0 {
		a.smallReads = small
		a.client.SmallReads(small)
	}
	return left > 0
}

// ExceedsBacklog reports whether a connection that published n bytes must wait for the journal.
// Small publishers continue up to twice the high-water mark, so that floods do not delay them.
func (a *Account) ExceedsBacklog(n, pending, highWater int64) bool {
	if pending < highWater/2 {
		a.backlogShare = 0
	} else if pending > highWater {
		a.backlogShare += n
		return a.backlogShare > smallAmount || pending > 2*highWater
	}
	return false
}

func (a *Account) currentUse() *alarmUse {
	if epoch := a.b.epoch.Load(); a.use.epoch != epoch {
		a.use = alarmUse{epoch: epoch}
	}
	return &a.use
}

func (a *Account) hasInFlightRoom(u *alarmUse) bool {
	return u.total < maxInFlight && a.born != u.epoch && a.b.headroom.Load() > a.b.ackOnly.Load()
}

// spendInAlarm draws on the headroom first and on the reserve after it. A negative n refunds.
func (a *Account) spendInAlarm(n int64) {
	b := a.b
	if b.Alarm() == 0 {
		return
	}
	u, floor := a.currentUse(), b.ackOnly.Load()
	if n < 0 || !a.hasInFlightRoom(u) {
		u.sinceAck, floor = max(u.sinceAck+n, 0), 0
	}
	if u.total += n; n > 0 {
		u.onReserve = b.headroom.Load() <= 0 && a.client.HasUnacked()
	}
	if u.onReserve {
		b.take(&b.reserve, n, 0)
	} else {
		b.take(&b.headroom, n, floor)
	}
}

// MayPublish reports whether an alarm is in effect and still admits the client's next publish.
// deferredSince is the Unix ms since which its frames have been waiting, or 0.
func (a *Account) MayPublish(deferredSince int64) bool {
	b := a.b
	if b.Alarm() == 0 || a.Waiting()&Growth != 0 {
		return false
	}
	u, end := a.currentUse(), b.graceEnd.Load()
	if end != 0 && (u.total > 0 || deferredSince != 0 && deferredSince < end) {
		end += drainGrace
	}
	if a.hasInFlightRoom(u) {
		return b.now() < end || a.client.HasUnacked()
	}
	return max(b.headroom.Load(), b.reserve.Load()) > 0 && u.sinceAck < b.perAck.Load() && a.client.HasUnacked()
}

// MayFinish admits n more bytes of a started message past the gate, up to one read per alarm.
// Nothing behind the message can be read until it is complete.
func (a *Account) MayFinish(n int) bool {
	u := a.currentUse()
	u.finished += int64(n)
	return u.finished-int64(n) < maxRead
}

// Acked renews the account's share of the reserve.
func (a *Account) Acked() { a.use.sinceAck = 0 }

// ReserveObject accounts for a new object of n bytes. An owned object ends with its connection. A
// few of those are always admitted, so that consumers can connect during an alarm.
func (a *Account) ReserveObject(n int64, owned bool) error {
	b := a.b
	left := b.objects.Add(-n)
	if !owned && b.declared.Add(-n) < 0 {
		a.ReleaseObject(n, false)
		return fmt.Errorf("low on memory: definitions exceed their memory limit of %d bytes; delete unused queues or bindings, or raise limits.memory", b.declaredCap.Load())
	}
	if left >= 0 {
		return nil
	}
	if b.objects.Add(n); !owned {
		b.declared.Add(n)
	} else if a.overdraft+n <= smallAmount {
		a.overdraft += n
		return nil
	}
	return fmt.Errorf("low on memory: there is no room for another %d bytes", n)
}

// ReleaseObject undoes ReserveObject for an object that was not created after all.
func (a *Account) ReleaseObject(n int64, owned bool) {
	if owned {
		repaid := min(n, a.overdraft)
		a.overdraft, n = a.overdraft-repaid, n-repaid
	} else {
		a.b.declared.Add(n)
	}
	a.b.objects.Add(n)
}
