package queue

import (
	"math"
	"time"
)

// Limits bound the deliveries of a queue, over all its consumers and gets. The zero value has the defaults.
type Limits struct {
	Rate             float64 // deliveries per second; 0 for no limit
	Burst            int64   // deliveries that an idle queue saves up; at least 1
	MaxUnacked       int64   // 0 for no limit
	GroupConcurrency int64   // slots of each group; at least 1
}

// TimeFor returns how long n deliveries take at the rate, which must not be 0. The maximum is 100 years.
func (l Limits) TimeFor(n int) time.Duration {
	const century = 100 * 365 * 24 * time.Hour
	return time.Duration(min(float64(n)/l.Rate*float64(time.Second), float64(century)))
}

// Tighter reports whether the limits can slow a queue that has had the old ones.
func (l Limits) Tighter(old Limits) bool {
	return l.Rate > 0 && (old.Rate == 0 || l.Rate < old.Rate) ||
		l.MaxUnacked > 0 && (old.MaxUnacked == 0 || l.MaxUnacked < old.MaxUnacked) ||
		max(l.GroupConcurrency, 1) < old.GroupConcurrency
}

// maxLateness is the delay of a timer or a consumer, in ms, that a backlog makes up for. Without it,
// a queue would lose the tokens that exceed its burst between two ticks.
const maxLateness = 100

// throttle applies the rate and the limit on unacked messages. Its times are monotonic ms.
type throttle struct {
	perMs, burst float64 // perMs is 0 without a rate
	maxUnacked   int64

	tokens  float64
	now     int64
	starved bool // a message and a consumer have waited for a token, and the backlog has lasted since
}

// SetLimits replaces the limits. A first rate begins without tokens at the monotonic time emptyAt, in ms.
// Call Tick and Dispatch afterwards.
func (q *Queue) SetLimits(l Limits, emptyAt int64) {
	if gs := q.ready.groups; gs != nil {
		gs.setConcurrency(uint32(min(max(l.GroupConcurrency, 1), math.MaxUint32)))
	}
	q.throttled = l.Rate > 0 || l.MaxUnacked > 0
	if !q.throttled {
		q.throttle = nil
		return
	}
	if q.throttle == nil || q.throttle.perMs == 0 {
		q.throttle = &throttle{now: emptyAt}
	}
	t := q.throttle
	t.perMs = l.Rate / 1000
	t.burst = float64(max(l.Burst, 1))
	t.maxUnacked = l.MaxUnacked
	t.tokens = min(t.tokens, t.burst)
}

// Tick adds the tokens up to a monotonic time in ms. The owner calls it before it publishes, dispatches
// or gets.
func (q *Queue) Tick(mono int64) {
	if q.throttled {
		q.throttle.tick(mono)
	}
}

func (t *throttle) tick(mono int64) {
	if mono <= t.now {
		return
	}
	t.tokens += float64(mono-t.now) * t.perMs
	t.now = mono
	if !t.starved || t.tokens > t.burst+maxLateness*t.perMs {
		t.starved = false
		t.tokens = min(t.tokens, t.burst)
	}
}

func (t *throttle) lacksToken() bool { return t.perMs > 0 && t.tokens < 1 }

func (t *throttle) take() {
	if t.perMs > 0 {
		t.tokens--
	}
}

// NextToken returns the monotonic time in ms at which the owner must call Tick and Dispatch, or 0.
func (q *Queue) NextToken() int64 {
	if !q.throttled || !q.throttle.lacksToken() || q.ready.n == 0 || q.consumers.takers == 0 {
		return 0
	}
	t := q.throttle
	return t.now + int64(math.Ceil((1-t.tokens)/t.perMs))
}

// allowance returns the number of deliveries that the limits allow now.
func (q *Queue) allowance() uint64 {
	n := uint64(unlimited)
	if !q.throttled {
		return n
	}
	if t := q.throttle; t.perMs > 0 {
		n = uint64(min(t.tokens, unlimited))
	}
	if t := q.throttle; t.maxUnacked > 0 {
		n = min(n, uint64(max(t.maxUnacked-int64(q.unacked), 0)))
	}
	return n
}

// roomFor returns how many of n deliveries the limits and the consumers allow.
func (q *Queue) roomFor(n uint64) uint64 { return q.consumers.roomFor(min(n, q.allowance())) }

func (q *Queue) haveRoom(n uint64) bool { return q.roomFor(n) == n }

// Restraint is the reason why a queue keeps its ready messages from consumers that have room.
type Restraint uint8

// The restraints.
const (
	Unrestrained Restraint = iota
	ByRate
	ByMaxUnacked
	ByGroups // no group with a ready message has a free slot
)

// Restraint returns the reason why no message can be delivered now, apart from the consumers.
func (q *Queue) Restraint() Restraint {
	switch {
	case q.ready.n == 0:
	case q.ready.groups != nil && q.ready.groups.inTurn() == nil:
		return ByGroups
	case q.throttled && q.throttle.maxUnacked > 0 && int64(q.unacked) >= q.throttle.maxUnacked:
		return ByMaxUnacked
	case q.throttled && q.throttle.lacksToken():
		return ByRate
	}
	return Unrestrained
}
