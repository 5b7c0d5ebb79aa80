package mqtt

import (
	"slices"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/session/internal/endpoint"
)

// MQTT clients cannot set queue arguments, so an operator declares such a queue for them. It outlives
// its subscriptions and sessions.

// keepsSharedQueue reports whether a shared queue stays, with its messages, after its last member.
func (v *vhost) keepsSharedQueue(name string) bool {
	return endpoint.HasForeignArgument(v.hub.broker, v.name, name, func(f table.Field) bool {
		return f.Name == classic[0].Name && f.Value.Str == classic[0].Value.Str
	})
}

// keepsSessionQueue reports whether the end of a session only empties its queue. RabbitMQ sets the two
// arguments itself, so they do not mark an imported queue as an operator's.
func (v *vhost) keepsSessionQueue(name string) bool {
	return endpoint.HasForeignArgument(v.hub.broker, v.name, name, func(f table.Field) bool {
		return f.Name == "x-queue-type" || f.Name == "x-expires"
	})
}

// releaseSessionQueue deletes or empties the queue of a session that ends.
func (v *vhost) releaseSessionQueue(s *sessionState) error {
	switch {
	case v.keepsSessionQueue(s.queue):
		return v.emptyQueue(s.queue)
	case s.persistent:
		return v.deleteQueue(s.queue)
	}
	return nil // an exclusive queue has ended with its connection
}

// discardQueue deletes or empties a queue that a new session must not inherit messages from.
func (s *client) discardQueue(name string) error {
	if !s.vhost.keepsSessionQueue(name) {
		_, e := s.Conn.DeleteQueue(name, false, false)
		return endpoint.Err(e)
	}
	if e := s.Conn.CheckQueueControl(name); e != nil {
		return e
	}
	return s.vhost.emptyQueue(name)
}

// emptyQueue removes the subscriptions and the messages of a session, as the standard requires.
func (v *vhost) emptyQueue(name string) error {
	warn := func(e *broker.Error) {
		if e != nil {
			v.hub.opt.Log.Warn("cannot empty the queue of an MQTT session", "queue", name, "vhost", v.name, "error", e)
		}
	}
	return v.administer(func(c *broker.Conn) {
		filter := broker.BindingFilter{Source: &v.hub.opt.Exchange, Dest: &name}
		for _, b := range slices.Collect(v.hub.broker.ExplicitBindings(v.name, filter)) {
			warn(c.UnbindQueue(name, b.Source, b.Key, b.Args))
		}
		_, e := c.PurgeQueue(name)
		warn(e)
	})
}
