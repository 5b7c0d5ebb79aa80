package streams

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/internal/transcode"
	"github.com/firemq/firemq/broker/message"
)

// A feed passes messages on in batches of this size. A small batch is still in the CPU cache when
// it is sent.
const (
	BatchMessages = 64
	BatchBytes    = 256 << 10
)

const (
	readRetry = time.Second // after a read error

	// subscribeDelay separates the first delivery from the response to the subscription, as RabbitMQ's
	// slower start does. If both arrive in one read, its Node.js stream client and its Python AMQP 1.0
	// client process the message before the application has its consumer.
	subscribeDelay = 10 * time.Millisecond
)

// Sink is the consumer's side of a Feed. It is called on the feed's goroutine, once per batch or
// chunk. Push and SendChunk call Feed.Advance at the moment when the consumer has the messages.
type Sink interface {
	// Push takes over the messages, but not the slice. It returns the result of Ready.
	Push(batch []*message.Message, bytes int) (more bool)
	// SendChunk replaces Push for a Selection with Chunks. The feed may have been stopped.
	SendChunk(c *stream.Chunk)
	// Ready reports whether the consumer can take more. Call Feed.Resume when that becomes true.
	Ready() bool
	// Flush writes the staged deliveries. It precedes every wait.
	Flush()
}

// Feed reads a stream for one consumer, so that no event loop reads a file.
type Feed struct {
	stream    *Stream // immutable, like all fields up to signal
	selection Selection
	sink      Sink
	from      uint64 // the reader's first From
	searchEnd uint64 // not 0 if findLast must search before this offset
	signal    chan struct{}

	position atomic.Uint64
	stopped  atomic.Bool
	blocked  atomic.Bool // it waits for the consumer, not for new messages

	// Owned by Run.
	reader  *transcode.Reader
	behind  bool   // reportMissed has logged
	offset  uint64 // of the message being loaded
	batch   []*message.Message
	bytes   int
	walker  transcode.Walker
	decoder transcode.OffsetDecoder
	chunks  transcode.Native
}

// NewFeed fixes the start, and does no I/O. Run must follow.
func (s *Stream) NewFeed(selection Selection, sink Sink) *Feed {
	f := &Feed{stream: s, selection: selection, sink: sink, signal: make(chan struct{}, 1)}
	f.walker = transcode.Walker{Filters: selection.Filters, BeforeWait: sink.Flush}
	f.decoder.Source = &s.source
	f.reader = s.source.NewReader(selection.Start, f.wake)
	f.from = f.reader.From
	f.position.Store(f.from)
	if selection.Start.Origin != stream.FromLast {
		return f
	}
	stats := s.Log.Stats()
	if stats.Aborted > 0 || stats.Messages != stats.Gaps.Count(stats.First, stats.Stable) || stats.Stable < stats.Next {
		f.searchEnd = stats.Stable
		f.position.Store(min(f.from, uint64(max(stats.Gaps.Last(stats.Stable), 0)))) // the consumer has not caught up yet
	}
	return f
}

// StartOffset returns the lowest offset that the consumer can receive, or nil if that needs a search
// on disk.
func (f *Feed) StartOffset() *uint64 {
	if f.selection.Start.Origin == stream.FromTime && f.from == 0 || f.searchEnd > 0 {
		return nil
	}
	first, _ := f.stream.Range()
	return new(max(f.from, first))
}

// Position returns the offset after the messages that the feed has passed on or filtered out.
func (f *Feed) Position() uint64 { return f.position.Load() }

// Advance moves the position over the current batch or chunk. Only the Sink calls it.
func (f *Feed) Advance() {
	if f.offset > 0 {
		f.position.Store(max(f.offset, f.reader.From))
	}
}

// Stop does not wait for Run, which may be reading.
func (f *Feed) Stop() {
	f.stopped.Store(true)
	f.wake()
}

// Running reports whether Stop has not been called.
func (f *Feed) Running() bool { return !f.stopped.Load() }

// Resume wakes a feed that waits for its consumer.
func (f *Feed) Resume() {
	if f.blocked.Load() {
		f.wake()
	}
}

func (f *Feed) wake() {
	select {
	case f.signal <- struct{}{}:
	default:
	}
}

// awaitConsumer blocks until the sink is ready or the feed is stopped.
func (f *Feed) awaitConsumer() {
	f.sink.Flush()
	f.blocked.Store(true)
	for f.Running() && !f.sink.Ready() {
		<-f.signal
	}
	f.blocked.Store(false)
}

