package guard

import (
	"maps"
	"slices"

	"github.com/firemq/firemq/broker/internal/observe"
	"github.com/firemq/firemq/internal/acl"
)

// These bounds keep the memory and the work of a Reach linear in the number of routes.
const (
	// maxKeyed is the number of arrivals at an object from which a further one counts for every key.
	maxKeyed = 64
	// MaxTopics is the number from which a further one counts for every topic.
	MaxTopics = 128
)

// Reach knows which topics can send copies to each object of a vhost, whoever the user is. It follows
// the same routes as a Guard. It may report more topics than a Guard, but never fewer.
//
// An added route costs only the part of the walk that is new. A removed route keeps its effect until
// Rebuild. The topic acl.Wildcard stands for all topics. The owner's lock guards a Reach.
type Reach struct {
	routes   func(Object) []Route // without those from a topic to its own partitions
	topics   map[string]bool      // those with an exchange; most have no routes, and thus no arrivals
	arrivals map[Object][]arrival
	grown    map[Object]bool
	steps    int // since the last Rebuild began
}

// arrival is a message of a topic on its way.
type arrival struct {
	position
	topic string
}

// NewReach returns a Reach without topics.
func NewReach(routes func(Object) []Route) *Reach { return &Reach{routes: routes} }

// AddTopic adds a topic that has an exchange.
func (r *Reach) AddTopic(name string) {
	if r.topics[name] {
		return
	}
	if r.topics == nil {
		r.topics = map[string]bool{}
	}
	r.topics[name] = true
	r.startIfRouted(name)
}

// RemoveTopic reverses AddTopic.
func (r *Reach) RemoveTopic(name string) { delete(r.topics, name) }

// AddRoute follows a new route of an object.
func (r *Reach) AddRoute(from Object, route Route) {
	var next []arrival
	for _, a := range r.arrivals[from] {
		next = a.appendNext(next, route)
	}
	r.walk(next)
	if from.IsExchange {
		r.start(from.Name)
	}
}

// AddObject follows the routes with which an object was declared.
func (r *Reach) AddObject(o Object) {
	if len(r.arrivals[o]) == 0 && !(o.IsExchange && r.topics[o.Name]) {
		return
	}
	for _, route := range r.routes(o) {
		r.AddRoute(o, route)
	}
}

// Rebuild forgets the removed routes. Only a change of policies can give a route to a topic without
// a call of AddRoute, and it needs allTopics.
func (r *Reach) Rebuild(allTopics bool) {
	sources := []string{observe.TraceExchange}
	for o := range r.arrivals {
		if o.IsExchange && r.topics[o.Name] {
			sources = append(sources, o.Name)
		}
	}
	if allTopics {
		sources = slices.AppendSeq(sources, maps.Keys(r.topics))
	}
	slices.Sort(sources) // the order decides at the bounds
	r.arrivals = nil
	r.steps = 0
	for _, name := range slices.Compact(sources) {
		r.startIfRouted(name)
	}
}

// Steps estimates the cost of a Rebuild.
func (r *Reach) Steps() int { return r.steps }

func (r *Reach) startIfRouted(exchange string) {
	if len(r.routes(Exchange(exchange))) > 0 {
		r.start(exchange)
	}
}

// start does nothing unless the exchange is that of a topic or of the firehose.
func (r *Reach) start(exchange string) {
	source := position{Object: Exchange(exchange)}
	if exchange == observe.TraceExchange {
		r.walk([]arrival{{source, acl.Wildcard}})
	} else if r.topics[exchange] {
		r.walk([]arrival{{source, exchange}})
	}
}

func (a arrival) appendNext(list []arrival, route Route) []arrival {
	next, accepted := a.follow(route)
	if !accepted {
		return list
	}
	return append(list, arrival{next, a.topic})
}

func (r *Reach) walk(pending []arrival) {
	for ; len(pending) > 0; pending = pending[1:] {
		r.steps++
		a, isNew := r.add(pending[0])
		if !isNew {
			continue
		}
		for _, route := range r.routes(a.Object) {
			r.steps++
			pending = a.appendNext(pending, route)
		}
	}
}

// add returns the arrival as it is stored, unless an earlier one includes it.
func (r *Reach) add(a arrival) (_ arrival, isNew bool) {
	known := r.arrivals[a.Object]
	includes := func(k arrival) bool {
		return (k.topic == a.topic || k.topic == acl.Wildcard) && (!k.hasKey || a.hasKey && k.key == a.key)
	}
	if slices.ContainsFunc(known, includes) {
		return a, false
	}
	if len(known) >= maxKeyed {
		a.position = position{Object: a.Object}
	}
	if len(known) >= MaxTopics {
		a.topic = acl.Wildcard
	}
	if r.arrivals == nil {
		r.arrivals = map[Object][]arrival{}
	}
	if r.grown == nil {
		r.grown = map[Object]bool{}
	}
	r.arrivals[a.Object] = append(known, a)
	r.grown[a.Object] = true
	return a, true
}

// Reaches reports whether Topics has a result.
func (r *Reach) Reaches(o Object) bool { return len(r.arrivals[o])+len(r.arrivals[everyQueue]) > 0 }

// Topics returns the topics that can reach an object in order, and at most MaxTopics.
func (r *Reach) Topics(o Object) (topics []string) {
	for _, a := range slices.Concat(r.arrivals[o], r.arrivals[everyQueue]) {
		topics = append(topics, a.topic)
	}
	slices.Sort(topics)
	topics = slices.Compact(topics)
	if len(topics) > MaxTopics {
		return []string{acl.Wildcard}
	}
	return topics
}

// TakeGrown returns the objects whose topics may have grown since its last call. With all, that
// holds for every object.
func (r *Reach) TakeGrown() (objects map[Object]bool, all bool) {
	objects = r.grown
	r.grown = nil
	return objects, objects[everyQueue]
}
