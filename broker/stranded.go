package broker

import (
	"slices"

	"github.com/firemq/firemq/broker/internal/forecast"
	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/route"
)

// routeChange is the part of an action that can leave waiting messages without a destination.
type routeChange struct {
	exchange   string            // is deleted
	queues     []string          // are deleted; addStranded sorts them
	binding    *route.Binding    // is deleted
	alternates map[string]string // the new alternate exchanges, by exchange
	declares   bool              // the action can also add destinations, which follow does not see

	// These select federation links and shovels.
	endsVHost        bool
	policies         *VHost      // has the new policies; nil if they stay
	parameters       []Parameter // are created or replaced
	deletedParameter Parameter

	exits map[string]*exits // see exitsOf
}

// deadLetterRoute is where a queue or a holder sends its messages.
type deadLetterRoute struct {
	exchange, key  string
	exists, hasKey bool
}

func routeThrough(exchange string) deadLetterRoute {
	return deadLetterRoute{exchange: exchange, exists: true}
}

func routeOf(s *effective) (r deadLetterRoute) {
	if s.DeadLetterExchange != nil {
		r = routeThrough(*s.DeadLetterExchange)
	}
	if r.exists && s.DeadLetterKey != nil {
		r.key, r.hasKey = *s.DeadLetterKey, true
	}
	return r
}

// addStranded adds the other objects whose messages lose a destination. No lock is held.
func (r *Review) addStranded(b *Broker, vhost string, change routeChange) {
	if r == nil {
		return
	}
	change.queues = slices.Sorted(slices.Values(change.queues))
	for _, q := range b.holders(vhost) {
		if e, affected := change.effectOn(q); affected {
			r.Add(e)
		}
	}
	if r.canStop() { // an outlook visits all queues of the vhost, and can wait for upstreams
		f := forecast.New(b.opt.Now())
		b.newOutlook(f, vhost, &change).addTo(r)
		f.Report(r.Add)
	} else if change.exchange != "" && b.trash.enabled() {
		r.addExpiring(b, vhost, &change)
	}
}

// addExpiring is the part of an outlook that an undo needs: the queues whose waiting messages will
// expire into the trash, because the change cuts their dead-letter route.
func (r *Review) addExpiring(b *Broker, vhost string, change *routeChange) {
	o := b.newOutlook(forecast.New(b.opt.Now()), vhost, change)
	for _, q := range b.queuesOf(vhost) {
		route := routeOf(q.settings.Load())
		if !route.exists || change.deletes(q.name) || !o.reachOf(route).cut {
			continue
		}
		q.mu.Lock()
		if q.sm.NextExpiry() != 0 && !q.deleted {
			r.Add(Effect{Object: q.object(), AtRisk: q.sm.Len()})
		}
		q.mu.Unlock()
	}
}

func (c *routeChange) effectOn(holder *Queue) (e Effect, affected bool) {
	held := holder.Contents()
	e.Object = held.Object
	n := held.Messages.Total()
	if n == 0 || held.Name == c.exchange {
		return e, false
	}
	found := c.follow(holder.b, held.VHost, routeThrough(held.Name))
	if found.cut && len(found.remaining) > 0 {
		e.AtRisk = n
		e.Note("It holds %s, and drops each one that matches no remaining binding when it is due.", inventory.Messages(n))
	} else if found.cut {
		e.Lost = held.Messages
		e.Note("They are dropped when they are due, unless another queue is bound to it.")
	}
	return e, found.cut
}

// paths describes all paths that the messages of a route may take.
type paths struct {
	cut        bool            // the change cuts one
	remaining  map[string]bool // the queues at which the others end
	keyMatters bool
}

// follow assumes that every binding matches, except at a direct exchange if the route has a key.
func (c *routeChange) follow(b *Broker, vhost string, from deadLetterRoute) (found paths) {
	if !from.exists {
		return found
	}
	if from.exchange == "" {
		return c.followDefault(b, vhost, from)
	}
	found.remaining = map[string]bool{}
	seen := map[string]bool{"": true} // no alternate exchange
	for pending := []string{from.exchange}; len(pending) > 0; pending = pending[1:] {
		name := pending[0]
		if seen[name] {
			continue
		}
		seen[name] = true
		if name == c.exchange {
			found.cut = true
			continue
		}
		x := c.exitsOf(b, vhost, name)
		bindings := x.bindings
		if x.byKey != nil && from.hasKey {
			bindings = x.byKey[from.key]
			found.keyMatters = true
		}
		for _, binding := range bindings {
			switch {
			case c.removes(binding):
				found.cut = true
			case binding.ToExchange:
				pending = append(pending, binding.Dest)
			default:
				found.remaining[binding.Dest] = true
			}
		}
		switch alternate, changes := c.alternates[name]; {
		case changes:
			found.cut = found.cut || x.alternate != ""
			pending = append(pending, alternate)
		case x.deleted:
			found.cut = found.cut || x.alternate != ""
		default:
			pending = append(pending, x.alternate)
		}
	}
	return found
}

// followDefault is follow for the default exchange. The remaining queue need not exist.
func (c *routeChange) followDefault(b *Broker, vhost string, from deadLetterRoute) paths {
	found := paths{remaining: map[string]bool{}, keyMatters: true}
	add := func(name string) {
		if c.deletes(name) {
			found.cut = true
		} else {
			found.remaining[name] = true
		}
	}
	if from.hasKey {
		add(from.key)
		return found
	}
	for _, q := range b.queuesOf(vhost) {
		add(q.name)
	}
	return found
}

// exits are the ways out of an exchange.
type exits struct {
	bindings  []*route.Binding
	byKey     map[string][]*route.Binding // nil unless it is a direct exchange
	alternate string
	deleted   bool // it is auto-delete, and loses its last binding
}

// exitsOf reads each exchange once, because thousands of queues can use it with their own keys.
func (c *routeChange) exitsOf(b *Broker, vhost, name string) *exits {
	if c.exits[name] != nil {
		return c.exits[name]
	}
	view, _ := b.Exchange(vhost, name)
	x := &exits{alternate: view.Alternate}
	if view.Type == route.Direct.String() {
		x.byKey = map[string][]*route.Binding{}
	}
	kept := false
	for binding := range b.ExplicitBindings(vhost, BindingFilter{Source: &name}) {
		kept = kept || !c.removes(&binding)
		x.bindings = append(x.bindings, &binding)
		if x.byKey != nil {
			x.byKey[binding.Key] = append(x.byKey[binding.Key], &binding)
		}
	}
	x.deleted = view.AutoDelete && len(x.bindings) > 0 && !kept
	if c.exits == nil {
		c.exits = map[string]*exits{}
	}
	c.exits[name] = x
	return x
}

func (c *routeChange) deletes(queue string) bool {
	_, found := slices.BinarySearch(c.queues, queue)
	return found
}

func (c *routeChange) removes(r *route.Binding) bool {
	if u := c.binding; u != nil {
		return u.Source == r.Source && u.Dest == r.Dest && u.ToExchange == r.ToExchange && u.Key == r.Key && table.EqualTables(u.Args, r.Args)
	}
	if r.ToExchange {
		return r.Dest == c.exchange
	}
	return c.deletes(r.Dest)
}
