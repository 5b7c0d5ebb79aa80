package broker

import (
	"errors"

	"github.com/firemq/firemq/broker/internal/deadletters"
	"github.com/firemq/firemq/broker/queue"

	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/internal/quota"
)

// A message that cannot be read from disk, or forwarded as a dead letter, stays in its queue. A
// timer retries the operation until it succeeds.
const (
	readRetryMillis       = 200
	deadLetterRetryMillis = deadletters.RetryMillis
	deadLetterRetryBatch  = deadletters.RetryBatch
	stateItemBytes        = 32 // upper estimate
)

// Faults returns the errors that currently affect the queue.
func (q *Queue) Faults() Faults {
	q.mu.Lock()
	defer q.mu.Unlock()
	f := q.faults.Current(&q.sm, q.retained())
	f.ReadSeq = q.numbering.Shown(f.ReadSeq)
	return f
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
	first := q.faults.ReadFailed(e.Seq, err)
	if first {
		q.b.log.Error("cannot read message from the journal; it stays queued and the read is retried",
			"queue", q.name, "vhost", q.vhost, "seq", q.numbering.Shown(e.Seq), "error", err)
	}
	q.sm.Pause(true)
	q.b.timers.setEarlier(timerKey{q, readRetry}, t.mono+readRetryMillis)
}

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
	q.faults.EndReadBackoff()
	q.sm.Pause(q.mustWait())
	q.dispatch(t)
}

// retainDeadLetter keeps a dead letter that could not be forwarded. q.mu must be held.
func (q *Queue) retainDeadLetter(t *turn, d *queue.Dead, cause error) {
	q.noteChange()
	e := &d.Entry
	q.faults.Removed(e.Seq) // consumers no longer receive it
	dropCommitted(e, q.b.store.Committed())
	retry := &q.deadLine().Retry
	if e.Death != 0 && !retry.Rotates() {
		q.sm.RetainFirst(*e)
	} else if state := q.sm.Retain(*d); e.Death == 0 {
		// Millions of these could fill the space for acks. Without one, a crash requeues the message.
		if cause != ErrNoSpace && cause != errBehind || q.b.spendDisk(stateItemBytes, recordOverdraft) {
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
	if cause != errBehind { // the operator needs the cause of the earlier one
		q.faults.DeadLetterFailed(cause)
	}
	q.page(t)
	if e.Death != 0 {
		return // the end of the retry sets the timer
	}
	if endsByConsuming(cause) && q.retained() == 1 {
		retry.Hurry()
	}
	q.scheduleDeadLetterRetry(t.mono + retry.Delay())
}

func endsByConsuming(cause error) bool {
	switch cause.(type) {
	case targetFullError, *quota.GrowthError:
		return true
	}
	return false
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

// retryDeadLetters hands the oldest retained dead letters to the turn. q.mu must be held.
func (q *Queue) retryDeadLetters(t *turn) {
	retry := &q.deadLine().Retry
	if q.retrying == 0 && !retry.Running() { // otherwise the previous retry still waits for the disk
		q.sm.Retry(retry.FirstBatch(), buryBytes, &t.fx)
		q.retrying = len(t.fx.Dead)
		q.apply(t)
	}
	if q.retrying == 0 { // a purge has removed them
		q.wakeLine(t)
	}
}

// beginRetry precedes the first attempt. Line.Forwarding and q.mu must be held, so that a lap
// counts every letter that is retained before it.
func (q *Queue) beginRetry(t *turn) {
	rest, bytes := q.sm.Retained()
	batches := 1 + max(int64(rest/deadLetterRetryBatch), bytes/buryBytes)
	q.line.BeginRetry(rest, batches, t.mono)
}

// continueRetry adds the next batch of a lap to the line, or ends the retry. The locks of
// beginRetry must be held.
func (q *Queue) continueRetry(t *turn) {
	q.sm.Retry(q.line.Retry.NextBatch(), buryBytes, &t.fx)
	q.retrying = len(t.fx.Dead)
	for i := range t.fx.Dead {
		q.countLimbo(&t.fx.Dead[i].Entry, 1)
		q.line.Add(&t.fx.Dead[i], nil) // the ticket that continues the retry serves it
	}
	t.fx.Reset()
	if q.retrying == 0 {
		delay := q.line.EndRetry(t.mono)
		q.scheduleDeadLetterRetry(t.mono + delay)
	}
}
