package queuestate

// requeueGapMillis is the longest pause within a series of requeues. Kubernetes waits up to five
// minutes before it restarts a consumer that keeps crashing.
const requeueGapMillis = 6 * 60_000

// Requeued is the message that a series of requeues has returned most often.
type Requeued struct {
	Seq         uint64
	Count       int64 // its requeues; 0 if there is no such message
	First, Last int64 // monotonic ms of the first and the latest requeue of the series
}

// CountRequeue records that a message has been requeued for the count-th time. A consumer that
// crashes returns all its prefetched messages, so a tie goes to the oldest, which it was processing.
func (t *FaultTracker) CountRequeue(seq uint64, count, mono int64) {
	r := &t.ensure().requeued
	if t.MostRequeued(mono).Count == 0 {
		*r = Requeued{First: mono}
	}
	if count > r.Count || count == r.Count && seq < r.Seq {
		r.Seq, r.Count = seq, count
	}
	r.Last = mono
}

// Removed records that a message has left the queue. A series ends with its most requeued message.
func (t *FaultTracker) Removed(seq uint64) {
	if t.state != nil && t.state.requeued.Seq == seq {
		t.state.requeued = Requeued{}
	}
}

// MostRequeued returns the zero value if the series has ended.
func (t *FaultTracker) MostRequeued(mono int64) Requeued {
	if t.state == nil || mono-t.state.requeued.Last > requeueGapMillis {
		return Requeued{}
	}
	return t.state.requeued
}
