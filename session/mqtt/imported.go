package mqtt

import (
	"slices"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/route"
)

// Imported definitions have the queues and bindings of RabbitMQ's sessions, but no subscriptions. Their
// clients must still be able to unsubscribe.

// findImported returns, by their keys, the bindings of the session's queues that no subscription has created.
func (s *client) findImported() map[string][]route.Binding {
	found := map[string][]route.Binding{}
	for _, suffix := range []string{qos0Suffix, qos1Suffix} {
		filter := broker.BindingFilter{Source: &s.hub.opt.Exchange, Dest: new(s.session.queueName(suffix))}
		for b := range s.Broker.ExplicitBindings(s.vhost.name, filter) {
			s.Conn.Charge(1)
			if !s.subscribedThrough(&b) {
				found[b.Key] = append(found[b.Key], b)
			}
		}
	}
	return found
}

func (s *client) subscribedThrough(b *route.Binding) bool {
	return len(b.Args) == 0 && b.Dest == s.session.queue && s.session.subscriptions.hasKey(b.Key)
}

// unbindImported removes the imported bindings of a filter, as far as the user may, and reports
// whether there were any.
func (s *client) unbindImported(filter string) (removed bool) {
	if !s.session.persistent {
		return false
	}
	if s.imported == nil {
		s.imported = s.findImported()
	}
	if len(s.imported) == 0 {
		return false
	}
	for _, key := range []string{s.hub.mapping.key(filter), rabbitMQ.key(filter)} {
		left := slices.DeleteFunc(s.imported[key], func(b route.Binding) bool {
			return !s.subscribedThrough(&b) && s.Conn.UnbindQueue(b.Dest, b.Source, b.Key, b.Args) == nil
		})
		if len(left) < len(s.imported[key]) {
			s.imported[key], removed = left, true
		}
	}
	return removed
}
