package mqtt

import (
	"strings"
	"sync"
	"sync/atomic"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/flow"
	wire "github.com/firemq/firemq/internal/frames/mqtt"
)

// levelBytes is what the limits count for each distinct level of the retained topics.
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

// retainedStore holds a vhost's retained messages.
type retainedStore struct {
	mu        sync.Mutex // taken after vhost.mu and before the broker's locks
	topics    topicTree
	deadlines deadlines // by delivered topic
	bytes     int64

	total   *atomic.Int64 // bytes of all vhosts
	version atomic.Uint64 // counts the messages stored since the start
}

func (r *retainedStore) account(bytes int64) {
	r.bytes += bytes
	r.total.Add(bytes)
}

func (r *retainedStore) empty() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.topics.Len() == 0
}

func (r *retainedStore) clear() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.account(-r.bytes)
	r.topics = topicTree{}
	r.deadlines = deadlines{}
}

// checkRetained applies the limits after a vhost has grown to size bytes. Retained messages must not
// raise the memory alarm, because deleting one takes a publish.
func (h *Hub) checkRetained(size int64) error {
	if size > h.opt.MaxRetainedBytes {
		return wire.Errorf(wire.QuotaExceeded, "retained messages would exceed %d bytes; delete some or raise mqtt.max_retained", h.opt.MaxRetainedBytes)
	}
	if limit := h.memoryLimit(); limit > 0 && !flow.FitsShared(h.retainedBytes.Load(), size, limit/8) {
		return wire.Errorf(wire.QuotaExceeded, "retained messages would exceed an eighth of the memory limit; delete some or raise limits.memory")
	}
	return nil
}

// swap replaces the message of a topic, or removes it if m is nil. It returns the old one.
func (r *retainedStore) swap(topic string, m *retainedMessage) (old *retainedMessage) {
	old, _ = r.topics.Get(topic)
	if old != nil {
		r.deadlines.remove(old.Expires, topic)
	}
	r.account(m.size() - old.size())
	if m == nil {
		if old != nil {
			r.topics.Delete(topic)
			r.account(-levelBytes * r.ownLevels(topic))
		}
		return old
	}
	if topic == m.Topic { // the argument may alias a packet
		topic = m.Topic
	} else {
		topic = strings.Clone(topic)
	}
	if old == nil {
		r.account(levelBytes * r.ownLevels(topic))
	}
	r.topics.Set(topic, m)
	r.deadlines.add(m.Expires, topic)
	return old
}

// ownLevels counts the levels of an absent topic that no stored topic has. Its two neighbours have the
// longest common prefix with it.
func (r *retainedStore) ownLevels(topic string) int64 {
	common := 0
	compare := func(other string, _ *retainedMessage) bool {
		n := 0
		for n < min(len(topic), len(other)) && topic[n] == other[n] {
			n++
		}
		common = max(common, n)
		return false
	}
	r.topics.Descend(topic, compare)
	r.topics.Ascend(topic, compare)
	levels := int64(1 + strings.Count(topic[common:], "/"))
	if common == len(topic) { // its last level exists if a topic is below it
		below := topic + "/"
		r.topics.Ascend(below, func(other string, _ *retainedMessage) bool {
			if strings.HasPrefix(other, below) {
				levels--
			}
			return false
		})
	} else if topic[common] == '/' {
		if _, exists := r.topics.Get(topic[:common]); exists {
			levels--
		}
	}
	return levels
}

func (r *retainedStore) restore(topic string, m *retainedMessage) {
	m.hidden = r.swap(topic, m)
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
	old := r.swap(topic, m)
	if err := v.hub.checkRetained(r.bytes); err != nil && r.bytes > before {
		r.swap(topic, old)
		return err
	}
	limit := v.hub.opt.MaxRetainedMessages
	if limit > 0 && old == nil && m != nil && r.topics.Len() > limit {
		r.swap(topic, nil)
		return wire.Errorf(wire.QuotaExceeded, "the vhost has %d retained messages; delete some or raise mqtt.max_retained_messages", limit)
	}
	id, e := v.state.Update(encoded, old.records()...)
	if e != nil {
		r.swap(topic, old)
		return e
	}
	if m != nil {
		m.record, m.version = id, r.version.Add(1)
		v.hub.schedule(m.Expires)
	}
	return nil
}

// find takes one step towards the next match of a cursor, which stays at the message that it returns.
func (r *retainedStore) find(c *topicCursor) (found *retainedMessage, units int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	units = c.step(&r.topics, func(m *retainedMessage) bool {
		found = m
		return false
	})
	return found, units
}

// retainedBatch is the number of messages that are deleted before publishers get the store's lock.
const retainedBatch = 256

// expireRetained deletes a batch of expired messages, and reports whether more may be due. If not, it
// schedules the next expiry.
func (v *vhost) expireRetained(now int64) (more bool) {
	r := &v.retained
	r.mu.Lock()
	defer r.mu.Unlock()
	var records []broker.RecordID
	for len(records) < retainedBatch && r.deadlines.first().due(now) {
		records = append(records, r.swap(r.deadlines.first().key, nil).records()...)
	}
	v.forget(records...)
	if len(records) >= retainedBatch {
		return true
	}
	v.hub.schedule(r.deadlines.first().at)
	return false
}
