package broker

import (
	"iter"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker/internal/browse"
	"github.com/firemq/firemq/broker/internal/inventory"
)

// Types of inventories and previews.
type (
	Inventory        = inventory.Inventory
	Object           = inventory.Object
	Contents         = inventory.Contents
	Effect           = inventory.Effect
	MessageSelection = browse.Selection
)

// ParseSelection is the inverse of MessageSelection.String.
func ParseSelection(s string) (MessageSelection, error) { return browse.ParseSelection(s) }

// contents is the source of every inventory. q.mu must be held.
func (q *Queue) contents() Contents {
	c := Contents{Object: q.object(), Messages: q.sm.Inventory()}
	c.Messages[inventory.DeadLetters] += q.retrying
	c.Messages[inventory.InTransit] = q.limbo - q.retrying
	switch c.Kind {
	case inventory.Stream:
		c.Messages[inventory.Stored] = q.ready()
	case inventory.Exchange:
		c.Messages = Inventory{inventory.Held: c.Messages.Total()}
	}
	return c
}

// object names the exchange instead of its holder.
func (q *Queue) object() Object {
	switch q.role {
	case roleStream:
		return Object{Kind: inventory.Stream, VHost: q.vhost, Name: q.name}
	case roleHolder:
		return Object{Kind: inventory.Exchange, VHost: q.vhost, Name: q.heldExchange()}
	}
	return Object{Kind: inventory.Queue, VHost: q.vhost, Name: q.name}
}

// Contents returns the inventory of a queue or a stream.
func (q *Queue) Contents() Contents {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.contents()
}

// ExchangeContents returns the inventory of an exchange.
func (b *Broker) ExchangeContents(vhost, name string) Contents {
	if q := b.hiddenQueue(b.findVHost(vhost), holderPrefix+name); q != nil {
		return q.Contents()
	}
	return Contents{Object: Object{Kind: inventory.Exchange, VHost: vhost, Name: name}}
}

// RetainedContents returns the inventory of n retained MQTT messages that match a topic filter.
func RetainedContents(vhost, filter string, n int) Contents {
	object := Object{Kind: inventory.MQTTTopics, VHost: vhost, Name: filter}
	return Contents{Object: object, Messages: Inventory{inventory.MQTTRetained: n}}
}

// VHostContents yields the inventory of each queue and stream, and of each other object that has
// messages. That includes deleted exchanges. The objects are locked one after the other.
func (b *Broker) VHostContents(vhost string) iter.Seq[Contents] {
	return func(yield func(Contents) bool) {
		var p pacer
		for _, q := range append(b.holders(vhost), b.queuesOf(vhost)...) {
			c := q.Contents()
			listed := q.role != roleHolder || c.Messages.Total() > 0
			if listed && !yield(c) {
				return
			}
			p.count()
		}
		if n := b.hubs.retainedMessages(vhost); n > 0 {
			yield(RetainedContents(vhost, "#", n))
		}
	}
}

// holders lists the holders of a vhost by name.
func (b *Broker) holders(vhost string) (list []*Queue) {
	b.topo.RLock()
	if v := b.topo.vhosts[vhost]; v != nil {
		for _, q := range v.hidden {
			if q.role == roleHolder {
				list = append(list, q)
			}
		}
	}
	b.topo.RUnlock()
	slices.SortFunc(list, func(a, b *Queue) int { return strings.Compare(a.name, b.name) })
	return list
}
