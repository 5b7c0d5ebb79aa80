package kafka

import (
	"math"
	"slices"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/flow"
	wire "github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/internal/kafkaquota"
	"github.com/firemq/firemq/internal/monotonic"
	"github.com/firemq/firemq/internal/quota"
	"github.com/firemq/firemq/session/internal/driver"
)

// This file applies client quotas, and the limits of the connection's vhost and user.
//
// A response tells the client when its next turn begins. A Produce request that comes earlier waits
// before its records are read, so it takes no memory. No request waits until its timeout, because the
// client would then reconnect, and the broker could store both the request and its retry. Its batches
// are postponed instead: they get an error after which the client sends them again.

const (
	// maxProduceHold bounds the wait of a Produce request that has a response, as half its timeout does.
	maxProduceHold = 15 * time.Second
	// maxFetchHold is the wait for a quota after which a Fetch gets a response without records.
	maxFetchHold = 5 * time.Second
	// recheckInterval is how soon a waiting request notices free space or a changed limit.
	recheckInterval = 250 * time.Millisecond
	// pauseMuted is the reason to pause reading during mute.
	pauseMuted = 1 << 29
	// postponedCode is an error that all clients retry, and that means that nothing was stored.
	postponedCode = wire.NotEnoughReplicas
)

var errOverRate = wire.Errorf(postponedCode,
	"the producer has exceeded its producer_byte_rate, or the publish rate of its vhost or user; send smaller batches, or raise the limit")

// throttle is the state of a producer to which a quota or a limit has applied. The reader owns it.
type throttle struct {
	quota     *kafkaquota.Client
	postponed postponedBatches

	// These describe the current Produce request, or the next one.
	decided     bool // it has waited, and may be read
	overRate    bool // all its batches are postponed
	awaitsSpace bool // it has acks=0 and a batch for a full space
	size        int  // without postponed batches
}

// limited reports whether Produce requests must pass awaitTurn.
func (s *Session) limited() bool {
	return s.throttle != nil || s.conn.Limits().Active() || s.quotas.Len() > 0
}

// awaitTurn reports whether a Produce request waits. start has its first bytes, or all of them.
func (s *Session) awaitTurn(start []byte, size int) (waits bool) {
	if s.throttle == nil {
		s.throttle = &throttle{quota: s.quotas.NewClient(kafkaquota.Produce, s.conn.User())}
		s.peer.KeepInput()
	}
	t := s.throttle
	switch {
	case t.decided && !s.conn.Rests() && len(s.peer.Deferred()) == 0:
		return false
	case len(start) < size && len(start) > 4*flow.LargeMessage: // it holds memory, so it must not stop
		return false
	case s.peer.Defer(driver.Pipelined, nil): // an earlier request is not charged yet
		return true
	}
	header, _ := wire.ParseRequest(start[4:])
	var request wire.Produce
	if !request.ParseStart(&header) {
		return false
	}
	t.quota.SetClientID(header.ClientID)
	t.size = size
	answered := request.Acks != 0
	deadline := monotonic.Nanos()
	if !t.overRate { // otherwise this request could overtake the postponed one
		deadline += int64(min(time.Duration(request.TimeoutMillis)*time.Millisecond/2, maxProduceHold))
	}
	delay := s.decideTurn(answered, deadline)
	if delay > 0 {
		s.muteUntilTurn(delay, answered, deadline)
	}
	return delay > 0
}

// decideTurn returns how long the next Produce request still waits.
func (s *Session) decideTurn(answered bool, deadline int64) time.Duration {
	t := s.throttle
	answered = answered && !s.peer.Draining() // a closed client cannot repeat a postponed batch
	if s.peer.LoginWaits() || !answered && s.blockAt(s.conn.Limits().FullVHost()) {
		return recheckInterval
	}
	now := monotonic.Nanos()
	delay := t.quota.Delay(now)
	if limits := s.conn.Limits(); limits.Refresh() {
		delay = max(delay, limits.NextTurn())
	}
	t.overRate = answered && delay > max(time.Duration(deadline-now), 0)
	t.decided = delay == 0 || t.overRate
	if t.decided {
		return 0
	}
	return delay
}

// prepayTurn follows a read that ends within a request. It charges a Produce request that has its turn.
func (s *Session) prepayTurn(received int) {
	if t := s.throttle; t != nil && t.decided && !t.overRate && s.conn.Limits().Active() {
		s.conn.Limits().Prepay(int64(received))
	}
}

