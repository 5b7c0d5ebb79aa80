package mqtt

import (
	"fmt"
	"runtime"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/mqtt"
)

// retainedBatch is the number of topic levels that an operator's request visits, or of messages
// that it deletes, before publishers get the store's lock.
const retainedBatch = 256

// Retained refers to a retained message without copying it.
type Retained struct{ m *retainedMessage }

// Topic returns the topic name as it was published.
func (r Retained) Topic() string { return r.m.Topic }

// Payload returns bytes that must not be changed.
func (r Retained) Payload() []byte { return r.m.Payload }

// QoS returns the QoS of the publish.
func (r Retained) QoS() byte { return r.m.QoS }

// ClientID returns the publisher's client ID.
func (r Retained) ClientID() string { return r.m.origin }

// Expires returns the expiry time in Unix ms, or 0.
func (r Retained) Expires() int64 { return r.m.Expires }

// ListRetained returns the retained messages of c's vhost that match a filter, ordered by topic.
// The user needs the exchange and topic permissions to subscribe to the filter. Unlike a
// subscription, a leading wildcard also matches the topics below "$" that the user may read.
func (h *Hub) ListRetained(c *broker.Conn, filter string) ([]Retained, *broker.Error) {
	if len(filter) > wire.MaxString || !wire.ValidString(filter) || !wire.ValidFilter(filter) {
		text := fmt.Sprintf("invalid topic filter %.100q: + and # must each be a whole level, and # must be last", filter)
		return nil, &broker.Error{Kind: broker.PreconditionFailed, Text: text}
	}
	if e := c.CheckTopicRead(h.opt.Exchange, h.mapping.key(filter)); e != nil {
		return nil, e
	}
	v := h.findVHost(c.State())
	if v == nil {
		return nil, nil
	}
	at := h.broker.Now()
	wildcardFirst := filter[0] == '+' || filter[0] == '#'
	found := slices.DeleteFunc(v.retained.scan(h.mapping.delivered(filter)), func(r Retained) bool {
		reserved := wildcardFirst && r.m.Topic[0] == '$'
		return r.m.expired(at) || reserved && c.CheckTopicRead(h.opt.Exchange, h.mapping.key(r.m.Topic)) != nil
	})
	slices.SortFunc(found, func(a, b Retained) int { return strings.Compare(a.m.Topic, b.m.Topic) })
	// A topic that is deleted and published again during the scan can be found twice.
	return slices.CompactFunc(found, func(a, b Retained) bool { return a.m.Topic == b.m.Topic }), nil
}

// scan is match without a consistent view, because it releases the lock after each batch.
func (r *retainedStore) scan(filter string) []Retained {
	r.mu.Lock()
	defer r.mu.Unlock()
	var found []Retained
	visited := 0
	r.root.walk(filter, false, func(m *retainedMessage) {
		if m != nil {
			found = append(found, Retained{m})
		}
		visited++
		if visited%retainedBatch == 0 {
			r.mu.Unlock()
			found = slices.Grow(found, retainedBatch)
			runtime.Gosched() // otherwise this goroutine takes the lock again before a waiter wakes
			r.mu.Lock()
		}
	})
	return found
}

// DeleteRetained deletes the messages that ListRetained returns, except those to whose topics the
// user may not publish. It fails if that leaves none. State.Settled reports the commit.
func (h *Hub) DeleteRetained(c *broker.Conn, filter string) (deleted, refused int, _ *broker.Error) {
	found, e := h.ListRetained(c, filter)
	if e != nil {
		return 0, 0, e
	}
	var refusal *broker.Error
	found = slices.DeleteFunc(found, func(r Retained) bool {
		e := c.CheckTopicWrite(h.opt.Exchange, h.mapping.key(r.m.Topic))
		if e != nil {
			refusal = e
			refused++
		}
		return e != nil
	})
	v := h.findVHost(c.State())
	if len(found) == 0 || v == nil {
		return 0, refused, refusal
	}
	for batch := range slices.Chunk(found, retainedBatch) {
		n, e := v.deleteRetained(batch)
		deleted += n
		if e != nil {
			return deleted, refused, e
		}
		runtime.Gosched() // as in scan
	}
	return deleted, refused, nil
}

// deleteRetained keeps a message that has replaced one of the batch since it was found.
func (v *vhost) deleteRetained(batch []Retained) (int, *broker.Error) {
	r := &v.retained
	r.mu.Lock()
	defer r.mu.Unlock()
	var topics []string
	var records []broker.RecordID
	for _, found := range batch {
		topic := v.hub.mapping.delivered(found.m.Topic)
		r.root.walk(topic, false, func(current *retainedMessage) {
			if current == found.m {
				topics = append(topics, topic)
				records = append(records, current.records()...)
			}
		})
	}
	_, e := v.state.Update(nil, records...)
	if e != nil {
		return 0, e
	}
	for _, topic := range topics {
		r.swap(&r.root, topic, nil)
	}
	return len(topics), nil
}
