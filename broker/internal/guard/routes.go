package guard

import (
	"iter"
	"strings"

	"github.com/firemq/firemq/broker/internal/base"
	"github.com/firemq/firemq/broker/internal/observe"
	"github.com/firemq/firemq/internal/acl"
)

// Route is a binding, an alternate exchange or a dead-letter exchange. It may accept more keys than
// routing does, but never fewer.
type Route struct {
	To     Object
	Prefix string  // of the keys that it accepts
	Exact  bool    // it accepts only Prefix itself
	NewKey *string // replaces all keys of a message, unless it is nil
	ByName bool    // unlike a binding, it leads to any later object with that name
}

// position is a message on its way.
type position struct {
	Object
	key    string
	hasKey bool // false if it can have any key
	byName bool
	// With ownKeys, it has the keys that the walk was given in place of key. Each route can accept
	// another of them, so they cannot be followed one by one.
	ownKeys bool
}

// everyQueue stands for the destinations of the default exchange, if the key is unknown.
var everyQueue = Exchange("")

func (r Route) leadsToEveryQueue() bool { return r.To == everyQueue && r.NewKey == nil }

func (p position) follow(r Route) (next position, accepted bool) {
	if p.hasKey && (!strings.HasPrefix(p.key, r.Prefix) || r.Exact && p.key != r.Prefix) {
		return p, false
	}
	if r.NewKey != nil {
		p = position{key: *r.NewKey, hasKey: true}
	}
	p.Object = r.To
	p.byName = r.ByName
	if p.Object == everyQueue && p.hasKey {
		p.Object = Queue(p.key)
	}
	return p, true
}

// successors yields the positions behind a route. keys are those of position.ownKeys.
func (p position) successors(r Route, keys []string) iter.Seq[position] {
	if !p.ownKeys {
		keys = []string{p.key}
	}
	return func(yield func(position) bool) {
		for _, p.key = range keys {
			next, accepted := p.follow(r)
			if next.ownKeys {
				next.key = ""
			}
			// Only the default exchange has another successor for each key.
			if accepted && (!yield(next) || !r.leadsToEveryQueue()) {
				return
			}
		}
	}
}

// walk visits each position that a message can reach. It follows the routes of those for which visit
// returns true.
func (g *Guard) walk(start position, keys []string, visit func(position) bool) {
	seen := map[position]bool{start: true}
	keysNamedQueues := false // that gives the same positions from every object
	for pending := []position{start}; len(pending) > 0; pending = pending[1:] {
		if !visit(pending[0]) {
			continue
		}
		for _, r := range g.topology.Routes(pending[0].Object) {
			if pending[0].ownKeys && r.leadsToEveryQueue() && r.Prefix == "" && !r.Exact {
				if keysNamedQueues {
					continue
				}
				keysNamedQueues = true
			}
			for next := range pending[0].successors(r, keys) {
				if !seen[next] {
					seen[next] = true
					pending = append(pending, next)
				}
			}
		}
	}
}

// reach returns a topic that denies Write and that the message can reach.
func (g *Guard) reach(start position, keys ...string) (found denial) {
	var withAnyKey []Object
	g.walk(start, keys, func(p position) bool {
		if !found.applies() {
			found = g.denialAt(p)
		}
		if !p.hasKey {
			withAnyKey = append(withAnyKey, p.Object)
		}
		return !found.applies() && !g.harmless[p.Object]
	})
	if found.applies() {
		return found
	}
	if g.harmless == nil || len(g.harmless) >= maxCached {
		g.harmless = map[Object]bool{}
	}
	for _, o := range withAnyKey {
		g.harmless[o] = true
	}
	return found
}

// denialAt includes later topics and partitions, because the message can wait until they are created.
func (g *Guard) denialAt(p position) denial {
	if p.Object == everyQueue {
		return denial{acl.Write, acl.Wildcard, " through the default exchange; set a dead-letter routing key"}
	}
	if later, lasting := g.topology.Successors(p.Object); p.byName && !lasting {
		d := g.denialOf(acl.Write, later...)
		d.advice = " when it takes the name of a missing or temporary target; declare the target as durable first"
		return d
	}
	topics, _ := g.topology.Topics(p.Object)
	return g.denialOf(acl.Write, topics...)
}

// checkFreedName keeps the user from redirecting waiting messages to a later topic or partition, by
// deleting the object that has its name.
func (g *Guard) checkFreedName(o Object) *base.Error {
	later, lasting := g.topology.Successors(o)
	d := g.denialOf(acl.Write, later...)
	if !d.applies() || !lasting || g.Check(acl.Write, o) != nil || !g.topology.IsNamed(o) {
		return nil
	}
	return g.refusal(o, d, ", which could take its name; first delete the queues and exchanges that name it")
}

// Harmless reports whether the user may put any message into an object. A repeated call with that
// result allocates nothing.
func (g *Guard) Harmless(o Object) bool {
	return !g.Restricts(acl.Write) || g.harmless[o] || !g.reach(position{Object: o}).applies()
}

// CheckMessage checks one message for an object. keys include those of CC and BCC.
func (g *Guard) CheckMessage(o Object, keys [][]byte) *base.Error {
	if e := g.Check(acl.Write, o); e != nil || !g.Restricts(acl.Write) {
		return e
	}
	texts := make([]string, len(keys))
	for i, key := range keys {
		texts[i] = string(key)
	}
	return g.refusal(o, g.reach(position{Object: o, hasKey: true, ownKeys: true}, texts...), reachable)
}

// reachable is the relation of an object to the result of reach.
const reachable = ", which its messages can reach"

// CheckRoutes checks the routes that the user adds to an object.
func (g *Guard) CheckRoutes(from Object, routes ...Route) (e *base.Error) {
	for i := 0; i < len(routes) && e == nil && g.Restricts(acl.Write); i++ {
		start, _ := position{}.follow(routes[i])
		e = g.refusal(from, g.reach(start), reachable)
	}
	return e
}

// checkCopies refuses the objects behind the exchange of a topic that denies Read, and those behind
// the firehose.
func (g *Guard) checkCopies(o Object) *base.Error {
	if g.copies == nil {
		g.copies = map[Object]string{}
		for _, topic := range g.topology.CopiedTopics() {
			if g.denialOf(acl.Read, topic).applies() {
				g.markCopies(topic, topic)
			}
		}
		g.markCopies(observe.TraceExchange, acl.Wildcard)
	}
	topic, receives := g.copies[o]
	if !receives {
		topic, receives = g.copies[everyQueue]
	}
	if !receives {
		return nil
	}
	return g.refusal(o, denial{operation: acl.Read, topic: topic}, ", whose messages it can receive")
}

func (g *Guard) markCopies(exchange, topic string) {
	g.walk(position{Object: Exchange(exchange)}, nil, func(p position) bool {
		g.copies[p.Object] = topic
		return true
	})
}
