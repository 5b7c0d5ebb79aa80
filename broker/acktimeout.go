package broker

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/broker/internal/stats"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/broker/queue"
)

// timeouts bounds how long a delivery may wait for its acknowledgement: RabbitMQ's consumer timeout. A
// delivery has the consumer's own, else its queue's, else the broker's. They are looked at a few
// times in the shortest one; no delivery has a timer, and nothing is done when one is sent or settled.
type timeouts struct {
	setting atomic.Int64 // the broker's, ms; 0: none
	// shortest is below all that count now, ms; 0: there has been none. It never grows.
	shortest atomic.Int64
	changed  atomic.Bool // one may be shorter than when channels were last looked at

	// Guarded by upkeep.looking.
	looked  int64                   // monotonic ms of the last look
	active  *stats.Reader[*Channel] // the channels that may have new deliveries
	holding map[*Channel]struct{}   // those that had unacked deliveries at the last look
}

const (
	// The looks are an eighth of the shortest timeout apart, within these bounds in ms.
	timeoutLookLeast = 250
	timeoutLookMost  = 10_000
	// timeoutBatch is how many deliveries of a channel are looked at with its Peer locked.
	timeoutBatch = 4096
)

// interval returns the time between two checks, in ms.
func (t *timeouts) interval() int64 {
	shortest := t.shortest.Load()
	if shortest == 0 {
		return timeoutLookMost
	}
	return min(max(shortest/8, timeoutLookLeast), timeoutLookMost)
}

// note takes a timeout into account before a delivery has it. None and 0 are no timeout.
func (t *timeouts) note(ms int64) {
	if ms <= 0 {
		return
	}
	for {
		s := t.shortest.Load()
		if s != 0 && s <= ms {
			return
		}
		if t.shortest.CompareAndSwap(s, ms) {
			t.changed.Store(true)
			return
		}
	}
}

// SetConsumerTimeout sets how long a delivery may wait for its acknowledgement where neither consumer nor queue
// say otherwise, also those that wait already; 0 or less: for ever. Any goroutine.
func (b *Broker) SetConsumerTimeout(d time.Duration) {
	ms := min(max(d.Milliseconds(), 0), policy.MaxTTL)
	if d > 0 {
		ms = max(ms, 1)
	}
	b.timeouts.setting.Store(ms)
	b.timeouts.note(ms)
	b.timeouts.changed.Store(true)
}

// ackTimeout is that of a delivery to c, nil for a get, in ms; 0: none. Any goroutine.
func (q *Queue) ackTimeout(c *Consumer) int64 {
	if ms := q.ownAckTimeout(c); ms != queue.None {
		return ms
	}
	return q.b.timeouts.setting.Load()
}

// ownAckTimeout is ackTimeout, or queue.None if the broker's setting applies.
func (q *Queue) ownAckTimeout(c *Consumer) int64 {
	if c != nil && c.timeout != queue.None {
		return c.timeout
	}
	return q.settings.Load().ConsumerTimeout
}

// lookForLate asks the sessions to see to deliveries that have waited for too long, if it is time to look.
// Called with upkeep.looking held.
func (b *Broker) lookForLate(now int64) {
	t := &b.timeouts
	// Read before the shortest: note writes them in the other order.
	changed := t.changed.Swap(false)
	shortest := t.shortest.Load()
	apart := t.interval() - timeoutLookLeast/2 // a tick can come slightly early after a late one
	if since := now - t.looked; shortest == 0 || !changed && 0 <= since && since < apart {
		return
	}
	t.looked = now
	for _, ch := range t.active.Take().Updated {
		if !ch.conn.info.Internal {
			t.holding[ch] = struct{}{}
		}
	}
	for ch := range t.holding {
		ch.peer.Lock()
		holds := ch.unacked.Len() > 0
		due := changed || ch.lateFrom <= now
		ch.peer.Unlock()
		if !holds {
			delete(t.holding, ch)
			continue
		}
		if !due {
			continue
		}
		if _, found := ch.late(now); found {
			ch.peer.Late(ch)
		}
	}
}

// longHold is from how long on, in ms, that frames were held gives deliveries their time again: less is between two
// looks, and the rule for connections that are slowed all the time.
const longHold = 1000

// ackClock suspends a connection's acknowledgement timeouts for one reason. Times
// are monotonic ms. The reader writes all fields.
type ackClock struct {
	holding int64        // when the deferral began, or 0
	before  int64        // timely before that
	timely  atomic.Int64 // no timeout starts earlier
}

// Holds says that the session holds frames, or no more: acknowledgements may be among them, or behind them in the
// socket. Meanwhile no delivery of the connection is late. If that took long their times begin anew, so that what
// the client has sent by then is read before. By the connection's reader.
func (c *Conn) Holds(on bool) { c.ackClock.suspend(on, c.b) }

// SuspendAckTimeouts is Holds for a client that holds back its publishes itself during an alarm.
func (c *Conn) SuspendAckTimeouts(on bool) { c.pauseClock.suspend(on, c.b) }

