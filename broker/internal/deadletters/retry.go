package deadletters

// The limits of one batch of retained letters, and the longest time between two retries.
const (
	RetryBatch  = 1024
	RetryMillis = 1000
)

// New letters wait behind the retained ones, so a target that drains gets further retries sooner.
// These take only a few letters more than the target has just accepted.
const (
	quickMillis = 10
	quickBatch  = 16
)

// Retry schedules the attempts to forward a queue's retained letters.
//
// An ordinary retry takes one batch of the oldest letters, and those that fail keep their places.
// They could hide letters for other targets for ever, so some retries are laps. A lap takes all
// retained letters, batch after batch, and those that fail go to the back. The order is thus the
// same at its end.
type Retry struct {
	running   bool
	complete  bool  // the running retry takes all retained letters
	lap       bool  // and needs several batches for that
	length    int   // of the lap, in letters
	attempted int   // by the running or the last retry
	forwarded int   // the part of attempted that has left the queue
	delay     int64 // before the next retry, in ms; 0 stands for RetryMillis
	coveredAt int64 // monotonic ms of the last complete retry
	covered   bool  // coveredAt is set
	hides     bool  // the last retry has left letters at the head that do not block all others
}

// Running reports whether a retry has begun and not ended.
func (r *Retry) Running() bool { return r.running }

// Rotates reports whether a retried letter that fails goes to the back.
func (r *Retry) Rotates() bool { return r.lap }

// Delay returns the time until the next retry, in ms.
func (r *Retry) Delay() int64 {
	if r.delay == 0 {
		return RetryMillis
	}
	return r.delay
}

// Hurry brings the next retry forward, because a target has just become full.
func (r *Retry) Hurry() { r.delay = quickMillis }

// FirstBatch returns the number of letters with which the next retry begins.
func (r *Retry) FirstBatch() int {
	if r.Delay() == RetryMillis {
		return RetryBatch
	}
	return min(quickBatch+2*r.forwarded, RetryBatch)
}

// NextBatch returns the number of letters with which a lap continues, or 0 if the retry is over.
func (r *Retry) NextBatch() int {
	if !r.lap {
		return 0
	}
	return min(max(r.length-r.attempted, 0), RetryBatch)
}

// CountForwarded counts a retried letter that has left its queue.
func (r *Retry) CountForwarded() { r.forwarded++ }

// BeginRetry precedes the first attempt. rest is the number of retained letters that are not in the
// line, and batches the number of batches that they fill. Laps take one batch per RetryMillis on
// average. Forwarding must be held too.
func (l *Line) BeginRetry(rest int, batches, mono int64) {
	r := &l.Retry
	r.running = true
	r.attempted = 0
	r.forwarded = 0
	r.lap = rest > 0 && r.hides && (!r.covered || mono-r.coveredAt >= batches*RetryMillis)
	r.complete = rest == 0 || r.lap
	r.length = l.retried.n + rest
	l.Obstacles.beginRetry()
}

// EndRetry returns the time until the next retry, in ms. Forwarding must be held too.
func (l *Line) EndRetry(mono int64) int64 {
	r := &l.Retry
	failed := r.attempted > r.forwarded
	r.hides = failed && !l.Obstacles.BlocksAll()
	l.Obstacles.endRetry(r.result())
	if r.complete {
		r.coveredAt = mono
		r.covered = true
	}
	r.running = false
	r.lap = false
	if r.forwarded == 0 {
		r.delay = min(2*r.Delay(), RetryMillis)
		return r.delay
	}
	r.delay = quickMillis
	if !failed || r.forwarded > RetryBatch/2 {
		return 0
	}
	return r.delay
}

func (r *Retry) result() retryResult {
	switch {
	case r.lap:
		return lapped
	case r.complete:
		return complete
	case r.hides && r.length > RetryBatch:
		return stuck
	}
	return partial
}
