package broker

import (
	"errors"

	"github.com/firemq/firemq/broker/queue"

	"github.com/firemq/firemq/broker/internal/store"
)

// A message that cannot be read from disk, or forwarded as a dead letter, stays in its queue. A
// timer retries the operation until it succeeds.
const (
	readRetryMillis       = 200
	deadLetterRetryMillis = 1000
	deadLetterRetryBatch  = 1024
	stateItemBytes        = 32 // upper estimate
)

// Faults describes a queue's storage and dead-lettering errors.
type Faults struct {
	// ReadError is why the ready message with the sequence number ReadSeq cannot be read.
	ReadError error
	ReadSeq   uint64
	// DeadLetterError is why the most recently retained dead letter could not be forwarded.
	DeadLetterError error
	// Corrupt counts the messages removed since the start because their records were damaged.
	Corrupt int
	// Dropped counts the messages since the start that exceeded the delivery limit and reached no
	// dead-letter queue. DroppedAt is the time of the last one, in Unix ms.
	Dropped   int
	DroppedAt int64
}

// faultState is allocated at a queue's first error and guarded by Queue.mu.
type faultState struct {
	Faults
	readBackoff  bool  // deliveries are paused until the read retry timer fires
	batchFull    bool  // a dead letter of the current retry did not fit on the disk
	dropLoggedAt int64 // monotonic ms
}

func (q *Queue) fault() *faultState {
	if q.faults == nil {
		q.faults = new(faultState)
	}
	return q.faults
}

// Faults returns the errors that currently affect the queue.
func (q *Queue) Faults() Faults {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.faults == nil {
		return Faults{}
	}
	f := q.faults.Faults
	if head := q.sm.Head(); head == nil || head.Seq != f.ReadSeq {
		f.ReadError = nil // the message has left the queue
	}
	if q.retained() == 0 {
		f.DeadLetterError = nil
	}
	return f
}

// noteReadable ends the read error of a message that has been loaded. q.mu must be held.
func (q *Queue) noteReadable(e *queue.Entry) {
	if f := q.faults; f != nil && f.ReadError != nil && f.ReadSeq == e.Seq {
		f.ReadError = nil
		q.b.log.Info("message is readable again; deliveries resumed", "queue", q.name, "vhost", q.vhost)
	}
}

// headUnreadable removes the head if err proves that its record is corrupt. Otherwise it pauses the
// queue, which preserves the order. q.mu must be held.
func (q *Queue) headUnreadable(t *turn, err error) {
	e := q.sm.Head()
	if errors.Is(err, store.ErrCorrupt) {
		q.removeIfCorrupt(t, new(q.sm.DropHead()), err)
		q.b.timers.setEarlier(timerKey{q, readRetry}, t.mono) // dispatches the next message
		return
	}
	q.b.counters.ReadErrors.Add(1)
	f := q.fault()
	if f.ReadError == nil || f.ReadSeq != e.Seq {
		q.b.log.Error("cannot read message from the journal; it stays queued and the read is retried",
			"queue", q.name, "vhost", q.vhost, "seq", e.Seq, "error", err)
	}
	f.ReadError, f.ReadSeq, f.readBackoff = err, e.Seq, true
	q.sm.Pause(true)
	q.b.timers.setEarlier(timerKey{q, readRetry}, t.mono+readRetryMillis)
}

func (q *Queue) inReadBackoff() bool { return q.faults != nil && q.faults.readBackoff }

// undeliver puts back an entry that was assigned to c but never sent. It does not count as a
// delivery. q.mu must be held.
func (q *Queue) undeliver(t *turn, c *Consumer, e *queue.Entry) {
	q.sm.Refund(c.state(), e)
	t.unreserve(c)
	q.sm.Return(*e)
}

// unreserve undoes Consumer.Reserve.
func (t *turn) unreserve(c *Consumer) {
	c.ch.unreserve(c)
	t.refunded = append(t.refunded, c.ch)
}

// wakeRefunded wakes consumers that wait for the channel capacity that unreserve released.
func (t *turn) wakeRefunded() {
	channels := t.refunded
	t.refunded = nil
	for _, ch := range channels {
		ch.roomier(t)
	}
}

// retryRead resumes deliveries after a failed read. q.mu must be held.
func (q *Queue) retryRead(t *turn) {
	q.faults.readBackoff = false
	q.sm.Pause(false)
	q.dispatch(t)
}

// retainDeadLetter keeps a dead letter that could not be forwarded. q.mu must be held.
func (q *Queue) retainDeadLetter(t *turn, d *queue.Dead, cause error) {
	q.noteChange()
	e := &d.Entry
	dropCommitted(e, q.b.store.Committed())
	if cause == ErrNoSpace && e.Death != 0 {
		q.sm.RetainFirst(*e)
		q.fault().batchFull = true
	} else if state := q.sm.Retain(*d); e.Death == 0 {
		// Millions of these could fill the space for acks. Without one, a crash requeues the message.
		if cause != ErrNoSpace || q.b.spendDisk(stateItemBytes, recordOverdraft) {
			t.logState(q, e, state)
		}
		if q.retained() == 1 && q.role == roleHolder {
			q.b.log.Warn("cannot route delayed message; its exchange keeps it and retries",
				"exchange", q.heldExchange(), "vhost", q.vhost, "error", cause)
		} else if q.retained() == 1 {
			q.b.log.Warn("cannot forward dead letter; it stays in its queue and is retried",
				"queue", q.name, "vhost", q.vhost, "error", cause)
		}
	}
	q.fault().DeadLetterError = cause
	q.page(t)
	q.scheduleDeadLetterRetry(t.mono + deadLetterRetryMillis)
}

// deadLetterMustWait reports whether e would overtake a dead letter that waits for disk space.
// q.mu must be held.
func (q *Queue) deadLetterMustWait(e *queue.Entry) bool {
	switch f := q.faults; {
	case e.Death != 0:
		return f != nil && f.batchFull
	case f == nil || f.DeadLetterError == nil: // any that it holds were recovered, without their cause
		return q.retained() > 0
	default:
		return f.DeadLetterError == ErrNoSpace && q.retained() > 0
	}
}

// retained returns the number of dead letters that q holds. q.mu must be held.
func (q *Queue) retained() int {
	n, _ := q.sm.Retained()
	return n + q.retrying
}

// scheduleDeadLetterRetry sets the retry timer if q has retained dead letters. q.mu must be held.
func (q *Queue) scheduleDeadLetterRetry(at int64) {
	if n, _ := q.sm.Retained(); n > 0 {
		q.b.timers.setEarlier(timerKey{q, deadLetterRetry}, at)
	}
}

// retryDeadLetters hands the oldest retained dead letters to the turn. Those that fail again go to
// the back, so an unroutable one does not block the others. Those that wait for disk space keep their
// order. q.mu must be held.
func (q *Queue) retryDeadLetters(t *turn) {
	if q.retrying == 0 { // otherwise the previous batch still waits for the disk
		q.fault().batchFull = false
		q.sm.Retry(deadLetterRetryBatch, buryBytes, &t.fx)
		q.retrying = len(t.fx.Dead)
		q.apply(t)
	}
	q.scheduleDeadLetterRetry(t.mono + deadLetterRetryMillis)
}
