package deleted

import (
	"fmt"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/internal/topics"
	"github.com/firemq/firemq/route"
)

// VHost is the present state of the vhost to which a queue, stream or topic returns.
type VHost interface {
	// Exists reports whether a queue or a stream has the name.
	Exists(queue string) bool
	// Exchange returns nil if no exchange has the name.
	Exchange(name string) *catalog.Exchange
	// Accepts reports whether the type of an existing exchange admits a binding's key and arguments.
	Accepts(*route.Binding) bool
	// Topic returns nil if no topic has the name.
	Topic(name string) *topics.Def
}

// Plan is the part of an object's definitions that a restore declares.
type Plan struct {
	catalog.Declarations
	Taken   string // describes the object that has one of its names; the plan is then empty
	Skipped []route.Binding
}

// Plan prepares the return of a queue, stream or topic under a name.
func (o *Object) Plan(v VHost, name string) Plan {
	d := o.Defs
	if name != o.Name {
		d = o.renamed(name)
	}
	p := Plan{Declarations: catalog.Declarations{VHost: d.VHost, Queues: d.Queues}}
	queues := map[string]bool{}
	for _, q := range d.Queues {
		queues[q.Name] = true
		if v.Exists(q.Name) {
			return Plan{Taken: fmt.Sprintf("a queue or stream named '%s'", q.Name)}
		}
	}
	// A list that has outlived the streams still has their places. A later topic must not gain them.
	outlived, replaced := map[string]bool{}, map[string]bool{}
	for _, topic := range d.Topics {
		switch present := v.Topic(topic.Name); {
		case present == nil:
			p.Topics = append(p.Topics, topic)
		case present.ID == topic.ID:
			outlived[topic.Name] = true
		default:
			replaced[topic.Name] = true
		}
	}
	needsTopicName := o.Kind == inventory.Topic || o.Kind == inventory.Stream && len(d.Topics) == 0
	if replaced[name] || needsTopicName && v.Topic(name) != nil && !outlived[name] {
		return Plan{Taken: fmt.Sprintf("a topic named '%s'", name)}
	}
	exchanges := map[string]bool{}
	for _, x := range d.Exchanges {
		switch present := v.Exchange(x.Name); {
		case present == nil:
			p.Exchanges = append(p.Exchanges, x)
			exchanges[x.Name] = true
		case present.Type != x.Type:
			return Plan{Taken: fmt.Sprintf("an exchange named '%s' of another type", x.Name)}
		}
	}
	for _, b := range d.Bindings {
		hasSource := exchanges[b.Source] || v.Exchange(b.Source) != nil && !replaced[b.Source] && v.Accepts(&b)
		hasDest := queues[b.Dest] || v.Exists(b.Dest)
		if b.ToExchange {
			hasDest = exchanges[b.Dest] || v.Exchange(b.Dest) != nil
		}
		if hasSource && hasDest {
			p.Bindings = append(p.Bindings, b)
		} else {
			p.Skipped = append(p.Skipped, b)
		}
	}
	return p
}

// Equal reports whether two plans for the same object and name declare the same.
func (p *Plan) Equal(other *Plan) bool {
	sameTopic := func(a, b topics.Def) bool { return a.Name == b.Name }
	sameEnds := func(a, b route.Binding) bool {
		return a.Source == b.Source && a.Dest == b.Dest && a.ToExchange == b.ToExchange && a.Key == b.Key
	}
	return p.Taken == other.Taken && len(p.Exchanges) == len(other.Exchanges) &&
		slices.EqualFunc(p.Topics, other.Topics, sameTopic) && slices.EqualFunc(p.Bindings, other.Bindings, sameEnds)
}

// renamed returns a stream or topic with only the bindings between its own parts. With the others it
// would receive the traffic of the object that has its name now.
func (o *Object) renamed(name string) *catalog.Declarations {
	rename := func(stream string) string {
		if suffix, found := strings.CutPrefix(stream, o.Name); found {
			return name + suffix
		}
		return name + "~~" + stream
	}
	d := &catalog.Declarations{VHost: o.VHost}
	own := map[string]bool{}
	for _, q := range o.Defs.Queues {
		own[q.Name] = true
		q.Name = rename(q.Name)
		d.Queues = append(d.Queues, q)
	}
	for _, topic := range o.Defs.Topics {
		if topic.Name != o.Name || o.Kind != inventory.Topic {
			continue
		}
		topic.Name = name
		topic.Partitions = slices.Clone(topic.Partitions)
		for i, p := range topic.Partitions {
			topic.Partitions[i].Stream = rename(p.Stream)
		}
		d.Topics = append(d.Topics, topic)
	}
	for _, x := range o.Defs.Exchanges { // at most one
		x.Name = name
		d.Exchanges = append(d.Exchanges, x)
		for _, b := range o.Defs.Bindings {
			if b.Source == o.Name && !b.ToExchange && own[b.Dest] {
				b.Source = name
				b.Dest = rename(b.Dest)
				d.Bindings = append(d.Bindings, b)
			}
		}
	}
	return d
}

// Origins returns the topics that a deleted stream was part of. Their ACLs still cover its messages.
func (o *Object) Origins(queue string) (topicNames []string) {
	for _, topic := range o.Defs.Topics {
		if slices.ContainsFunc(topic.Partitions, func(p topics.Partition) bool { return p.Stream == queue }) {
			topicNames = append(topicNames, topic.Name)
		}
	}
	return topicNames
}
