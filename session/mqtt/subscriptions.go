package mqtt

import (
	"slices"
	"strings"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/mqtt"
)

// Estimates of a subscription's memory in bytes. They include its binding.
const (
	subscriptionBytes = 800
	filterLevelBytes  = 200
	sharedQueueBytes  = 2400 // with the consumer
)

// subscription is immutable while it is in a session, except for retainedDue.
type subscription struct {
	filter      string // as the client sent it
	pattern     string // the filter in the form that matches topics
	sharedQueue string // empty unless it is shared
	options     wire.SubscribeOptions
	id          uint32
	record      broker.RecordID

	since       uint64 // retained messages of a later version arrive through the binding
	retainedDue int    // SUBSCRIBE requests whose retained messages have not all been sent
}

func (sub *subscription) bindingKey(m mapping) string {
	plain, _, _ := parseFilter(sub.filter)
	return m.key(plain)
}

// memory counts the client ID because the subscription's record repeats it.
func (sub *subscription) memory(clientID string) int64 {
	n := subscriptionBytes + len(clientID) + 3*len(sub.filter) + filterLevelBytes*(1+strings.Count(sub.pattern, "/"))
	if sub.sharedQueue != "" {
		n += sharedQueueBytes
	}
	return int64(n)
}

// subscriptionSet finds a session's subscriptions by filter and by topic. The zero value is empty.
type subscriptionSet struct {
	byFilter map[string]*subscription
	nodes    map[filterEdge]*filterNode // a tree of patterns for each queue
	noLocal  int                        // subscriptions with that option
}

// filterEdge leads to a node. A root has no parent, and its level is subscription.sharedQueue.
type filterEdge struct {
	parent *filterNode
	level  string
}

type filterNode struct {
	edge          filterEdge
	children      int
	subscriptions []*subscription // several if the mapping gives their filters one pattern
}

// node finds or creates the node of a subscription.
func (t *subscriptionSet) node(sub *subscription) *filterNode {
	n := t.child(nil, sub.sharedQueue)
	for level := range strings.SplitSeq(sub.pattern, "/") {
		n = t.child(n, level)
	}
	return n
}

func (t *subscriptionSet) child(parent *filterNode, level string) *filterNode {
	n := t.nodes[filterEdge{parent, level}]
	if n == nil {
		n = &filterNode{edge: filterEdge{parent, strings.Clone(level)}} // it can outlive the filter
		t.nodes[n.edge] = n
		if parent != nil {
			parent.children++
		}
	}
	return n
}

// add requires that the set has no subscription with the same filter.
func (t *subscriptionSet) add(sub *subscription) {
	if t.byFilter == nil {
		t.byFilter = map[string]*subscription{}
		t.nodes = map[filterEdge]*filterNode{}
	}
	t.byFilter[sub.filter] = sub
	n := t.node(sub)
	n.subscriptions = append(n.subscriptions, sub)
	if sub.options.NoLocal() {
		t.noLocal++
	}
}

func (t *subscriptionSet) remove(sub *subscription) {
	delete(t.byFilter, sub.filter)
	n := t.node(sub)
	n.subscriptions = slices.DeleteFunc(n.subscriptions, func(other *subscription) bool { return other == sub })
	for ; n != nil && n.children == 0 && len(n.subscriptions) == 0; n = n.edge.parent {
		delete(t.nodes, n.edge)
		if n.edge.parent != nil {
			n.edge.parent.children--
		}
	}
	if sub.options.NoLocal() {
		t.noLocal--
	}
	if len(t.byFilter) == 0 { // maps do not shrink
		*t = subscriptionSet{}
	}
}

// usesOwnQueue reports whether a subscription is not shared.
func (t *subscriptionSet) usesOwnQueue() bool { return t.nodes[filterEdge{}] != nil }

// sharesBinding reports whether another subscription of the set needs the binding of sub.
func (t *subscriptionSet) sharesBinding(sub *subscription) bool {
	return len(t.node(sub).subscriptions) > 1
}

// match visits the subscriptions of one queue that match a topic. Unlike the exchange, it keeps a
// leading wildcard from matching topics that start with "$".
func (t *subscriptionSet) match(sharedQueue, topic string, visit func(*subscription)) {
	t.matchBelow(t.nodes[filterEdge{nil, sharedQueue}], topic, true, topic[0] != '$', visit)
}

// matchBelow matches the rest of a topic, which has another level if more is set.
func (t *subscriptionSet) matchBelow(n *filterNode, topic string, more, wildcards bool, visit func(*subscription)) {
	if n == nil {
		return
	}
	if !more {
		for _, sub := range n.subscriptions {
			visit(sub)
		}
	}
	if n.children == 0 {
		return
	}
	if wildcards {
		t.matchBelow(t.nodes[filterEdge{n, "#"}], "", false, true, visit)
	}
	if more {
		level, rest, more := strings.Cut(topic, "/")
		t.matchBelow(t.nodes[filterEdge{n, level}], rest, more, true, visit)
		if wildcards {
			t.matchBelow(t.nodes[filterEdge{n, "+"}], rest, more, true, visit)
		}
	}
}
