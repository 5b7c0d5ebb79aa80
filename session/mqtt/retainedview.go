package mqtt

import (
	"fmt"
	"iter"
	"runtime"
	"slices"
	"sort"
	"strings"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/mqtt"
)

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

// RetainedList is an immutable list of retained messages, ordered by topic. It refers to ranges of a
// copy-on-write snapshot where it can, so a list of everything costs no more than a short one.
type RetainedList struct {
	topics     *topicTree
	head, tail span       // before and after picked
	picked     []Retained // matched one by one
}

// span is a range of indexes in a topicTree.
type span struct{ from, to int }

func (s span) len() int { return s.to - s.from }

// Len returns the number of messages.
func (l *RetainedList) Len() int { return l.head.len() + len(l.picked) + l.tail.len() }

// At returns the message with an index below Len.
func (l *RetainedList) At(i int) Retained {
	index := l.head.from + i
	if i -= l.head.len(); i >= len(l.picked) {
		index = l.tail.from + i - len(l.picked)
	} else if i >= 0 {
		return l.picked[i]
	}
	_, m, _ := l.topics.GetAt(index)
	return Retained{m}
}

// All yields the messages in order.
func (l *RetainedList) All() iter.Seq[Retained] {
	return func(yield func(Retained) bool) {
		if !l.each(l.head, yield) {
			return
		}
		for _, r := range l.picked {
			if !yield(r) {
				return
			}
		}
		l.each(l.tail, yield)
	}
}

func (l *RetainedList) each(s span, yield func(Retained) bool) (more bool) {
	if s.len() == 0 {
		return true
	}
	first, _, _ := l.topics.GetAt(s.from)
	l.topics.Ascend(first, func(_ string, m *retainedMessage) bool {
		more = yield(Retained{m})
		s.from++
		return more && s.len() > 0
	})
	return more
}

// prefixed returns the range of the topics that start with prefix.
func (l *RetainedList) prefixed(prefix string) span {
	index := func(name string) int {
		return sort.Search(l.topics.Len(), func(i int) bool {
			topic, _, _ := l.topics.GetAt(i)
			return topic >= name
		})
	}
	return span{index(prefix), index(afterPrefix(prefix))}
}

// ListRetained is FindRetained with the result in a slice.
func (h *Hub) ListRetained(c *broker.Conn, filter string) ([]Retained, *broker.Error) {
	list, e := h.FindRetained(c, filter)
	if e != nil {
		return nil, e
	}
	return slices.AppendSeq(make([]Retained, 0, list.Len()), list.All()), nil
}

// FindRetained returns the retained messages of c's vhost that match a filter. The user needs the
// exchange and topic permissions to subscribe to the filter. Unlike a subscription, a leading
// wildcard also matches the topics below "$" that the user may read.
func (h *Hub) FindRetained(c *broker.Conn, filter string) (*RetainedList, *broker.Error) {
	if len(filter) > wire.MaxString || !wire.ValidString(filter) || !wire.ValidFilter(filter) {
		text := fmt.Sprintf("invalid topic filter %.100q: + and # must each be a whole level, and # must be last", filter)
		return nil, &broker.Error{Kind: broker.PreconditionFailed, Text: text}
	}
	if e := c.CheckTopicRead(h.opt.Exchange, h.mapping.key(filter)); e != nil {
		return nil, e
	}
	v := h.findVHost(c.State())
	if v == nil {
		return new(RetainedList), nil
	}
	now := h.expiryTime()
	v.retained.mu.Lock()
	list := &RetainedList{topics: v.retained.topics.Copy()}
	someExpired := v.retained.deadlines.first().due(now)
	v.retained.mu.Unlock()

	wildcardFirst := filter[0] == '+' || filter[0] == '#'
	pick := func(r Retained) bool {
		reserved := wildcardFirst && r.m.Topic[0] == '$'
		if !r.m.expired(now) && (!reserved || c.CheckTopicRead(h.opt.Exchange, h.mapping.key(r.m.Topic)) == nil) {
			list.picked = append(list.picked, r)
		}
		return true
	}
	parent, subtree := strings.CutSuffix(filter, "/#")
	useRanges := h.mapping == lossless && !someExpired
	switch {
	case useRanges && filter == "#":
		reserved := list.prefixed("$")
		list.head = span{0, reserved.from}
		list.each(reserved, pick)
		list.tail = span{reserved.to, list.topics.Len()}
	case useRanges && subtree && !strings.Contains(parent, "+"):
		if m, exists := list.topics.Get(parent); exists {
			pick(Retained{m})
		}
		list.tail = list.prefixed(parent + "/")
	default:
		for cursor := newTopicCursor(h.mapping.delivered(filter), true); !cursor.done; {
			cursor.step(list.topics, func(m *retainedMessage) bool { return pick(Retained{m}) })
		}
	}
	if h.mapping != lossless { // the order differs from that of the delivered topics, but rarely much
		slices.SortFunc(list.picked, func(a, b Retained) int { return strings.Compare(a.m.Topic, b.m.Topic) })
	}
	return list, nil
}

func (h *Hub) countRetained(vhost string) int {
	state, _ := h.broker.State(vhost)
	if v := h.findVHost(state); v != nil {
		return v.stats().RetainedMessages
	}
	return 0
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
	if len(found) == 0 && refusal != nil {
		return 0, refused, refusal
	}
	matched := broker.RetainedContents(c.VHost(), filter, len(found))
	e = c.AttachedReview().Approve(broker.Effect{Object: matched.Object, Lost: matched.Messages})
	if e != nil || v == nil {
		return 0, refused, e
	}
	for batch := range slices.Chunk(found, retainedBatch) {
		n, e := v.deleteRetained(batch)
		deleted += n
		if e != nil {
			return deleted, refused, e
		}
		runtime.Gosched() // as in sweep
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
		if current, _ := r.topics.Get(topic); current == found.m {
			topics = append(topics, topic)
			records = append(records, current.records()...)
		}
	}
	_, e := v.state.Update(nil, records...)
	if e != nil {
		return 0, e
	}
	for _, topic := range topics {
		r.swap(topic, nil)
	}
	return len(topics), nil
}
