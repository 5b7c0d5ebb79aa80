package broker

import (
	"slices"
	"strings"

	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/broker/internal/guard"
	"github.com/firemq/firemq/broker/internal/headers"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/internal/acl"
	"github.com/firemq/firemq/route"
)

// This file connects package guard to the topology and the message path.

// guardedTopology implements guard.Topology.
type guardedTopology ACLs

func (t *guardedTopology) Topics(o guard.Object) (topics []string, exists bool) {
	t.b.topo.RLock()
	defer t.b.topo.RUnlock()
	if !o.IsExchange {
		q := t.v.queues[o.Name]
		if q != nil && !q.IsStream() {
			return nil, true
		}
		return t.v.topics.Owners(o.Name), q != nil
	}
	x := t.v.exchanges[o.Name]
	if x == nil {
		return []string{o.Name}, false
	}
	_, marked := x.Args.Get(superStreamMarker)          // a new topic adopts such an exchange
	outlived := x.holds && (x.AutoDelete || !x.Durable) // a new topic could receive its held messages
	if list := t.v.topics.List(o.Name); marked || outlived || list != nil && list.SuperStream {
		topics = []string{o.Name}
	}
	return topics, true
}

func (t *guardedTopology) Successors(o guard.Object) (topics []string, lasting bool) {
	t.b.topo.RLock()
	defer t.b.topo.RUnlock()
	if o.IsExchange {
		x := t.v.exchanges[o.Name]
		return []string{o.Name}, x != nil && x.Durable && !x.AutoDelete
	}
	q := t.v.queues[o.Name]
	return t.v.topics.Successors(o.Name), q != nil && q.durable && !q.autoDelete && q.settings.Load().Config.Expires == queue.None
}

func (t *guardedTopology) IsNamed(o guard.Object) bool {
	for _, q := range t.v.listedQueues.Snapshot().Scan {
		switch s := q.settings.Load(); {
		case s.DeadLetterExchange == nil:
		case o.IsExchange && *s.DeadLetterExchange == o.Name,
			!o.IsExchange && *s.DeadLetterExchange == "" && (s.DeadLetterKey == nil || *s.DeadLetterKey == o.Name):
			return true
		}
	}
	if !o.IsExchange {
		return false
	}
	t.b.topo.RLock()
	defer t.b.topo.RUnlock()
	for _, x := range t.v.exchanges {
		if policy.Alternate(x.alternate, x.governing.Definition) == o.Name {
			return true
		}
	}
	return t.v.hidden[holderPrefix+o.Name] != nil // held messages are routed by their exchange's name
}

func (t *guardedTopology) Routes(o guard.Object) []guard.Route {
	t.b.topo.RLock()
	defer t.b.topo.RUnlock()
	return t.routes(o)
}

func (t *guardedTopology) routes(o guard.Object) (routes []guard.Route) {
	if q := t.v.queues[o.Name]; q != nil && !o.IsExchange {
		return deadLetterRoutes(&q.settings.Load().Settings)
	}
	x := t.v.exchanges[o.Name]
	if x == nil || !o.IsExchange {
		return nil
	}
	t.b.routes.BindingsFrom(t.v.name, o.Name, func(b route.Binding) bool {
		routes = append(routes, bindingRoute(x.kind, &b))
		return true
	})
	// This route accepts every key, because the user may be able to remove the matching bindings.
	return append(routes, alternateRoutes(x.alternate, x.governing)...)
}

func bindingRoute(kind route.Kind, b *route.Binding) guard.Route {
	r := guard.Route{To: guard.Object{Name: b.Dest, IsExchange: b.ToExchange}}
	switch wildcard := strings.IndexAny(b.Key, "*#"); {
	case kind == route.Direct, kind == route.Topic && wildcard < 0:
		r.Prefix = b.Key
		r.Exact = true
	case kind == route.Topic:
		r.Prefix = strings.TrimSuffix(b.Key[:wildcard], ".") // "a.#" also matches "a"
	}
	return r
}

func deadLetterRoutes(s *policy.Settings) []guard.Route {
	if s.DeadLetterExchange == nil || s.Type == policy.Stream {
		return nil
	}
	return []guard.Route{{To: guard.Exchange(*s.DeadLetterExchange), NewKey: s.DeadLetterKey, ByName: true}}
}

func alternateRoutes(own string, g Governing) []guard.Route {
	alternate := policy.Alternate(own, g.Definition)
	if alternate == "" {
		return nil
	}
	return []guard.Route{{To: guard.Exchange(alternate), ByName: true}}
}