// Run reads until Stop is called.
func (f *Feed) Run() {
	time.Sleep(subscribeDelay)
	if f.searchEnd > 0 {
		f.findLast()
	}
	for failing := false; f.Running(); {
		f.sink.Flush()
		c, err := f.reader.Next()
		f.reportMissed()
		switch {
		case err != nil && err != stream.ErrCold:
			f.push()
			f.sink.Flush()
			f.readFailed(err, failing)
		case c == nil && len(f.batch) > 0:
			f.push() // it may use up a signal, so the reader is asked again
		case err == stream.ErrCold:
			<-f.signal
		case c == nil:
			f.position.Store(f.reader.Reached)
			f.chunks.Idle()
			<-f.signal
		case f.selection.Chunks:
			f.sendChunk(c)
		default:
			f.loadChunk(c)
		}
		failing = err != nil && err != stream.ErrCold
	}
	f.push()
	f.sink.Flush()
	f.reader.Close()
}

// reportMissed logs once per consumer. The consumer continues, as in RabbitMQ, because its protocol
// has no error for this.
func (f *Feed) reportMissed() {
	if s := f.stream; f.reader.Missed > 0 && !f.behind {
		f.behind = true
		s.host.Logger.Warn("stream consumer skipped messages that retention had removed; consume faster or raise the stream's limits",
			"queue", s.o.Name, "vhost", s.o.VHost, "messages", f.reader.Missed)
	}
}

func isDamage(err error) bool {
	_, damaged := errors.AsType[*stream.Damage](err)
	return damaged
}

func (f *Feed) readFailed(err error, repeated bool) {
	if isDamage(err) {
		f.stream.reportCorrupt(err)
		return
	}
	if !errors.Is(err, stream.ErrUnavailable) {
		f.stream.host.OnReadError()
	}
	if !repeated {
		f.stream.logError("cannot read stream; retrying", err)
	}
	select {
	case <-f.signal:
	case <-time.After(readRetry):
	}
}

// sendChunk delivers the entries of a chunk from the first to the last one that passes the filter.
func (f *Feed) sendChunk(c *stream.Chunk) {
	f.offset = c.End()
	if !f.chunks.Prepare(f.decoder.Source, c, f.selection.Filters, f.reader.From) {
		f.Advance()
		return
	}
	f.awaitConsumer()
	f.sink.SendChunk(c)
}

// loadChunk converts the wanted entries of a chunk to messages.
func (f *Feed) loadChunk(c *stream.Chunk) {
	w := &f.walker
	w.Start(c, f.reader.From)
	for f.Running() && w.Next() {
		f.offset = w.Offset
		if w.Err != nil {
			f.stream.reportCorrupt(w.Err)
		} else {
			f.load(c, w.Entry)
		}
	}
	f.offset = w.End
	w.Close()
	if len(f.batch) == 0 || f.selection.Filters != nil || f.selection.Match != nil { // the next match may be far away
		f.push()
	}
}

// decode converts the entry at f.offset to a message.
func (f *Feed) decode(kind stream.Kind, entry []byte) (*message.Message, error) {
	if f.selection.OwnOffsets {
		return f.decoder.Message(f.decoder.Source, kind, entry)
	}
	return f.decoder.MessageAt(f.offset, kind, entry)
}

func (f *Feed) load(c *stream.Chunk, entry []byte) {
	if len(f.batch) >= BatchMessages || f.bytes >= BatchBytes {
		f.push()
	}
	m, err := f.decode(c.Kind, entry)
	if err != nil {
		f.stream.reportCorrupt(err)
		return
	}
	if f.selection.Match != nil && !f.selection.Match(m) {
		m.Release()
		return
	}
	m.Expiration, m.Delay, m.Taken = -1, 0, c.Timestamp // the buffer must not expire or delay it
	m.SetPosition(f.offset)                             // free for this use, because it is not journaled
	f.batch, f.bytes = append(f.batch, m), f.bytes+len(m.Bytes())
}

// push passes the batch on, and waits until the sink takes more.
func (f *Feed) push() {
	if f.selection.Chunks {
		return
	}
	more := f.sink.Push(f.batch, f.bytes)
	clear(f.batch)
	f.batch, f.bytes = f.batch[:0], 0
	if !more {
		f.awaitConsumer()
	}
}
