package broker

import (
	"github.com/firemq/firemq/broker/internal/streams"
	"github.com/firemq/firemq/broker/message"
)

// cursorSink connects one streams.Feed to its consumer. It belongs to the feed's goroutine, which can
// outlast the start of the cursor's next feed.
type cursorSink struct {
	*streamCursor
	owner *streams.Feed
	turn  *turn // spans the batches of a chunk, so that they share a write
}

// startFeed begins reading. source.mu is held.
func (k *streamCursor) startFeed(start StreamStart) {
	q := k.source
	if q.stream.stopped {
		return
	}
	sink, selection := &cursorSink{streamCursor: k}, k.Selection
	selection.Start = start
	sink.owner = q.stream.NewFeed(selection, sink)
	k.feed.Store(sink.owner)
	q.noteChange() // the consumer may start with a lag
	q.b.streams.feeds.Go(sink.owner.Run)
}

// stopFeed requires source.mu.
func (k *streamCursor) stopFeed() {
	if f := k.feed.Swap(nil); f != nil {
		f.Stop()
	}
}

// Push moves a batch to the buffer and dispatches it.
func (s *cursorSink) Push(batch []*message.Message, bytes int) (more bool) {
	q := s.buffer
	if s.turn == nil {
		s.turn = q.b.newTurn()
	}
	t := s.turn
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, m := range batch {
		if q.deleted {
			m.Release()
		} else {
			q.sm.Publish(m, false, t.now, &t.fx)
		}
	}
	s.buffered += bytes
	s.owner.Advance()
	if !q.deleted {
		q.dispatch(t)
	}
	return s.needsMore()
}

func (s *cursorSink) SendChunk(c *StreamChunk) {
	ch, records := s.consumer.ch, uint64(c.Records)
	lastChunk := s.source.stream.Log.Stats().LastChunk
	s.buffer.mu.Lock()
	ch.peer.Lock()
	if s.owner.Running() && !ch.gone {
		ch.sink.(StreamSink).DeliverChunk(s.consumer, c, lastChunk)
		s.credit.Add(-1)
		s.owner.Advance()
		s.delivered.Store(c.End() - 1)
		ch.stats.DeliverNoAck += records
		ch.types().Stream.DeliverNoAck += records
		s.buffer.stats.DeliverNoAck += records
		ch.noteChange()
		s.buffer.noteChange()
	}
	flush := ch.peer.Unlock()
	s.buffer.mu.Unlock()
	if flush {
		ch.peer.Flush()
	}
}

func (s *cursorSink) Ready() bool {
	if c := s.consumer; s.Chunks {
		return s.credit.Load() > 0 && c.started.Load() && c.ch.peer.Writable()
	}
	s.buffer.mu.Lock()
	defer s.buffer.mu.Unlock()
	return s.needsMore()
}

func (s *cursorSink) Flush() {
	if s.turn != nil {
		s.turn.free()
		s.turn = nil
	}
}
