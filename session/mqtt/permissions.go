package mqtt

import (
	"cmp"
	"errors"
	"iter"
	"strings"

	"github.com/tidwall/btree"

	"github.com/firemq/firemq/broker"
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
	if old != nil && old.user == s.Conn.User() {
		return c
	}
	if s.vhost.hasQueue(queue) || old != nil && !old.isBare() {
		c.queue = queue
	}
	if old != nil && old.persistent && !s.request.CleanStart {
		c.evicted = old.owner
	}
	return c
}

// isBare reports whether a session has no client, subscription, message or will that needs protection
// from other users. vhost.mu must be held.
func (s *sessionState) isBare() bool {
	return s.owner == nil && !s.ending && s.will == nil && s.subscriptions.byFilter.Len()+s.flights.used == 0
}

// isDenial reports whether err says that a permission is missing. A backend's failure does not.
func isDenial(err error) bool {
	e, ok := errors.AsType[*broker.Error](err)
	return ok && e.IsDenial()
}

// tolerates reports whether the session resumes without the part that err has refused. Another user
// needs all permissions, because it would discard the messages that it may not read.
func (s *client) tolerates(err error) bool { return isDenial(err) && s.session.user == s.Conn.User() }

// needsCheck reports whether the permission for a message does not follow from a subscription. The
// session consumes no shared queue without one.
func (s *sessionState) needsCheck(sharedQueue, topic string) bool {
	return s.restricted && sharedQueue == "" && !s.subscriptions.permitted(topic)
}

// withholds reports whether a restricted session's user may not read a topic.
func (s *client) withholds(topic string) (bool, error) {
	if !s.session.needsCheck("", topic) {
		return false, nil
	}
	err := endpoint.Err(s.Conn.CheckSubscription(s.session.queue, s.hub.opt.Exchange, s.hub.mapping.key(topic)))
	if isDenial(err) {
		return true, nil
	}
	return false, err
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
			return sub.denied || yield(s.hub.opt.Exchange, sub.bindingKey(s.hub.mapping))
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
