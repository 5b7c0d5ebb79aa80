package broker

import (
	"sync/atomic"

	"github.com/firemq/firemq/broker/internal/streams"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/broker/queue"
)

// cursorMemory estimates an idle stream consumer's buffer queue and goroutine, in bytes.
const cursorMemory = 16 << 10

// streamCursor is a consumer's position in a stream.
//
// The consumer is a member of the stream, but Consumer.q is a private, transient buffer queue that a
// streams.Feed fills from disk. Prefetch, credit, acks and timeouts therefore work as on any queue, and
// no event loop reads a file. The stream's lock is taken before the buffer's.
type streamCursor struct {
	streams.Selection // immutable, like all fields up to feed
	source            *Queue
	buffer            *Queue
	consumer          *Consumer
	native            *Subscription // nil unless it takes whole chunks

	feed      atomic.Pointer[streams.Feed] // nil while inactive; changed under source.mu
	delivered atomic.Uint64                // offset of the last delivery
	credit    atomic.Int64                 // chunks
	buffered  int                          // bytes; guarded by buffer.mu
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
	k := &streamCursor{source: q, native: a.native}
	k.Match, k.OwnOffsets, k.Chunks = a.Match, a.OwnOffsets, a.native != nil
	if n := a.native; n != nil {
		k.Start, k.Name, k.Filters = n.Start, n.Name, streams.FilterSet(n.Filters, n.MatchUnfiltered)
	} else if key, want := q.stream.Select(&k.Selection, a.Args, ch.conn.begin().now); key != "" {
		return nil, refuse(PreconditionFailed, "invalid arg '%s' for %s: expected %s", key, resource, want)
	}
	plain := policy.Settings{Type: policy.Classic, Config: queue.Plain, ConsumerTimeout: queue.None}
	k.buffer = q.b.privateQueue(roleCursor, q.vhost, q.name, q.b.compatibility().Resolve(&plain, nil, nil, nil))
	k.buffer.cursor = k
	return k, nil
}

// attach registers the consumer with the stream and its buffer. source.mu is held.
func (k *streamCursor) attach(c *Consumer, credit uint64) *Error {
	q := k.source
	if q.stream.exclusive || c.Exclusive && q.consumers.Len() > 0 {
		return refuse(ExclusiveUse, "%s in exclusive use", queueName(q.name, q.vhost))
	}
	if g := q.stream.groups[k.Name]; g != nil && k.grouped() && g.partition != k.native.Partition {
		return refuse(PreconditionFailed, "the other consumers named '%s' use another super stream", k.Name)
	}
	q.addConsumer(c)
	k.consumer, q.stream.exclusive = c, c.Exclusive
	k.buffer.mu.Lock()
	k.buffer.addConsumer(c)
	k.buffer.sm.AddConsumer(&c.Consumer)
	if c.Credited {
		k.buffer.sm.Grant(&c.Consumer, credit)
	}
	k.buffer.mu.Unlock()
	if !k.grouped() {
		k.startFeed(k.Start)
	}
	return nil
}

// leave removes the consumer from its stream. No lock is held.
func (k *streamCursor) leave(t *turn) {
	q := k.source
	q.mu.Lock()
	defer q.mu.Unlock()
	k.detach()
	if q.consumers.Has(k.consumer) {
		q.consumers.Remove(k.consumer)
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
	attached := q.consumers.Len() > 0
	q.consumers.Clear()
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

// needsMore reports whether the buffer takes another batch, so that it holds less than two. Its
// lock is held.
func (k *streamCursor) needsMore() bool {
	return k.buffer.sm.Len() < streams.BatchMessages && k.buffered < streams.BatchBytes
}

// wake resumes a feed that waits for its consumer.
func (k *streamCursor) wake() {
	if f := k.feed.Load(); f != nil {
		f.Resume()
	}
}

// IsStream reports whether the consumer reads a stream.
func (c *Consumer) IsStream() bool { return c.q.role == roleCursor }

// StreamCaughtUp is false while the consumer's stream has messages that are not loaded for it yet.
func (c *Consumer) StreamCaughtUp() bool {
	f := c.feed()
	return f == nil || f.Position() >= c.q.cursor.source.stream.Log.Stats().Stable
}

// feed returns nil unless the consumer is reading a stream.
func (c *Consumer) feed() *streams.Feed {
	if !c.IsStream() {
		return nil
	}
	return c.q.cursor.feed.Load()
}

// StartOffset returns the lowest offset that a stream consumer can receive. It is nil for other
// consumers, and for a start that needs a search on disk.
func (c *Consumer) StartOffset() *uint64 {
	if f := c.feed(); f != nil {
		return f.StartOffset()
	}
	return nil
}

// StreamID is the value of ConsumeArgs.StreamID for resuming this consumer. It is 0 for a queue.
func (c *Consumer) StreamID() uint64 {
	if !c.IsStream() {
		return 0
	}
	return c.q.cursor.source.incarnation()
}
