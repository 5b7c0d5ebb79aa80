package broker

import (
	"time"

	"github.com/firemq/firemq/broker/internal/forecast"
)

// A dead letter can push further messages out of its target. A forecast follows that chain to its end,
// so the next step of an action must not overtake it. The functions of this file wait for such chains.
// They need no lock, and an event loop must not call them.

// finishChain returns when the excess of q has reached its last queues, or at the deadline.
func (q *Queue) finishChain(routes *forecast.Routes, deadline time.Time) {
	if time.Now().Before(deadline) && q.finishTrim(deadline, (*Queue).isForwarding) {
		finishForwarding(queuesOfSources(routes.Relays(forecastSource{q})), deadline)
	}
}

// finishForwarding waits until none of the queues has dead letters in transit. It returns a queue that
// still has some at the deadline, or nil.
func finishForwarding(queues []*Queue, deadline time.Time) (late *Queue) {
	// A queue can feed one that a pass has visited. Each pass advances every dead letter by at least
	// one queue, which bounds the passes even if publishers keep the queues busy.
	for range queues {
		before := countArrivals(queues)
		for _, q := range queues {
			if !q.finishTrim(deadline, (*Queue).isForwarding) {
				return q
			}
		}
		if countArrivals(queues) == before || time.Now().After(deadline) {
			break
		}
	}
	return nil
}

// countArrivals returns a number that grows with each message that one of the queues accepts.
func countArrivals(queues []*Queue) (sum uint64) {
	for _, q := range queues {
		q.mu.Lock()
		sum += q.sm.NextSeq()
		q.mu.Unlock()
	}
	return sum
}
