package quota

import (
	"sync"
	"time"
)

const (
	// Burst is how much unused time a limit on the publish rate saves up.
	Burst = 200 * time.Millisecond
	// turnLength is the part of a rate that a waiting client gets at once. It bounds the wake-ups that
	// a limit causes, whatever its value and the number of its clients.
	turnLength = 2 * time.Millisecond
	// maxDebt keeps the times from overflowing.
	maxDebt = 1000 * 24 * time.Hour
)

// Rate is a token bucket that can go into debt, because a message may exceed any burst. It measures
// amounts by the time that they take at its rate. Times are from monotonic.Nanos.
type Rate struct {
	perSecond float64
	burst     time.Duration

	mu     sync.Mutex // a leaf
	freeAt int64      // when the debt ends
}

// NewRate returns a full bucket. perSecond must be positive.
func NewRate(perSecond float64, burst time.Duration) *Rate {
	return &Rate{perSecond: perSecond, burst: burst}
}

// PerSecond returns the rate's limit.
func (r *Rate) PerSecond() float64 { return r.perSecond }

// Take records an amount, which may be 0, and returns how long the next one must wait.
func (r *Rate) Take(amount, now int64) time.Duration { return r.spend(r.cost(amount), now) }

func (r *Rate) cost(amount int64) time.Duration {
	return time.Duration(min(float64(amount)/r.perSecond*float64(time.Second), float64(maxDebt)))
}

// spend refunds a negative cost.
func (r *Rate) spend(cost time.Duration, now int64) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.freeAt = min(max(r.freeAt, now-int64(r.burst))+int64(cost), now+int64(maxDebt))
	return time.Duration(max(r.freeAt-now, 0))
}

// Share is one client's use of a Rate. While the rate is in debt, each client books a turn behind those
// of the others, and pays for it in advance. Many clients together therefore keep to the rate, and are
// served in order. A Share is not safe for concurrent use.
type Share struct {
	rate       *Rate
	from       int64         // when the booked turn begins
	left, last time.Duration // the rest of that turn, and the cost of the last amount
}

// Use selects the rate, which is nil for no limit.
func (s *Share) Use(r *Rate, now int64) {
	if r == s.rate {
		return
	}
	if s.left > 0 {
		s.rate.spend(-s.left, now)
	}
	*s = Share{rate: r}
}

// Delay returns the time until the client's turn. Call it only when the client has something to send.
func (s *Share) Delay(now int64) time.Duration {
	if s.rate != nil && s.left == 0 && s.rate.spend(0, now) > 0 {
		s.left = max(turnLength, s.last, s.rate.cost(1))
		s.from = now + int64(s.rate.spend(s.left, now)-s.left)
	}
	return time.Duration(max(s.from-now, 0))
}

// Take records an amount.
func (s *Share) Take(amount, now int64) {
	if s.rate == nil {
		return
	}
	s.last = s.rate.cost(amount)
	s.left -= s.last
	if s.left < 0 {
		s.rate.spend(-s.left, now)
		s.left = 0
	}
}