// CopiedTopics keeps its result for all guards. Otherwise each connection would visit every partition
// after each declaration of a queue.
func (t *guardedTopology) CopiedTopics() (names []string) {
	t.b.topo.RLock()
	defer t.b.topo.RUnlock()
	if known := t.copied.Load(); known != nil {
		return *known
	}
	for _, topic := range t.v.topics.SuperStreams() {
		leaves := func(r guard.Route) bool { return !t.v.isPartitionOf(topic, r.To) }
		if slices.ContainsFunc(t.routes(guard.Exchange(topic)), leaves) {
			names = append(names, topic)
		}
	}
	t.copied.Store(new(names))
	return names
}

// isPartitionOf requires the topology lock.
func (v *VHost) isPartitionOf(topic string, o guard.Object) bool {
	return !o.IsExchange && v.stream(o.Name) != nil && slices.Contains(v.topics.Owners(o.Name), topic)
}

// exchangeChanged must follow a change that can add to CopiedTopics, or that reuses the name of one. The
// topology lock is held.
func (a *ACLs) exchangeChanged(name string) {
	if known := a.copied.Load(); known != nil && (a.v.topics.List(name) != nil || slices.Contains(*known, name)) {
		a.copied.Store(nil)
	}
}

func (t *guardedTopology) Partitions(topic string) (streams []string) {
	t.b.topo.RLock()
	defer t.b.topo.RUnlock()
	if list := t.v.topics.List(topic); list != nil && list.SuperStream {
		for _, p := range list.Partitions {
			streams = append(streams, p.Stream)
		}
	}
	return streams
}

// guardMessage refuses a message that can reach a denied topic through one of its queues. harmless
// reports that the same holds for no other message to these queues. No lock is held.
func (c *Conn) guardMessage(m *message.Message, queues []*Queue) (harmless bool, e *Error) {
	g := c.rights.Guard()
	if !g.Restricts(acl.Write) {
		return true, nil
	}
	var keys [][]byte
	for _, q := range queues {
		o := guard.Queue(q.name)
		if q.role == roleHolder {
			o = guard.Exchange(q.heldExchange())
		}
		if q.role == roleReply || g.Harmless(o) {
			continue
		}
		if keys == nil {
			p, _ := c.b.properties(m) // without properties, the message cannot leave as a dead letter either
			keys = slices.Concat([][]byte{m.Key()}, headers.CCKeys(p.Headers), headers.BCCKeys(m))
		}
		c.pace.Charge(len(keys))
		if e := g.CheckMessage(o, keys); e != nil {
			return false, e
		}
	}
	return keys == nil, nil
}

// guardAddedKeys refuses further routing keys for a delivered message, unless no key can lead from
// its queue to a denied topic. No lock is held.
func (c *Conn) guardAddedKeys(q *Queue) *Error {
	o := guard.Queue(q.name)
	return c.rights.Guard().CheckRoutes(o, guard.Route{To: o})
}

// addsKeys reports whether a changed message has a routing key that the original lacks. It reads both
// messages, because removing an annotation can uncover a CC header.
func (b *Broker) addsKeys(original, changed *message.Message) bool {
	before, _ := b.properties(original) // validated when it was published
	after, _ := b.properties(changed)
	known := map[string]bool{}
	for _, key := range headers.CCKeys(before.Headers) {
		known[string(key)] = true
	}
	return slices.ContainsFunc(headers.CCKeys(after.Headers), func(key []byte) bool { return !known[string(key)] })
}

// guardNewQueue checks a queue that is not in the topology yet, with the policies that it will have.
func (c *Conn) guardNewQueue(q *Queue) *Error {
	g := c.rights.Guard()
	if !g.Restricts(acl.All) {
		return nil
	}
	c.b.topo.RLock()
	s := c.vhost.settingsOf(q)
	c.b.topo.RUnlock()
	if s.Type == policy.Stream {
		return g.CheckCreation(q.name)
	}
	return g.CheckRoutes(guard.Queue(q.name), deadLetterRoutes(&s.Settings)...)
}

// guardNewExchange is guardNewQueue for an exchange.
func (c *Conn) guardNewExchange(name, alternate string) *Error {
	g := c.rights.Guard()
	if !g.Restricts(acl.Write) {
		return nil
	}
	c.b.topo.RLock()
	governing := c.vhost.governing(c.b, policy.Exchanges, name)
	c.b.topo.RUnlock()
	return g.CheckRoutes(guard.Exchange(name), alternateRoutes(alternate, governing)...)
}

// guardBinding lets clients repeat the bindings that exist. It ignores the key, because a message can
// have several.
func (c *Conn) guardBinding(b *route.Binding) *Error {
	g := c.rights.Guard()
	if !g.Restricts(acl.Write) || c.b.routes.Has(*b) {
		return nil
	}
	return g.CheckRoutes(guard.Exchange(b.Source), bindingRoute(route.Fanout, b))
}

// cancelDenied is Recheck for a Deny alone, so it never waits for a backend.
func (c *Conn) cancelDenied() {
	c.cancelConsumers(func(op auth.Operation) bool { return c.rights.Denial(op) == nil }, func() {})
}
