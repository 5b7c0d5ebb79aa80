package broker

import (
	"math"
	"sync/atomic"

	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/frames/table"
)

// cursorMemory estimates an idle stream consumer's buffer queue and goroutine, in bytes.
const cursorMemory = 16 << 10

// streamCursor is a consumer's position in a stream.
//
// The consumer is a member of the stream, but Consumer.q is a private, transient buffer queue that a
// streamFeed fills from disk. Prefetch, credit, acks and timeouts therefore work as on any queue, and
// no event loop reads a file. The stream's lock is taken before the buffer's.
type streamCursor struct {
	source     *Queue // immutable, like all fields up to feed
	buffer     *Queue
	consumer   *Consumer
	start      stream.Start
	name       string
	filters    map[string]bool // nil: all messages; the key "" stands for those without a value
	match      func(*message.Message) bool
	ownOffsets bool
	native     *Subscription // nil unless it takes whole chunks

	feed      atomic.Pointer[streamFeed] // nil while inactive; changed under source.mu
	loaded    atomic.Uint64              // offset after what the feed has passed on or filtered out
	delivered atomic.Uint64              // offset of the last delivery
	credit    atomic.Int64               // chunks
	buffered  int                        // bytes; guarded by buffer.mu
}

// newCursor validates a consumer of the stream q.
func (ch *Channel) newCursor(q *Queue, a *ConsumeArgs) (*streamCursor, *Error) {
	resource := queueName(q.name, q.vhost)
	switch {
	case a.Credited:
	case a.NoAck:
		return nil, refuse(NotImplemented, "automatic acknowledgement not supported by stream %s", resource)
	case ch.prefetch == 0:
		return nil, refuse(PreconditionFailed, "consumer prefetch count is not set for stream %s", resource)
	}
	k := &streamCursor{source: q, match: a.Match, ownOffsets: a.OwnOffsets, native: a.native}
	if a.native != nil {
		k.start, k.name, k.filters = a.native.Start, a.native.Name, filterSet(a.native.Filters, a.native.MatchUnfiltered)
	} else if key, want := k.parseArguments(a.Args, ch.conn.begin().now); key != "" {
		return nil, refuse(PreconditionFailed, "invalid arg '%s' for %s: expected %s", key, resource, want)
	}
	k.buffer = &Queue{b: q.b, vhost: q.vhost, name: q.name, cursor: k, isCursor: true}
	settings := &effective{Settings: policy.Settings{Type: policy.Classic, Config: queue.Plain, ConsumerTimeout: queue.None}}
	k.buffer.settings.Store(settings)
	k.buffer.own = &settings.Settings
	k.buffer.sm.Init(queue.Plain)
	return k, nil
}

// parseArguments returns the first invalid argument and a description of its valid values.
func (k *streamCursor) parseArguments(args table.Table, now int64) (key, want string) {
	var filters []string
	var unfiltered, ok bool
	for _, f := range args {
		switch v := f.Value; f.Name {
		case offsetHeader:
			if k.start, ok = parseStart(v, now); !ok {
				return f.Name, "first, last, next, an offset, a timestamp or an age such as 1h"
			}
		case "x-stream-filter":
			if v.Kind != table.Array {
				v = table.ArrayValue(v)
			}
			for _, value := range v.List {
				if value.Kind != table.String {
					return f.Name, "a string or an array of strings"
				}
				filters = append(filters, value.Str)
			}
		case "x-stream-match-unfiltered":
			if unfiltered, ok = v.AsBool(); !ok {
				return f.Name, "a boolean"
			}
		case "x-stream-consumer-name":
			if k.name, ok = v.AsString(); !ok || k.name == "" || len(k.name) > message.MaxName {
				return f.Name, "a string of 1 to 255 bytes"
			}
		case "x-priority":
			if v.Num != 0 {
				return f.Name, "no priority, because every consumer of a stream receives every message"
			}
		}
	}
	if stored, ok := k.source.stream.log.Tracked(stream.Key{Tag: stream.Offset, Name: k.name}); ok {
		k.start = stream.Start{Origin: stream.FromOffset, Value: min(stored, math.MaxInt64) + 1}
	}
	k.filters = filterSet(filters, unfiltered)
	return "", ""
}

var namedOrigins = map[string]stream.Origin{"first": stream.FromFirst, "last": stream.FromLast, "next": stream.FromNext}

