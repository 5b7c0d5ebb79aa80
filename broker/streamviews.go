package broker

import (
	"cmp"
	"slices"
)

func (k *streamCursor) lag(s *StreamStats, buffered int) uint64 {
	f := k.feed.Load()
	if f == nil {
		return 0
	}
	return min(s.Gaps.Count(f.Position(), s.Stable), s.Messages) + uint64(buffered)
}

// streamCounts is counts for a stream. As in RabbitMQ, all stored messages count as ready.
func (q *Queue) streamCounts() QueueCounts {
	s := &StreamCounts{StreamStats: q.stream.Log.Stats()}
	if q.stream.Settings().Compacts {
		s.Compaction = q.stream.Log.CompactionStats()
	}
	n := int(s.Messages)
	c := QueueCounts{
		Ready: n, ReadyBytes: s.Bytes, Persistent: n, PersistentBytes: s.Bytes, Stream: s, StoredBytes: q.stored().Total(),
		Consumers: q.consumers.Len(), Stats: MessageStats{QueueStats: q.stats}, Memory: q.memory(),
	}
	c.Memory.Queues += int64(s.Tracked*trackedMemory + s.Producers*producerMemory + s.Aborted*abortMemory + q.consumers.Len()*cursorMemory)
	for member := range q.consumers.All() {
		k := member.q.cursor
		s.MaxLag = max(s.MaxLag, k.lag(&s.StreamStats, k.addCounts(&c.Stats.QueueStats)))
	}
	return c
}

// describe completes the view of a stream consumer. source.mu is held.
func (k *streamCursor) describe(v *ConsumerView) {
	var sum QueueStats
	s := k.source.stream.Log.Stats()
	lag := k.lag(&s, k.addCounts(&sum))
	v.Active, v.Single = k.feed.Load() != nil, k.grouped()
	v.Stream = &StreamPosition{Offset: k.delivered.Load(), Lag: lag, Delivered: sum.Delivered(), Name: k.Name}
	if k.native != nil {
		v.Stream.Native, v.Stream.ID, v.Stream.Credit = true, k.native.ID, k.credit.Load()
		return
	}
	k.buffer.mu.Lock()
	defer k.buffer.mu.Unlock()
	v.Stream.Credit = int64(k.buffer.sm.Credit(&k.consumer.Consumer))
}

// StreamPublishers lists a stream's publishers by connection.
func (q *Queue) StreamPublishers() (list []StreamPublisherView) {
	q.mu.Lock()
	for p := range q.stream.publishers {
		c, confirmed, errored := p.ch.conn, p.confirmed.Load(), p.errored.Load()
		list = append(list, StreamPublisherView{
			ID: p.ID, Name: p.Name, User: c.User(), Connection: &c.info,
			Published: p.accepted.Load() + errored, Confirmed: confirmed, Errored: errored,
		})
	}
	q.mu.Unlock()
	slices.SortStableFunc(list, func(a, b StreamPublisherView) int {
		return cmp.Or(cmp.Compare(a.Connection.Name, b.Connection.Name), cmp.Compare(a.ID, b.ID))
	})
	return list
}
