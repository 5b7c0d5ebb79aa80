package quota

import (
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/internal/monotonic"
)

// maxSleep is how soon a throttled client notices that its limit has changed.
const maxSleep = time.Second

// longWait is the wait for a rate from which a client is Slowed.
const longWait = 50 * turnLength

// pacing is the part of a Client that applies the rates.
type pacing struct {
	shares      *[2][len(rateNames)]Share // by owner; nil until it has had a limit
	slowedUntil int64                     // see Slowed
	turnAt      int64                     // up to which NextTurn has counted the wait
	delayedBy   *Owner                    // whose rate has last delayed a message or the login; or nil
	prepaid     [len(rateNames)]int64     // charged for messages that are not published yet; see Prepay

	throttled atomic.Bool // changes under Client.mu, like timer
	timer     *time.Timer
}

// takeTurn reports whether the rates allow a message now. Otherwise the client is throttled.
func (c *Client) takeTurn() bool {
	delay := c.Delay()
	if delay > 0 {
		c.throttle(delay)
	}
	if delay > longWait {
		c.slowedUntil = monotonic.Nanos() + int64(delay+maxSleep)
	}
	return delay == 0
}

// Slowed reports whether the client has recently waited long for its turn, as it does among many others.
// Most of a large read would then wait in memory.
func (c *Client) Slowed() bool { return monotonic.Nanos() < c.slowedUntil }

// Delay books the client's next turn at its rates. If the result is positive, the caller waits that
// long and asks again.
func (c *Client) Delay() time.Duration {
	delay, counter := c.book(monotonic.Nanos())
	delay = min(delay, maxSleep)
	if counter != nil {
		counter.Add(int64(delay))
	}
	return delay
}

// NextTurn is Delay for a protocol that tells its client the whole wait. It may be called at any time.
func (c *Client) NextTurn() time.Duration {
	now := monotonic.Nanos()
	delay, counter := c.book(now)
	if counter != nil {
		counter.Add(max(now+int64(delay)-max(now, c.turnAt), 0))
	}
	c.turnAt = now + int64(delay)
	return delay
}

// book also returns the counter of the rate that causes the delay, or nil.
func (c *Client) book(now int64) (longest time.Duration, counter *atomic.Int64) {
	for i, o := range c.owners {
		c.useRates(i, o.current(), now)
		for j := range c.shares[i] {
			if delay := c.shares[i][j].Delay(now); delay > longest {
				longest, counter = delay, &o.throttled[j]
				c.delayedBy = o
			}
		}
	}
	return longest, counter
}

func (c *Client) useRates(owner int, l *limits, now int64) {
	for j, r := range l.rates {
		c.shares[owner][j].Use(r, now)
	}
}

func (c *Client) throttle(delay time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.throttled.Store(true)
	c.conn.SetThrottled(true)
	if c.timer == nil {
		c.timer = time.AfterFunc(delay, c.endThrottle)
	} else {
		c.timer.Reset(delay)
	}
}

func (c *Client) endThrottle() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.throttled.Store(false)
	if !c.closed {
		c.conn.SetThrottled(false)
	}
}

// stopTimer requires c.mu.
func (c *Client) stopTimer() {
	if c.timer != nil {
		c.timer.Stop()
	}
}

// Prepay charges the rates for an admitted message of which only some bytes have arrived. Otherwise the
// rates would look unused, and admit a message of every client of a burst at once. The clients now take
// turns, which are short for a rate of bytes; see Rate. Published deducts the amounts, and Close refunds them.
func (c *Client) Prepay(received int64) {
	for j, amount := range [len(rateNames)]int64{1, received} {
		if due := amount - c.prepaid[j]; due > 0 {
			c.prepaid[j] = amount
			c.take(j, due, monotonic.Nanos())
		}
	}
}

func (c *Client) chargeRates(messages, bytes int64) {
	now := monotonic.Nanos()
	for j, amount := range [len(rateNames)]int64{messages, bytes} {
		covered := min(amount, c.prepaid[j])
		c.prepaid[j] -= covered
		c.take(j, amount-covered, now)
	}
}

// take charges one kind of rate of the vhost and of the user.
func (c *Client) take(rate int, amount, now int64) {
	for i := range c.shares {
		c.shares[i][rate].Take(amount, now)
	}
}

// leaveRates gives up the client's booked turns.
func (c *Client) leaveRates() {
	if c.shares != nil {
		for j, amount := range c.prepaid { // new clients would wait for a message that never came
			c.take(j, -amount, monotonic.Nanos())
		}
		c.prepaid = [len(rateNames)]int64{}
		for i := range c.shares {
			c.useRates(i, &noLimits, monotonic.Nanos())
		}
	}
}
