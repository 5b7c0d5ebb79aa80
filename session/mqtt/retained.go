package mqtt

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/mqtt"
)

// levelBytes estimates the memory of one level in the tree of topics.
const levelBytes = 320

// retainedMessage is immutable.
type retainedMessage struct {
	*storedMessage
	origin  string // the publisher's client ID
	record  broker.RecordID
	version uint64 // of the store when it was added

	// hidden is an older message whose topic RabbitMQ's mapping does not tell apart from this one.
	// It is kept for a return to the lossless mapping, until the topic is published again.
	hidden *retainedMessage
}

// records accepts nil, as does size.
func (m *retainedMessage) records() (ids []broker.RecordID) {
	for ; m != nil; m = m.hidden {
		ids = append(ids, m.record)
	}
	return ids
}

func (m *retainedMessage) size() int64 {
	if m == nil {
		return 0
	}
	return int64(len(m.Topic) + len(m.Properties) + len(m.Payload) + len(m.origin))
}

func (m *retainedMessage) expired(at int64) bool { return m.Expires != 0 && m.Expires <= at }

// retainedStore holds a vhost's retained messages in a tree of the levels of their delivered topics.
type retainedStore struct {
	mu    sync.Mutex // taken after vhost.mu and before the broker's locks
	root  topicNode
	count int
	bytes int64

	total   *atomic.Int64 // bytes of all vhosts
	version atomic.Uint64 // counts the messages stored since the start
}

type topicNode struct {
	children map[string]*topicNode
	message  *retainedMessage
}

func (r *retainedStore) account(bytes int64) {
	r.bytes += bytes
	r.total.Add(bytes)
}

func (r *retainedStore) clear() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.account(-r.bytes)
	r.root, r.count = topicNode{}, 0
}

// checkRetained applies the limits after a vhost has grown to size bytes. Retained messages must not
// raise the memory alarm, because deleting one takes a publish.
func (h *Hub) checkRetained(size int64) error {
	if size > h.opt.MaxRetainedBytes {
		return wire.Errorf(wire.QuotaExceeded, "retained messages would exceed %d bytes; delete some or raise mqtt.max_retained", h.opt.MaxRetainedBytes)
	}
	if limit := h.memoryLimit(); limit > 0 && h.retainedBytes.Load() > limit/8 {
		return wire.Errorf(wire.QuotaExceeded, "retained messages would exceed an eighth of the memory limit; delete some or raise limits.memory")
	}
	return nil
}

// swap replaces the message of a topic below n, or removes it if m is nil. It returns the old one.
func (r *retainedStore) swap(n *topicNode, topic string, m *retainedMessage) (old *retainedMessage) {
	level, rest, more := strings.Cut(topic, "/")
	child := n.children[level]
	if child == nil {
		if n.children == nil {
			n.children = map[string]*topicNode{}
		}
		child = new(topicNode)
		n.children[strings.Clone(level)] = child
		r.account(levelBytes)
	}
	if more {
		old = r.swap(child, rest, m)
	} else {
		old, child.message = child.message, m
		r.account(m.size() - old.size())
		r.count += int(min(m.size(), 1) - min(old.size(), 1))
	}
	if child.message == nil && len(child.children) == 0 {
		delete(n.children, level)
		r.account(-levelBytes)
	}
	return old
}

func (r *retainedStore) restore(topic string, m *retainedMessage) {
	m.hidden = r.swap(&r.root, topic, m)
}

// newRetained copies a message without the properties that are not forwarded as they are.
func newRetained(p *wire.Publish, origin string, now int64) *retainedMessage {
	m := copyMessage(p)
	m.Properties = m.Properties[:0]
	for rest := p.Properties; len(rest) > 0; {
		property, after := rest.Next()
		if property.ID == wire.MessageExpiry {
			m.Expires = now + 1000*int64(property.Number)
		} else if property.ID != wire.TopicAlias && property.ID != wire.WillDelay {
			m.Properties = append(m.Properties, rest[:len(rest)-len(after)]...)
		}
		rest = after
	}
	return &retainedMessage{storedMessage: m, origin: origin}
}

// retain stores a message, or deletes that of its topic if the payload is empty.
func (v *vhost) retain(p *wire.Publish, origin string) error {
	var m *retainedMessage
	var encoded []byte
	if len(p.Payload) > 0 {
		m = newRetained(p, origin, v.hub.broker.Now())
		encoded = record{Kind: kindRetained, Client: origin, Message: m.storedMessage}.encode()
	}
	r, topic := &v.retained, v.hub.mapping.delivered(p.Topic)
	r.mu.Lock()
	defer r.mu.Unlock()
	before := r.bytes
	old := r.swap(&r.root, topic, m)
	if err := v.hub.checkRetained(r.bytes); err != nil && r.bytes > before {
		r.swap(&r.root, topic, old)
		return err
	}
	id, e := v.state.Update(encoded, old.records()...)
	if e != nil {
		r.swap(&r.root, topic, old)
		return e
	}
	if m != nil {
		m.record, m.version = id, r.version.Add(1)
		v.hub.schedule(m.Expires)
	}
	return nil
}

// match returns the messages whose topics match a filter, ordered by topic.
func (r *retainedStore) match(filter string) []*retainedMessage {
	r.mu.Lock()
	found := r.root.collect(filter, true)
	r.mu.Unlock()
	slices.SortFunc(found, func(a, b *retainedMessage) int { return strings.Compare(a.Topic, b.Topic) })
	return found
}

// collect returns the messages of walk.
func (n *topicNode) collect(filter string, hideReserved bool) (found []*retainedMessage) {
	n.walk(filter, hideReserved, func(m *retainedMessage) {
		if m != nil {
			found = append(found, m)
		}
	})
	return found
}

// walk calls visit for each level below n that it looks at, with the level's message if that
// matches, and otherwise with nil. The tree may change during the calls. With hideReserved, a
// leading wildcard skips levels that start with "$".
func (n *topicNode) walk(filter string, hideReserved bool, visit func(*retainedMessage)) {
	level, rest, more := strings.Cut(filter, "/")
	if level == "#" { // it also matches its parent
		rest, more = "#", true
		visit(n.message)
	} else {
		visit(nil)
	}
	descend := func(child *topicNode) {
		if more {
			child.walk(rest, false, visit)
		} else {
			visit(child.message)
		}
	}
	if level == "+" || level == "#" {
		for name, child := range n.children {
			if !hideReserved || !strings.HasPrefix(name, "$") {
				descend(child)
			}
		}
	} else if child := n.children[level]; child != nil {
		descend(child)
	}
}

// expireRetained deletes the expired messages and schedules the next expiry.
func (v *vhost) expireRetained() {
	r, at := &v.retained, v.hub.broker.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, m := range r.root.collect("#", false) {
		if m.expired(at) {
			r.swap(&r.root, v.hub.mapping.delivered(m.Topic), nil)
			v.forget(m.records()...)
		} else {
			v.hub.schedule(m.Expires)
		}
	}
}