func (s *Session) muteUntilTurn(delay time.Duration, answered bool, deadline int64) {
	if s.conn.Limits().BlockedBy() == nil {
		s.peer.Pause(broker.PauseRate) // for lists and metrics
	}
	s.mute(delay, func() time.Duration { return s.decideTurn(answered, deadline) }, func() { s.peer.Resume(broker.PauseRate) })
}

// mute stops reading until remaining returns 0, and then calls finish. Both run on the reader.
func (s *Session) mute(delay time.Duration, remaining func() time.Duration, finish func()) {
	s.peer.BeginWait(s.throttle.quota.Applies())
	s.wait()
	s.peer.Outbox.Pause(pauseMuted)
	var timer *time.Timer
	check := func() {
		if s.resume == nil { // a shutdown has ended the wait
			return
		}
		if delay := remaining(); delay > 0 {
			timer.Reset(min(delay, recheckInterval))
			return
		}
		s.peer.Outbox.Resume(pauseMuted)
		s.endWait()
		finish()
	}
	timer = time.AfterFunc(min(delay, recheckInterval), func() { s.peer.Post(check) })
}

// blockAt marks the connection as blocked until a full space has room. It reports whether there is one.
func (s *Session) blockAt(full *quota.Space) bool {
	return full != nil && s.conn.Limits().Block(full)
}

// limitBatch returns the error of a batch that is postponed. A full space does not hold a request that
// has a response, because the connection's other topics would wait too.
func (s *Session) limitBatch(stream *broker.Queue, records []byte) (e *wire.Error) {
	t := s.throttle
	full := stream.Meter().Full()
	switch {
	case s.producer.request.Acks == 0 || s.peer.Draining():
		t.awaitsSpace = t.awaitsSpace || full != nil
		return nil
	case s.blockAt(full):
		e = &wire.Error{Code: postponedCode, Text: full.Reason()}
	case t.overRate:
		e = errOverRate
	}
	e = t.postponed.keepOrder(stream, records, e)
	if e != nil {
		t.size -= len(records)
	}
	return e
}

// storeWhenRoom is checkAndStore for a request that may have to wait for space.
func (s *Session) storeWhenRoom() {
	if !s.awaitsSpace() {
		s.checkAndStore()
		return
	}
	s.throttle.awaitsSpace = false
	records := countRecords(&s.producer.request)
	s.peer.CountUnstored(records)
	blocked := func(b batch) bool { return b.err == nil && s.blockAt(b.stream.Meter().Full()) }
	s.mute(0, func() time.Duration {
		if slices.ContainsFunc(s.producer.batches, blocked) {
			return recheckInterval
		}
		return 0
	}, func() {
		s.peer.CountUnstored(-records)
		s.checkAndStore()
	})
}

func (s *Session) awaitsSpace() bool { return s.throttle != nil && s.throttle.awaitsSpace }

// chargeProduced ends a Produce request, and returns its throttle_time_ms.
func (s *Session) chargeProduced() int32 {
	t := s.throttle
	t.decided = false
	if t.overRate { // retries must not use up the booked turn
		t.size = 0
	}
	delay := t.quota.Take(t.size, monotonic.Nanos())
	if limits := s.conn.Limits(); limits.Active() {
		var records, bytes int64
		for i := range s.producer.batches {
			if b := &s.producer.batches[i]; b.err == nil {
				records += int64(b.Count())
				bytes += int64(len(b.Batch))
			}
		}
		limits.Published(records, bytes)
		delay = max(delay, limits.NextTurn())
	}
	return throttleMillis(delay)
}

// throttleMillis rounds up, so that a client that waits is not early.
func throttleMillis(delay time.Duration) int32 {
	return int32(min((delay + time.Millisecond - 1).Milliseconds(), math.MaxInt32))
}

// selectQuota runs on the reader, while the request's client ID is valid.
func (f *fetcher) selectQuota() {
	if f.quota == nil && f.s.quotas.Len() > 0 {
		f.quota = f.s.quotas.NewClient(kafkaquota.Fetch, f.s.conn.User())
	}
	if f.quota != nil {
		f.quota.SetClientID(f.s.request.ClientID)
	}
}

// awaitTurn reports whether the response may have records, and limits their size.
func (f *fetcher) awaitTurn() bool {
	for held := time.Duration(0); held < maxFetchHold; {
		delay := min(f.quota.Delay(monotonic.Nanos()), recheckInterval)
		if delay == 0 {
			f.maxBytes = f.quota.Burst(f.maxBytes)
			return f.s.conn.State().ACLs().Version() == f.begunAt.acls // see run
		}
		f.timer.Reset(delay)
		select {
		case <-f.timer.C:
			held += delay
		case <-f.s.quit:
			return false
		}
	}
	return false
}
