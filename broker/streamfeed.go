package broker

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/internal/transcode"
	"github.com/firemq/firemq/broker/message"
)

// A feed passes messages on in batches of this size. A buffer holds less than two batches.
// A small batch is still in the CPU cache when it is sent.
const (
	feedBatch = 64
	feedBytes = 256 << 10
	feedRetry = time.Second // after a read error

	// subscribeDelay separates the first delivery from the response to the subscription, as RabbitMQ's
	// slower start does. If both arrive in one read, its Node.js stream client and its Python AMQP 1.0
	// client process the message before the application has its consumer.
	subscribeDelay = 10 * time.Millisecond
)

// streamFeed is the goroutine that reads a stream for one consumer. It owns all but its first
// four fields.
type streamFeed struct {
	*streamCursor
	from    uint64 // the reader's first From
	signal  chan struct{}
	blocked atomic.Bool // it waits for the consumer, not for new messages

	reader  *transcode.Reader
	behind  bool   // reportMissed has logged
	turn    *turn  // spans the batches of a chunk, so that they share a write
	offset  uint64 // of the message being loaded
	batch   []*message.Message
	bytes   int
	walker  transcode.Walker
	decoder transcode.OffsetDecoder
	chunks  transcode.Native
}

// startFeed begins reading. source.mu is held.
func (k *streamCursor) startFeed(start stream.Start) {
	if k.source.stream.stopped {
		return
	}
	f := &streamFeed{streamCursor: k, signal: make(chan struct{}, 1)}
	f.walker = transcode.Walker{Filters: k.filters, BeforeWait: f.flush}
	f.decoder.Source = &k.source.stream.source
	f.reader = f.decoder.Source.NewReader(start, f.wake)
	f.from = f.reader.From
	k.loaded.Store(f.from)
	k.feed.Store(f)
	k.source.noteChange() // the consumer may start with a lag
	k.source.b.streams.feeds.Go(f.run)
}

// stopFeed does not wait for the goroutine, which may be reading. source.mu is held.
func (k *streamCursor) stopFeed() {
	if f := k.feed.Swap(nil); f != nil {
		f.wake()
	}
}

func (f *streamFeed) wake() {
	select {
	case f.signal <- struct{}{}:
	default:
	}
}

func (f *streamFeed) running() bool { return f.feed.Load() == f }

// await blocks until ready is true or the feed is stopped.
func (f *streamFeed) await(ready func() bool) {
	for f.blocked.Store(true); f.running() && !ready(); {
		<-f.signal
	}
	f.blocked.Store(false)
}

func (f *streamFeed) run() {
	defer f.reader.Close()
	defer f.flush()
	defer f.push()
	time.Sleep(subscribeDelay)
	for failing := false; f.running(); {
		f.flush()
		c, err := f.reader.Next()
		f.reportMissed()
		switch {
		case err != nil:
			f.push()
			f.flush()
			f.readFailed(err, failing)
		case c == nil && len(f.batch) > 0:
			f.push() // it may use up a signal, so the reader is asked again
		case c == nil:
			f.loaded.Store(f.reader.Reached)
			f.chunks.Idle()
			<-f.signal
		case f.native != nil:
			f.sendChunk(c)
		default:
			f.loadChunk(c)
		}
		failing = err != nil
	}
}

// reportMissed logs once per consumer. The consumer continues, as in RabbitMQ, because its protocol
// has no error for this.
func (f *streamFeed) reportMissed() {
	if q := f.source; f.reader.Missed > 0 && !f.behind {
		f.behind = true
		q.b.log.Warn("stream consumer skipped messages that retention had removed; consume faster or raise the stream's limits",
			"queue", q.name, "vhost", q.vhost, "messages", f.reader.Missed)
	}
}

func (f *streamFeed) readFailed(err error, repeated bool) {
	if _, damaged := errors.AsType[*stream.Damage](err); damaged {
		f.source.reportCorruptChunk(err)
		return
	}
	q := f.source
	if q.b.counters.ReadErrors.Add(1); !repeated {
		q.b.log.Error("cannot read stream; retrying", "queue", q.name, "vhost", q.vhost, "error", err)
	}
	select {
	case <-f.signal:
	case <-time.After(feedRetry):
	}
}

func (q *Queue) reportCorruptChunk(err error) {
	q.b.log.Error("stream consumer skipped a corrupt chunk; check the disk and run firemq doctor",
		"queue", q.name, "vhost", q.vhost, "error", err)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.fault().Corrupt++
}

// loadChunk converts the wanted entries of a chunk to messages.
func (f *streamFeed) loadChunk(c *stream.Chunk) {
	w := &f.walker
	w.Start(c, f.reader.From)
	for f.running() && w.Next() {
		f.offset = w.Offset
		if w.Err != nil {
			f.source.reportCorruptChunk(w.Err)
		} else {
			f.load(c, w.Entry)
		}
	}
	f.offset = w.End
	w.Close()
	if len(f.batch) == 0 || f.filters != nil || f.match != nil { // the next match may be far away
		f.push()
	}
}

// decode converts the entry at f.offset to a message.
func (f *streamFeed) decode(kind stream.Kind, entry []byte) (*message.Message, error) {
	if f.ownOffsets {
		return f.decoder.Message(f.decoder.Source, kind, entry)
	}
	return f.decoder.MessageAt(f.offset, kind, entry)
}

func (f *streamFeed) load(c *stream.Chunk, entry []byte) {
	if len(f.batch) >= feedBatch || f.bytes >= feedBytes {
		f.push()
	}
	m, err := f.decode(c.Kind, entry)
	if err != nil {
		f.source.reportCorruptChunk(err)
		return
	}
	if f.match != nil && !f.match(m) {
		m.Release()
		return
	}
	m.Expiration, m.Delay, m.Taken = -1, 0, c.Timestamp // the buffer must not expire or delay it
	m.SetPosition(f.offset)                             // free for this use, because it is not journaled
	f.batch, f.bytes = append(f.batch, m), f.bytes+len(m.Bytes())
}

// push moves the batch to the buffer, dispatches it, and waits until the buffer takes more.
func (f *streamFeed) push() {
	q := f.buffer
	if f.turn == nil {
		f.turn = q.b.newTurn()
	}
	t := f.turn
	q.mu.Lock()
	for _, m := range f.batch {
		if q.deleted {
			m.Release()
		} else {
			q.sm.Publish(m, false, t.now, &t.fx)
		}
	}
	if f.buffered += f.bytes; f.offset > 0 {
		f.loaded.Store(max(f.offset, f.reader.From))
	}
	if !q.deleted {
		q.dispatch(t)
	}
	more := f.needsMore()
	q.mu.Unlock()
	clear(f.batch)
	f.batch, f.bytes = f.batch[:0], 0
	if more {
		return
	}
	f.flush()
	f.await(func() bool {
		q.mu.Lock()
		defer q.mu.Unlock()
		return f.needsMore()
	})
}

// flush writes the staged deliveries. It must precede every wait.
func (f *streamFeed) flush() {
	if f.turn != nil {
		f.turn.free()
		f.turn = nil
	}
}
