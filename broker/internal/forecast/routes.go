package forecast

import (
	"slices"

	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/route"
)

// Change is the part of an action that can leave waiting messages without a destination.
type Change struct {
	Exchange   string            // is deleted
	Queues     []string          // are deleted
	Binding    *route.Binding    // is deleted
	Alternates map[string]string // the new alternate exchanges, by exchange
	Declares   bool              // the action can also add destinations, which Routes does not see
}

// Routes has the paths of dead letters and held messages in one vhost, after a Change. It reads no
// message, so it can find more paths than a message takes, but never fewer. It caches what it reads.
type Routes struct {
	topology Topology
	change   Change

	exits   map[string]*exits
	reached map[deadLetterRoute]reach
	keyless map[string]bool // the exchanges behind which the key does not matter
}

// NewRoutes returns today's routes if the change is zero.
func NewRoutes(t Topology, c Change) *Routes {
	c.Queues = slices.Sorted(slices.Values(c.Queues))
	return &Routes{
		topology: t, change: c,
		exits: map[string]*exits{}, reached: map[deadLetterRoute]reach{}, keyless: map[string]bool{},
	}
}

// Relays lists the queues that can dead-letter a message because of a dead letter of q.
func (r *Routes) Relays(q Source) (relays []Source) {
	followed := map[deadLetterRoute]bool{}
	for pending := []Source{q}; len(pending) > 0; pending = pending[1:] {
		route := routeOf(pending[0].Settings())
		if followed[route] {
			continue
		}
		followed[route] = true
		for _, target := range r.reachOf(route).forwarders {
			if DeadLettersExcess(target) { // not cached, because a postponed limit changes it
				relays = append(relays, target)
				pending = append(pending, target)
			}
		}
	}
	return relays
}

// ReachesQueue reports whether the messages of an exchange can reach any queue.
func (r *Routes) ReachesQueue(exchange string) bool {
	return len(r.reachOf(routeThrough(exchange)).queues) > 0
}

// deadLetterRoute is where a queue or a holder sends its messages.
type deadLetterRoute struct {
	exchange, key  string
	exists, hasKey bool
}

func routeThrough(exchange string) deadLetterRoute {
	return deadLetterRoute{exchange: exchange, exists: true}
}

func routeOf(s *catalog.Effective) (r deadLetterRoute) {
	if s.DeadLetterExchange != nil {
		r = routeThrough(*s.DeadLetterExchange)
	}
	if r.exists && s.DeadLetterKey != nil {
		r.key, r.hasKey = *s.DeadLetterKey, true
	}
	return r
}

// reach is the result of follow, with the queues that exist.
type reach struct {
	route      deadLetterRoute // without its key, if that does not matter
	cut        bool
	queues     []Source
	forwarders []Source // the queues that have a dead-letter exchange today
}

// reachOf follows a route after the change. One walk serves all queues that share the route.
func (r *Routes) reachOf(route deadLetterRoute) reach {
	if route.hasKey && r.keyless[route.exchange] {
		route = routeThrough(route.exchange)
	}
	found, known := r.reached[route]
	if known {
		return found
	}
	all := r.follow(route)
	if route.hasKey && !all.keyMatters {
		r.keyless[route.exchange] = true
		route = routeThrough(route.exchange)
	}
	found = reach{route: route, cut: all.cut}
	for name := range all.remaining {
		q, exists := r.topology.Queue(name)
		if !exists {
			continue
		}
		found.queues = append(found.queues, q)
		if q.Settings().DeadLetterExchange != nil {
			found.forwarders = append(found.forwarders, q)
		}
	}
	r.reached[route] = found
	return found
}

// paths describes all paths that the messages of a route may take.
type paths struct {
	cut        bool            // the change cuts one
	remaining  map[string]bool // the queues at which the others end
	keyMatters bool
}

// follow assumes that every binding matches, except at a direct exchange if the route has a key.
func (r *Routes) follow(from deadLetterRoute) (found paths) {
	if !from.exists {
		return found
	}
	if from.exchange == "" {
		return r.followDefault(from)
	}
	found.remaining = map[string]bool{}
	seen := map[string]bool{"": true} // no alternate exchange
	for pending := []string{from.exchange}; len(pending) > 0; pending = pending[1:] {
		name := pending[0]
		if seen[name] {
			continue
		}
		seen[name] = true
		if name == r.change.Exchange {
			found.cut = true
			continue
		}
		x := r.exitsOf(name)
		bindings := x.bindings
		if x.byKey != nil && from.hasKey {
			bindings = x.byKey[from.key]
			found.keyMatters = true
		}
		for _, binding := range bindings {
			switch {
			case r.removes(binding):
				found.cut = true
			case binding.ToExchange:
				pending = append(pending, binding.Dest)
			default:
				found.remaining[binding.Dest] = true
			}
		}
		switch alternate, changes := r.change.Alternates[name]; {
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
func (r *Routes) followDefault(from deadLetterRoute) paths {
	found := paths{remaining: map[string]bool{}, keyMatters: true}
	add := func(name string) {
		if r.deletes(name) {
			found.cut = true
		} else {
			found.remaining[name] = true
		}
	}
	if from.hasKey {
		add(from.key)
		return found
	}
	for _, q := range r.topology.Queues() {
		add(q.Object().Name)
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
func (r *Routes) exitsOf(name string) *exits {
	if r.exits[name] != nil {
		return r.exits[name]
	}
	view := r.topology.Exchange(name)
	x := &exits{alternate: view.Alternate}
	if view.Direct {
		x.byKey = map[string][]*route.Binding{}
	}
	kept := false
	for binding := range r.topology.Bindings(name) {
		kept = kept || !r.removes(&binding)
		x.bindings = append(x.bindings, &binding)
		if x.byKey != nil {
			x.byKey[binding.Key] = append(x.byKey[binding.Key], &binding)
		}
	}
	x.deleted = view.AutoDelete && len(x.bindings) > 0 && !kept
	r.exits[name] = x
	return x
}

func (r *Routes) deletes(queue string) bool {
	_, found := slices.BinarySearch(r.change.Queues, queue)
	return found
}

func (r *Routes) removes(b *route.Binding) bool {
	if u := r.change.Binding; u != nil {
		return u.Source == b.Source && u.Dest == b.Dest && u.ToExchange == b.ToExchange && u.Key == b.Key && table.EqualTables(u.Args, b.Args)
	}
	if b.ToExchange {
		return b.Dest == r.change.Exchange
	}
	return r.deletes(b.Dest)
}
