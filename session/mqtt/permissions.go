package mqtt

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/firemq/firemq/session/internal/endpoint"
)

// claim is what a client needs permissions for before it may take a session.
type claim struct {
	queue   string  // that it takes over from another user, or ""
	evicted *client // whose subscriptions it resumes, or nil
}

// lockPermitted locks vhost.mu if the client may take the session with the ID of fresh. A check may
// wait for a backend, so it runs without the lock and is repeated if the claim changes meanwhile.
func (s *client) lockPermitted(fresh *sessionState, clean bool) error {
	v, checked := s.vhost, claim{}
	for {
		v.mu.Lock()
		old, c := v.sessions[fresh.id], claim{}
		queue := cmp.Or(old, fresh).queue
		if old == nil && v.hasQueue(queue) || old != nil && old.user != s.Conn.User() {
			c.queue = queue
		}
		if old != nil && old.persistent && !clean {
			c.evicted = old.owner
		}
		if c == checked || c == (claim{}) {
			return nil
		}
		var resumed []*subscription
		if c.evicted != nil {
			c.evicted.Lock()
			resumed = slices.Collect(maps.Values(old.subscriptions.byFilter))
			c.evicted.Outbox.Unlock()
		}
		v.mu.Unlock()
		if c.queue != "" {
			if e := s.Conn.CheckQueueControl(c.queue); e != nil {
				return e
			}
		}
		for _, sub := range resumed {
			if err := s.mayResume(sub, queue, fresh); err != nil {
				return err
			}
		}
		checked = c
	}
}

// mayResume has the checks of bind, for a session whose own queue is queue.
func (s *client) mayResume(sub *subscription, queue string, state *sessionState) error {
	if sub.sharedQueue != "" {
		queue = sub.sharedQueue
	} else if err := s.maySubscribeWith(sub.options.QoS(), queue, state); err != nil {
		return err
	}
	return endpoint.Err(s.Conn.CheckSubscription(queue, s.hub.opt.Exchange, sub.bindingKey(s.hub.mapping)))
}

// maySubscribeWith requires the permissions on the queue that RabbitMQ would use for the QoS.
func (s *client) maySubscribeWith(qos byte, queue string, state *sessionState) error {
	if qos == 0 || !strings.HasSuffix(queue, qos0Suffix) {
		return nil
	}
	return endpoint.Err(s.Conn.CheckQueueControl(state.queueName(qos1Suffix)))
}

// bindingsOf lists the exchange and key of the session's subscriptions that use a queue.
func (s *client) bindingsOf(queue string) iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		shared := queue
		if queue == s.session.queue {
			shared = ""
		}
		s.session.subscriptions.queues.child(shared).walk(func(sub *subscription) bool {
			return yield(s.hub.opt.Exchange, sub.bindingKey(s.hub.mapping))
		})
	}
}

// walk visits the subscriptions of n, which may be nil, and of all nodes below it.
func (n *filterNode) walk(visit func(*subscription) bool) (more bool) {
	if n == nil {
		return true
	}
	for _, sub := range n.subscriptions {
		if !visit(sub) {
			return false
		}
	}
	for _, child := range n.others {
		if !child.walk(visit) {
			return false
		}
	}
	return n.plus.walk(visit) && n.hash.walk(visit) && n.first.walk(visit)
}