func (k *ackClock) suspend(on bool, b *Broker) {
	if on == (k.holding != 0) {
		return
	}
	now := b.mono()
	if on {
		k.holding = now
		k.before = k.timely.Swap(math.MaxInt64)
		return
	}
	if now-k.holding >= longHold {
		k.before = now
	}
	k.holding = 0
	k.timely.Store(k.before)
}

// Late is a delivery that has waited for its acknowledgement for too long.
type Late struct {
	Tag      uint64
	Consumer *Consumer // nil for a get
	Timeout  int64     // ms

	queue *Queue
}

// late finds the first delivery whose time is over; without one it notes from when there may be one. Deliveries are in the order of their times: where all have the same timeout
// the oldest alone is looked at, else those older than the shortest. Any goroutine, no lock held.
func (ch *Channel) late(now int64) (l Late, found bool) {
	timely := max(ch.conn.ackClock.timely.Load(), ch.conn.pauseClock.timely.Load())
	if timely > now {
		return l, false
	}
	shortest := ch.conn.b.timeouts.shortest.Load()
	due := now + shortest
	for tag, more := uint64(0), true; more; {
		ch.peer.Lock()
		u := &ch.unacked
		i := u.From(tag)
		end := min(u.End(), i+timeoutBatch)
		more = end < u.End()
		for ; i < end; i++ {
			s := u.At(i)
			tag = s.Tag + 1
			if s.Queue == nil {
				continue
			}
			at := max(s.At, timely)
			if at+shortest >= due {
				more = false
				break
			}
			ms := s.Queue.ackTimeout(s.Consumer)
			if ms == 0 {
				continue
			}
			if s.Queue.ownAckTimeout(s.Consumer) == queue.None {
				at = max(at, ch.settledAt.Load())
			}
			if due = min(due, at+ms+1); due <= now {
				l, found, more = Late{Tag: s.Tag, Consumer: s.Consumer, Timeout: ms, queue: s.Queue}, true, false
				break
			}
		}
		if !more {
			ch.lateFrom = due
		}
		ch.peer.Unlock()
	}
	return l, found
}

// Late finds a delivery that has waited for its acknowledgement for longer than it may, the oldest of them, as the
// error that its client is told: PreconditionFailed. nil: there is none, perhaps not any more. The session then closes the channel, or calls Withdraw. By
// the connection's reader, after Peer.Late, outside of a turn.
func (ch *Channel) Late() (l Late, e *Error) {
	b := ch.conn.b
	l, found := ch.late(b.mono())
	if !found {
		return l, nil
	}
	b.counters.AckTimeouts.Add(1)
	consumer := ""
	if l.Consumer != nil {
		consumer = l.Consumer.Tag
	}
	b.log.Warn("delivery acknowledgement timed out", "peer", ch.conn.info.Name, "user", ch.conn.User(), "vhost", l.queue.vhost, "channel", ch.number,
		"queue", l.queue.name, "consumer", consumer, "delivery_tag", l.Tag, "timeout_ms", l.Timeout)
	return l, refuse(PreconditionFailed, "delivery acknowledgement on channel %d timed out. Timeout value used: %d ms. "+
		"This timeout value can be configured, see consumers doc guide to learn more", ch.number, l.Timeout)
}

// Withdraw requeues all that the consumer of a late delivery holds, or the one delivery of a get, and ends the
// consumer. No Sink method tells of it. By the connection's reader.
func (ch *Channel) Withdraw(l Late) { ch.withdraw(l, false) }

// WithdrawAndRelease is Withdraw, except that only the late delivery counts toward a delivery limit.
// The later ones were probably waiting behind it in the client's buffer.
func (ch *Channel) WithdrawAndRelease(l Late) { ch.withdraw(l, true) }

func (ch *Channel) withdraw(l Late, release bool) {
	t := ch.conn.begin()
	if l.Consumer != nil {
		l.Consumer.started.Store(false) // it gets none of them again
	}
	var failed, released unackedRing
	ch.extract(l, func(s *slot) *unackedRing {
		if release && s.Tag != l.Tag {
			return &released
		}
		return &failed
	})
	ch.settleAll(t, settleAll{left: failed, verb: verbWithdraw, requeue: true}, settleNow)
	ch.settleAll(t, settleAll{left: released, verb: verbRelease, requeue: true}, settleNow)
	if l.Consumer != nil {
		l.Consumer.remove(t)
	}
}

// extract offers the late delivery and the later ones of its consumer to choose, with the Peer locked.
// It moves each to the ring that choose returns, unless that is nil.
func (ch *Channel) extract(l Late, choose func(*slot) *unackedRing) {
	for tag, more := l.Tag, true; more; {
		ch.peer.Lock()
		u := &ch.unacked
		i := u.From(tag)
		end := min(u.End(), i+timeoutBatch)
		more = end < u.End() && l.Consumer != nil
		for ; i < end; i++ {
			s := u.At(i)
			tag = s.Tag + 1
			if s.Queue == nil || s.Consumer != l.Consumer || s.Consumer == nil && s.Tag != l.Tag {
				continue
			}
			if to := choose(s); to != nil {
				to.Push(s.Tag, s.Queue, s.Consumer, &s.Entry, s.At)
				u.Clear(s)
			}
		}
		u.Trim()
		ch.peer.Unlock()
	}
}
