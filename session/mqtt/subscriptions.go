package mqtt

import (
	"cmp"
	"iter"
	"slices"
	"strings"

	"github.com/tidwall/btree"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/mqtt"
)

// Estimates of a subscription's memory in bytes. They include its binding.
const (
	subscriptionBytes = 800
	filterLevelBytes  = 200
	sharedQueueBytes  = 2400 // with the consumer
)

// subscription is immutable while it is in a session, except for retainedDue, and for record
// and retainedStored when its retained messages have been sent. The reader owns those.
type subscription struct {
	filter      string // as the client sent it
	pattern     string // the filter in the form that matches topics
	sharedQueue string // empty unless it is shared
	options     wire.SubscribeOptions
	id          uint32
	record      broker.RecordID

	since       uint64           // retained messages of a later version arrive through the binding
	retainedDue *retainedRequest // nil if all retained messages have been sent
	// retainedStored is set if the record makes a restart send the retained messages again.
	retainedStored bool
	// denied is set at CONNECT, with the outbox locked, if the user lacks a permission for it.
	denied bool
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
	byFilter btree.Map[string, *subscription]
	queues   *filterNode // has a child for each subscription.sharedQueue, with its tree of patterns
	noLocal  int         // subscriptions with that option
	shared   int         // subscriptions with a shared queue
}

// get returns nil if the set has no subscription with the filter.
func (t *subscriptionSet) get(filter string) *subscription {
	sub, _ := t.byFilter.Get(filter)
	return sub
}

// sharedQueues yields the queue of each shared subscription.
func (t *subscriptionSet) sharedQueues() iter.Seq[string] {
	return func(yield func(string) bool) {
		left := t.shared
		t.byFilter.Ascend(sharePrefix, func(_ string, sub *subscription) bool {
			left--
			return left >= 0 && yield(sub.sharedQueue)
		})
	}
}

// filterNode is one level of a pattern. Most nodes have one child, which needs no map.
type filterNode struct {
	parent        *filterNode
	level         string
	plus, hash    *filterNode
	first         *filterNode
	others        map[string]*filterNode
	subscriptions []*subscription // several if the mapping gives their filters one pattern
}

func (n *filterNode) child(level string) *filterNode {
	switch {
	case n == nil:
		return nil
	case level == "+":
		return n.plus
	case level == "#":
		return n.hash
	case n.first != nil && n.first.level == level:
		return n.first
	}
	return n.others[level]
}

// grow finds or creates a child.
func (n *filterNode) grow(level string) *filterNode {
	c := n.child(level)
	if c != nil {
		return c
	}
	c = &filterNode{parent: n, level: strings.Clone(level)} // it can outlive the filter
	switch {
	case level == "+":
		n.plus = c
	case level == "#":
		n.hash = c
	case n.first == nil:
		n.first = c
	case n.others == nil:
		n.others = map[string]*filterNode{c.level: c}
	default:
		n.others[c.level] = c
	}
	return c
}

// prune removes n and its ancestors while they are unused.
func (n *filterNode) prune() {
	for ; n.parent != nil && len(n.subscriptions)+len(n.others) == 0 && cmp.Or(n.plus, n.hash, n.first) == nil; n = n.parent {
		switch p := n.parent; n {
		case p.plus:
			p.plus = nil
		case p.hash:
			p.hash = nil
		case p.first:
			p.first = nil
		default:
			delete(p.others, n.level)
		}
	}
}

// node finds or creates the node of a subscription.
func (t *subscriptionSet) node(sub *subscription) *filterNode {
	n := t.queues.grow(sub.sharedQueue)
	for level := range strings.SplitSeq(sub.pattern, "/") {
		n = n.grow(level)
	}
	return n
}

// add requires that the set has no subscription with the same filter.
func (t *subscriptionSet) add(sub *subscription) {
	if t.queues == nil {
		t.queues = new(filterNode)
	}
	t.byFilter.Set(sub.filter, sub)
	n := t.node(sub)
	n.subscriptions = append(n.subscriptions, sub)
	if sub.options.NoLocal() {
		t.noLocal++
	}
	if sub.sharedQueue != "" {
		t.shared++
	}
}

func (t *subscriptionSet) remove(sub *subscription) {
	t.byFilter.Delete(sub.filter)
	n := t.node(sub)
	n.subscriptions = slices.DeleteFunc(n.subscriptions, func(other *subscription) bool { return other == sub })
	n.prune()
	if sub.options.NoLocal() {
		t.noLocal--
	}
	if sub.sharedQueue != "" {
		t.shared--
	}
	if t.byFilter.Len() == 0 { // maps do not shrink
		*t = subscriptionSet{}
	}
}

// usesOwnQueue reports whether a subscription is not shared.
func (t *subscriptionSet) usesOwnQueue() bool { return t.queues.child("") != nil }

// sharesBinding reports whether another subscription of the set needs the binding of sub.
func (t *subscriptionSet) sharesBinding(sub *subscription) bool {
	return len(t.node(sub).subscriptions) > 1
}

// hasKey reports whether a subscription binds the session's own queue with a key.
func (t *subscriptionSet) hasKey(key string) bool {
	n := t.queues.child("")
	for level := range strings.SplitSeq(string(appendSwapped(nil, key, '.')), "/") {
		n = n.child(level)
	}
	return n != nil && len(n.subscriptions) > 0
}

// permitted reports whether a subscription that is not denied matches a topic.
func (t *subscriptionSet) permitted(topic string) (found bool) {
	t.match("", topic, func(sub *subscription) { found = found || !sub.denied })
	return found
}

// match visits the subscriptions of one queue that match a topic. Unlike the exchange, it keeps a
// leading wildcard from matching topics that start with "$".
func (t *subscriptionSet) match(sharedQueue, topic string, visit func(*subscription)) {
	t.queues.child(sharedQueue).match(topic, topic[0] != '$', visit)
}

// match visits the subscriptions below n, which may be nil, that match the rest of a topic.
func (n *filterNode) match(topic string, wildcards bool, visit func(*subscription)) {
	if n == nil {
		return
	}
	level, rest, more := strings.Cut(topic, "/")
	children := [2]*filterNode{n.child(level)}
	if wildcards {
		children[1] = n.plus
		n.hash.each(visit)
	}
	for _, c := range children {
		if more {
			c.match(rest, true, visit)
		} else if c != nil {
			c.each(visit)
			c.hash.each(visit) // "#" also matches its parent
		}
	}
}

func (n *filterNode) each(visit func(*subscription)) {
	if n != nil {
		for _, sub := range n.subscriptions {
			visit(sub)
		}
	}
}