func parseStart(v table.Value, now int64) (stream.Start, bool) {
	switch v.Kind {
	case table.String, table.Bytes:
		if age, ok := policy.ParseAge(v.Str); ok {
			return stream.Start{Origin: stream.FromTime, Value: uint64(max(now-age, 0))}, true
		}
		origin, ok := namedOrigins[v.Str]
		return stream.Start{Origin: origin}, ok
	case table.Time:
		return stream.Start{Origin: stream.FromTime, Value: uint64(min(max(int64(v.Num), 0), math.MaxInt64/1000) * 1000)}, true
	case table.Nested:
		ts, _ := v.Table.Get("ts")
		ms, ok := ts.AsInt()
		return stream.Start{Origin: stream.FromTime, Value: uint64(max(ms, 0))}, ok
	}
	offset, ok := v.AsInt()
	return stream.Start{Origin: stream.FromOffset, Value: uint64(max(offset, 0))}, ok
}

func filterSet(values []string, unfiltered bool) map[string]bool {
	if len(values) == 0 {
		return nil
	}
	set := map[string]bool{"": unfiltered}
	for _, v := range values {
		set[v] = true
	}
	return set
}

// attach registers the consumer with the stream and its buffer. source.mu is held.
func (k *streamCursor) attach(c *Consumer, credit uint64) *Error {
	q := k.source
	if q.stream.exclusive || c.Exclusive && len(q.members) > 0 {
		return refuse(ExclusiveUse, "%s in exclusive use", queueName(q.name, q.vhost))
	}
	if g := q.stream.groups[k.name]; g != nil && k.grouped() && g.partition != k.native.Partition {
		return refuse(PreconditionFailed, "the other consumers named '%s' use another super stream", k.name)
	}
	q.enrol(c)
	k.consumer, q.stream.exclusive = c, c.Exclusive
	k.buffer.mu.Lock()
	k.buffer.enrol(c)
	k.buffer.sm.AddConsumer(&c.Consumer)
	if c.Credited {
		k.buffer.sm.Grant(&c.Consumer, credit)
	}
	k.buffer.mu.Unlock()
	if !k.grouped() {
		k.startFeed(k.start)
	}
	return nil
}

// leave removes the consumer from its stream. No lock is held.
func (k *streamCursor) leave(t *turn) {
	q := k.source
	q.mu.Lock()
	defer q.mu.Unlock()
	k.detach()
	if _, member := q.members[k.consumer]; member {
		q.strike(k.consumer)
		q.stream.exclusive = false
		k.addCounts(&q.stats)
		k.leaveGroup(t)
	}
}

// detach stops the feed and empties the buffer. It may be repeated. source.mu is held.
func (k *streamCursor) detach() {
	k.stopFeed()
	q := k.buffer
	q.mu.Lock()
	attached := len(q.members) > 0
	clear(q.members)
	q.mu.Unlock()
	if attached {
		q.discard()
	}
}

// addCounts adds the consumer's deliveries and acks to sum, and returns the size of its buffer.
func (k *streamCursor) addCounts(sum *QueueStats) (buffered int) {
	q := k.buffer
	q.mu.Lock()
	defer q.mu.Unlock()
	sum.Deliver += q.stats.Deliver
	sum.DeliverNoAck += q.stats.DeliverNoAck
	sum.Ack += q.stats.Ack
	return q.sm.Len()
}

// take returns the offset of a message that leaves the buffer, whose lock is held.
func (k *streamCursor) take(m *message.Message) uint64 {
	k.buffered -= len(m.Bytes())
	return m.Position()
}

// sent follows deliveries from the buffer, whose lock is held.
func (k *streamCursor) sent(offset uint64) {
	if k.delivered.Store(offset); k.needsMore() {
		k.wake()
	}
}

// needsMore reports whether the buffer takes another batch. Its lock is held.
func (k *streamCursor) needsMore() bool {
	return k.buffer.sm.Len() < feedBatch && k.buffered < feedBytes
}

// wake resumes a feed that waits for its consumer.
func (k *streamCursor) wake() {
	if f := k.feed.Load(); f != nil && f.blocked.Load() {
		f.wake()
	}
}

// IsStream reports whether the consumer reads a stream.
func (c *Consumer) IsStream() bool { return c.q.cursor != nil }

// StreamCaughtUp is false while the consumer's stream has messages that are not loaded for it yet.
func (c *Consumer) StreamCaughtUp() bool {
	k := c.q.cursor
	return k == nil || k.loaded.Load() >= k.source.stream.log.Stats().Stable
}

// StartOffset returns the lowest offset that a stream consumer can receive. It is nil for other
// consumers, and for a start time that needs a search on disk.
func (c *Consumer) StartOffset() *uint64 {
	if k := c.q.cursor; k != nil {
		if f := k.feed.Load(); f != nil && (k.start.Origin != stream.FromTime || f.from > 0) {
			return new(max(f.from, k.source.stream.log.Stats().First))
		}
	}
	return nil
}
