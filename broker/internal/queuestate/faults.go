package queuestate

import (
	"github.com/firemq/firemq/broker/internal/stats"
	"github.com/firemq/firemq/broker/queue"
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

// dropLogMillis is the minimum time between two log entries about one queue's drops.
const dropLogMillis = 60_000

// FaultTracker records a queue's faults. The zero value has none.
type FaultTracker struct {
	state *faultState // nil before the first fault, requeue or message without a group key
}

type faultState struct {
	Faults
	readBackoff  bool  // deliveries are paused until the read is retried
	dropLoggedAt int64 // monotonic ms
	requeued     Requeued
	keyless      stats.Keyless
}

func (t *FaultTracker) ensure() *faultState {
	if t.state == nil {
		t.state = new(faultState)
	}
	return t.state
}

// Current returns the faults that still affect a queue with that number of retained dead letters.
func (t *FaultTracker) Current(q *queue.Queue, retained int) Faults {
	if t.state == nil {
		return Faults{}
	}
	f := t.state.Faults
	if head := q.Head(); head == nil || head.Seq != f.ReadSeq {
		f.ReadError = nil // the message has left the queue
	}
	if retained == 0 {
		f.DeadLetterError = nil
	}
	return f
}

// ReadFailed starts the read backoff. It reports whether the error is new, and should be logged.
func (t *FaultTracker) ReadFailed(seq uint64, err error) (first bool) {
	f := t.ensure()
	first = f.ReadError == nil || f.ReadSeq != seq
	f.ReadError, f.ReadSeq = err, seq
	f.readBackoff = true
	return first
}

// InReadBackoff reports whether deliveries must stay paused after a failed read.
func (t *FaultTracker) InReadBackoff() bool { return t.state != nil && t.state.readBackoff }

// EndReadBackoff permits the next read.
func (t *FaultTracker) EndReadBackoff() { t.ensure().readBackoff = false }

// ReadSucceeded clears the read error of a message, and reports whether it had one.
func (t *FaultTracker) ReadSucceeded(seq uint64) (recovered bool) {
	f := t.state
	if f == nil || f.ReadError == nil || f.ReadSeq != seq {
		return false
	}
	f.ReadError = nil
	return true
}

// DeadLetterFailed records why a dead letter is retained.
func (t *FaultTracker) DeadLetterFailed(cause error) { t.ensure().DeadLetterError = cause }

// CountCorrupt counts a message that is lost to a damaged record.
func (t *FaultTracker) CountCorrupt() { t.ensure().Corrupt++ }

// ForgetCorrupt resets that count.
func (t *FaultTracker) ForgetCorrupt() {
	if t.state != nil {
		t.state.Corrupt = 0
	}
}

// CountDrop counts a drop at the delivery limit. It returns the total, and whether to log it.
func (t *FaultTracker) CountDrop(now, mono int64) (total int, log bool) {
	f := t.ensure()
	f.Dropped++
	f.DroppedAt = now
	log = f.Dropped == 1 || mono-f.dropLoggedAt >= dropLogMillis
	if log {
		f.dropLoggedAt = mono
	}
	return f.Dropped, log
}

// Dropped returns Faults.Dropped.
func (t *FaultTracker) Dropped() int {
	if t.state == nil {
		return 0
	}
	return t.state.Dropped
}

// CountKeyless counts a message that has arrived without a group key at now, in Unix ms.
func (t *FaultTracker) CountKeyless(now int64) {
	k := &t.ensure().keyless
	k.Messages++
	k.LastAt = now
}

// Keyless returns what CountKeyless has counted.
func (t *FaultTracker) Keyless() stats.Keyless {
	if t.state == nil {
		return stats.Keyless{}
	}
	return t.state.keyless
}
