package flow

import (
	"time"

	"golang.org/x/time/rate"
)

// MaxDelay is the longest delay that a Throttle imposes.
const MaxDelay = 5 * time.Second

// Throttle is a token bucket of time, for work that is paid for after it is done. It is safe for
// concurrent use.
type Throttle struct{ bucket *rate.Limiter } // one token per µs; below MaxDelay tokens it is in debt

// NewThrottle returns a throttle that imposes no delay on a burst of the given cost.
func NewThrottle(burst time.Duration) *Throttle {
	return &Throttle{rate.NewLimiter(rate.Every(time.Microsecond), int((burst + MaxDelay).Microseconds()))}
}

// Charge records a cost, or a refund if it is negative, and returns how long further work must wait.
func (t *Throttle) Charge(cost time.Duration) time.Duration {
	now := time.Now()
	t.bucket.ReserveN(now, int(min(float64(cost.Microseconds()), t.bucket.TokensAt(now))))
	return max(MaxDelay-time.Duration(max(t.bucket.TokensAt(now), 0))*time.Microsecond, 0)
}
