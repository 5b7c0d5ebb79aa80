package broker

import (
	"maps"
	"slices"

	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/route"
)

// recheckUsers has the connections of stored users cancel the consumers that lost a permission.
// A deleted user's connections close instead, so its clients restore their consumers if they can
// log in again.
func (b *Broker) recheckUsers(names []string) {
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		_, exists := b.users.User(name)
		return !exists
	})
	connected := map[string]bool{}
	var conns []*Conn
	b.connMu.Lock()
	for _, name := range names {
		if b.usage[name] != nil {
			connected[name] = true
		}
	}
	if len(connected) > 0 {
		for c := range b.conns {
			if connected[c.user.Name()] && c.user.user.FromStore() {
				conns = append(conns, c)
			}
		}
	}
	b.connMu.Unlock()
	for _, c := range conns {
		if p, ok := c.peer.(reader); ok {
			p.Post(c.Recheck)
		}
	}
}

// Recheck cancels the consumers that lack a permission which they needed to start. Only the
// connection's reader may call it.
func (c *Conn) Recheck() {
	if c.backend != nil {
		c.recheckWithBackend()
		return
	}
	c.cancelConsumers(c.permits)
}

// cancelConsumers cancels each consumer that needs an operation which permits refuses.
func (c *Conn) cancelConsumers(permits func(auth.Operation) bool) {
	c.mu.Lock()
	consumers := slices.Collect(maps.Keys(c.consumers))
	c.mu.Unlock()
	for _, k := range consumers {
		if k.q.replies {
			continue
		}
		needs := k.needs()
		c.charge(len(needs))
		i := slices.IndexFunc(needs, func(op auth.Operation) bool { return !permits(op) })
		if i < 0 {
			continue
		}
		if needs[i].Resource == auth.VHost {
			i = 0 // only the consumer ends, so the error names its queue
		}
		e, t := c.refusal(needs[i]), c.begin()
		c.b.log.Warn("consumer cancelled", "peer", c.info.Name, "user", c.user.Name(), "vhost", c.vhost.name, "reason", e.Text)
		k.remove(t)
		k.cancelled(t, e)
	}
}

// needs lists the permissions of a consumer, starting with that on its queue. They include those of
// the bindings that are part of its subscription. Other bindings may be an administrator's.
func (c *Consumer) needs() []auth.Operation {
	conn := c.ch.conn
	var bindings []route.Binding
	if c.Subscriptions != nil {
		for exchange, key := range c.Subscriptions {
			bindings = append(bindings, route.Binding{Source: exchange, Key: key})
		}
	} else if c.q.exclusive { // only this connection can have bound it
		conn.b.routes.BindingsTo(conn.vhost.name, false, c.Queue, func(x route.Binding) bool {
			bindings = append(bindings, x)
			return true
		})
	}
	needs := []auth.Operation{onQueue(rightRead, c.Queue), {Resource: auth.VHost}}
	for _, x := range bindings {
		if x.Source == "" {
			continue
		}
		needs = append(needs, onExchange(rightRead, x.Source))
		if conn.isTopic(x.Source) {
			needs = append(needs, onTopic(rightRead, x.Source, x.Key))
		}
	}
	return needs
}
