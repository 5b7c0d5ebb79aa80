package broker

import (
	"runtime"
	"time"
)

// A queue's timer removes a large excess over a length limit in sweeps, which bounds the memory. This
// file serves the operator's actions that need the result.

// trimWait bounds an action's wait for those sweeps, so that its request does not time out.
const trimWait = 10 * time.Second

// finishTrim does the work of the queue's timer while pending is true. It reports false if the deadline
// passes first. No lock is held, and an event loop must not call it.
func (q *Queue) finishTrim(deadline time.Time, pending func(*Queue) bool) bool {
	for {
		q.mu.Lock()
		finished := q.deleted || !pending(q)
		blocked := q.limbo > 0
		q.mu.Unlock()
		switch {
		case finished:
			return true
		case time.Now().After(deadline):
			return false
		case blocked:
			<-time.After(time.Millisecond) // no event marks the end of one queue's dead-lettering
		default:
			t := q.b.newTurn()
			q.expire(t)
			t.free()
			runtime.Gosched() // as in pacer.count
		}
	}
}

// hasExcess reports whether the timer has messages to remove at once. q.mu must be held.
func (q *Queue) hasExcess() bool { return q.sm.NextExpiry() == 1 }

// isForwarding is hasExcess, and stays true until the removed messages have reached their targets.
func (q *Queue) isForwarding() bool { return q.hasExcess() || q.limbo > q.retrying }

// shrinks reports whether new settings may remove messages from a queue. No lock is held.
func (q *Queue) shrinks(s *effective) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.sm.Shrinks(&s.Config)
}

// estimateExcess returns the number of messages above the byte limit, if all have the size of the
// oldest. q.mu must be held.
func (q *Queue) estimateExcess() int {
	limit := q.settings.Load().Config.MaxBytes
	oldest := q.sm.Oldest()
	if oldest == nil || limit < 0 {
		return 0
	}
	excess := max(q.sm.Bytes()-limit, 0)
	return min(int(excess/int64(max(oldest.Size, 1))), q.sm.Len())
}
