package broker

import (
	"math/rand/v2"
	"strings"

	"github.com/firemq/firemq/broker/internal/headers"
	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/frames/table"
)

// Requeued messages: their counts, and the delay before their retry.

// Fail is Nack for deliveries whose processing has failed, as with Reject.
func (ch *Channel) Fail(tag uint64, multiple, requeue bool) *Error {
	return ch.addOp(op{tag: tag, verb: verbFail, multiple: multiple, requeue: requeue})
}

// RetryAt requeues a delivery, and delays it until a time in Unix ms instead of by the queue's settings.
// A classic queue without delayed retry ignores the time. The channel must not be transactional.
func (ch *Channel) RetryAt(tag uint64, failed bool, at int64) *Error {
	if e := ch.Settle(); e != nil {
		return e
	}
	verb := VerbNack
	if failed {
		verb = VerbReject
	}
	ch.ops = append(ch.ops, op{tag: tag, verb: verb, requeue: true})
	t := ch.conn.begin()
	t.retryAt = min(at, t.now+policy.MaxTTL)
	defer func() { t.retryAt = 0 }()
	return ch.Settle()
}

// requeue puts an unacked entry back. While the queue is at its bound it goes without its body.
// q.mu must be held.
func (q *Queue) requeue(t *turn, c *Consumer, e *queue.Entry, verb Verb) (delayed bool) {
	bounds := &q.b.opt.tuning
	if e.Journaled && e.Msg != nil && (q.sm.Resident() > bounds.queueResident || q.b.pager.resident.Load() > bounds.brokerResident) {
		dropCommitted(e, q.b.store.Committed())
	}
	var cause queue.Cause
	if verb != verbWithdraw {
		cause = queue.Cause{Nacked: verb != verbClose, Failed: verb != VerbNack}
	}
	cause.RetryAt = q.retryTime(t, e, cause.Failed)
	state := q.sm.RequeueFor(c.state(), *e, cause, t.now, &t.fx)
	if q.countsDeliveries() {
		t.logState(q, e, state)
	}
	if cause.RetryAt != 0 && !e.Journaled {
		q.b.pager.grew(int64(e.Size) + messageCost)
	}
	return cause.RetryAt > t.now
}

// retryTime returns queue.Cause.RetryAt for an entry that is about to be requeued.
func (q *Queue) retryTime(t *turn, e *queue.Entry, failed bool) int64 {
	retry := q.settings.Load().Retry
	if retry.Enabled() && strings.HasPrefix(q.name, policy.SessionQueuePrefix) {
		return 0
	}
	if t.retryAt > t.now && (q.isQuorum || retry.Enabled()) {
		return t.retryAt
	}
	if !retry.Enabled() {
		return 0
	}
	failures := e.Failures()
	if failed {
		failures++
	}
	return t.now + retry.Delay(failed, failures, e.Requeues()+1, rand.Float64())
}

// countsDeliveries reports whether delivery counts are shown to clients and journaled.
func (q *Queue) countsDeliveries() bool {
	s := q.settings.Load()
	return s.Type == policy.Quorum || s.Config.DeliveryLimit != queue.None || s.Retry.Enabled()
}

// setCounts fills in the counts of a delivery.
func (q *Queue) setCounts(d *Delivery, e *queue.Entry) {
	d.Count, d.Acquired, d.Failures = 0, 0, 0
	if e.Redelivered {
		q.setRedeliveryCounts(d, e)
	}
}

func (q *Queue) setRedeliveryCounts(d *Delivery, e *queue.Entry) {
	s, counts := q.settings.Load(), q.countsDeliveries()
	if counts {
		d.Count = int64(e.Deliveries)
	}
	if counts || s.ShowsFailures {
		d.Failures = uint32(e.Failures())
	}
	if s.Config.FreeReturns {
		d.Acquired = e.Requeues()
	}
}

// HasCounts reports whether AddCounts changes the properties. d may be nil.
func (d *Delivery) HasCounts() bool { return d != nil && d.Count|d.Acquired != 0 }

// AddCounts sets the headers x-acquired-count and x-delivery-count, if the delivery has them. d may be nil.
func (d *Delivery) AddCounts(p *table.Properties) {
	if !d.HasCounts() {
		return
	}
	p.Has |= table.HasHeaders
	if d.Acquired > 0 {
		p.Headers = headers.With(p.Headers, "x-acquired-count", table.IntValue(d.Acquired))
	}
	if d.Count > 0 {
		p.Headers = WithDeliveryCount(p.Headers, d.Count)
	}
}

// ReleaseRetries makes the messages that wait for a retry ready now, and returns their number. It waits
// for the disk, so an event loop must not call it. Errors: AccessRefused (read permission), NotFound,
// ResourceLocked, NotImplemented (a stream), InternalError.
func (c *Conn) ReleaseRetries(name string) (total int, _ *Error) {
	q, e := c.readable(name)
	if e != nil {
		return 0, e
	}
	c.audit("queue.retry", "queue", name)
	q.mu.Lock()
	q.sm.BeginRelease()
	q.mu.Unlock()
	var last store.Position
	for more := true; more; {
		n, pos := q.releaseSomeRetries()
		total, last, more = total+n, max(last, pos), n > 0
		if more && !c.b.store.Behind() {
			continue
		}
		if err := c.b.store.SyncUnlessStalled(last); err != nil {
			return total, refuse(InternalError, "cannot record the release of retries: %v", err)
		}
	}
	return total, nil
}

func (q *Queue) releaseSomeRetries() (n int, last store.Position) {
	t := q.b.newTurn()
	defer t.free()
	q.locked(t, func(q *Queue, t *turn) {
		released := q.sm.ReleaseRetries(t.now, sweepBatch, &t.fx)
		n = len(released)
		// Millions of states could fill the space for acks. Without them, a crash restores the delay.
		if q.b.spendDisk(int64(n)*stateItemBytes, recordOverdraft) {
			for i := range released {
				t.logState(q, &released[i], released[i].State())
			}
		}
		q.apply(t)
		q.dispatch(t)
	})
	return n, t.record()
}
