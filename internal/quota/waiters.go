package quota

import (
	"maps"
	"time"

	"github.com/firemq/firemq/internal/monotonic"
)

const (
	// A review follows a change after reviewDelay, and after reviewCost more for each waiting client.
	reviewDelay = 2 * time.Millisecond
	reviewCost  = 50 * time.Microsecond
	// logInterval is the least time between two warnings about one Space.
	logInterval = time.Minute
)

func (o *Owner) addWaiter(c *Client, s *Space) {
	now := monotonic.Nanos()
	o.mu.Lock()
	if o.waiting == nil {
		o.waiting = map[*Client]*Space{}
	}
	o.waiting[c] = s
	o.scheduleReview() // the space may have changed since the client's check
	warn := s.loggedAt == 0 || now-s.loggedAt > int64(logInterval)
	if warn {
		s.loggedAt = now
	}
	o.mu.Unlock()
	if warn {
		o.log.Warn("vhost limit reached; its publishers are blocked until messages are consumed or the limit is raised",
			"vhost", o.name, "limit", s.Name(), "max_bytes", s.limit.Load(), "stored_bytes", s.used.Load())
	}
}

func (o *Owner) removeWaiter(c *Client) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.waiting, c)
}

// scheduleReview requires o.mu. The review needs another goroutine, because the caller holds a queue's lock.
func (o *Owner) scheduleReview() {
	if o.wantsReview.Load() {
		o.wantsReview.Store(false)
	}
	if len(o.waiting) > 0 && !o.scheduled {
		o.scheduled = true
		time.AfterFunc(reviewDelay+time.Duration(len(o.waiting))*reviewCost, o.review)
	}
}

// review resumes the clients that may publish now. Their order is random, so that the fastest one does
// not take the freed space each time.
func (o *Owner) review() {
	o.mu.Lock()
	o.scheduled = false
	o.wantsReview.Store(true)
	waiting := maps.Clone(o.waiting)
	o.mu.Unlock()
	for c, s := range waiting {
		if !s.Full() || c.mayContinueTransaction(s) || c.mayUseReserve(s) {
			c.unblock(s)
		}
	}
}
