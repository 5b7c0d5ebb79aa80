package mqtt

import (
	"cmp"
	"iter"
	"strings"

	"github.com/tidwall/btree"

	"github.com/firemq/firemq/session/internal/endpoint"
)

// claim is what a client needs permissions for before it may take a session.
type claim struct {
	queue   string  // that it takes over from another user, or ""
	evicted *client // whose subscriptions it resumes, or nil
}

// claimOn returns the claim of the client on the session with the ID of fresh. vhost.mu must be held.
func (s *client) claimOn(fresh *sessionState) (c claim) {
	old := s.vhost.session(fresh.id)
	queue := cmp.Or(old, fresh).queue
	if old == nil && s.vhost.hasQueue(queue) || old != nil && old.user != s.Conn.User() {
		c.queue = queue
	}
	if old != nil && old.persistent && !s.request.CleanStart {
		c.evicted = old.owner
	}
	return c
}

// checkClaim unlocks vhost.mu, because a check may wait for a backend or take several turns. The claim
// may change meanwhile, so it continues with attach.
func (s *client) checkClaim(c claim, fresh *sessionState) error {
	resumed, queue := new(btree.Map[string, *subscription]), ""
	if c.evicted != nil {
		old := s.vhost.session(fresh.id)
		queue = old.queue
		c.evicted.Lock()
		resumed = old.subscriptions.byFilter.Copy()
		c.evicted.Outbox.Unlock()
	}
	s.vhost.mu.Unlock()
	if c.queue != "" {
		if e := s.Conn.CheckQueueControl(c.queue); e != nil {
			return e
		}
	}
	check := s.eachSubscription(resumed, checkUnits, func(sub *subscription) error { return s.mayResume(sub, queue, fresh) })
	return s.inTurns(check, func() error { return s.attach(fresh.id, c) })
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
