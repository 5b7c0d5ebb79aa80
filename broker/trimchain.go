package broker

import "time"

// A dead letter can push further messages out of its target. A forecast follows that chain to its end,
// so the next step of an action must not overtake it. The functions of this file wait for such chains.
// They need no lock, and an event loop must not call them.

// trimChains finds the chains for one policy change in one vhost.
type trimChains struct {
	routes routeChange // changes nothing, and caches the bindings
	behind map[deadLetterRoute][]*Queue
}

// finish returns when the excess of q has reached its last queues, or at the deadline.
func (c *trimChains) finish(q *Queue, deadline time.Time) {
	if time.Now().Before(deadline) && q.finishTrim(deadline, (*Queue).isForwarding) {
		finishForwarding(c.relaysOf(q), deadline)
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

// relaysOf lists the queues that can dead-letter a message because of a dead letter of q.
func (c *trimChains) relaysOf(q *Queue) (relays []*Queue) {
	followed := map[deadLetterRoute]bool{}
	for pending := []*Queue{q}; len(pending) > 0; pending = pending[1:] {
		route := routeOf(pending[0].settings.Load())
		if followed[route] {
			continue
		}
		followed[route] = true
		for _, target := range c.forwardersBehind(q, route) {
			if target.deadLettersExcess() { // not cached, because a postponed limit changes it
				relays = append(relays, target)
				pending = append(pending, target)
			}
		}
	}
	return relays
}

// forwardersBehind lists the targets of a route in the vhost of q that have a dead-letter exchange.
func (c *trimChains) forwardersBehind(q *Queue, route deadLetterRoute) []*Queue {
	targets, known := c.behind[route]
	if known {
		return targets
	}
	for name := range c.routes.follow(q.b, q.vhost, route).remaining {
		target, found := q.b.Queue(q.vhost, name)
		if found && target.settings.Load().DeadLetterExchange != nil {
			targets = append(targets, target)
		}
	}
	if c.behind == nil {
		c.behind = map[deadLetterRoute][]*Queue{}
	}
	c.behind[route] = targets
	return targets
}
