package streams

import (
	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/internal/transcode"
	"github.com/firemq/firemq/broker/message"
)

// maxGaps ends a page early, so that a badly damaged stream cannot inflate the response.
const maxGaps = 100

// Extent describes the stream around a page.
type Extent struct {
	First, Next uint64 // the stream stored the offsets from First to Next-1 when the page began
	Gaps        []Gap
}

// Gap is a range of offsets that a page passed without finding their messages.
type Gap struct {
	First, Last uint64
	Damaged     bool // otherwise retention removed them
}

// Visitor gets a message that is valid during the call, with the Unix ms of its storage. It returns
// false to end the page.
type Visitor func(m *message.Message, offset uint64, stored int64) (more bool)

// browser uses a reader as a consumer does, so it bisects to its start and reads without a lock. It
// holds one chunk, one expanded batch and one message at a time.
type browser struct {
	stream  *Stream
	visit   Visitor
	extent  Extent
	next    uint64 // the offset to examine next
	full    bool
	inTrash bool // the stream was deleted before the page began
	decoder transcode.Decoder
}

// Browse visits the messages that were committed when it was called, and returns the offset of the
// next page. With the origin FromLast, the value of start is a number of messages, for which it
// searches while inTime returns true. It reads from disk, and logs an error besides returning it.
func (s *Stream) Browse(start stream.Start, inTime func() bool, visit Visitor) (_ Extent, next uint64, err error) {
	first, stable, _ := s.Offsets()              // like a consumer, it does not see open transactions
	end := uint64(s.Log.Gaps().Last(stable) + 1) // no further page follows for the offsets that a restore has skipped
	inTrash := s.Removed()
	switch start.Origin {
	case stream.FromFirst:
		start = at(first)
	case stream.FromNext:
		start = at(end)
	case stream.FromLast:
		next, err = s.tail(start.Value, end, inTrash, inTime)
		start = at(next)
	}
	b := browser{stream: s, visit: visit, extent: Extent{First: first, Next: end}, next: next, inTrash: inTrash}
	if err == nil {
		err = b.read(start)
	}
	if err != nil && err != stream.ErrDeleted {
		s.logError("cannot browse stream", err)
	}
	return b.extent, b.next, err
}

func at(offset uint64) stream.Start { return stream.Start{Origin: stream.FromOffset, Value: offset} }

func (b *browser) read(start stream.Start) error {
	end := b.extent.Next
	if start.Origin == stream.FromOffset && start.Value >= end {
		b.next = end
		return nil
	}
	reader := b.stream.source.NewReader(start, func() {})
	defer reader.Close()
	reader.InTrash = b.inTrash
	reader.WaitForBucket(nil)
	b.next = min(reader.From, end)
	for located := start.Origin == stream.FromOffset; !b.full && b.next < end; {
		c, err := reader.Next()
		if isDamage(err) { // the next intact chunk tells which offsets are missing
			b.logDamage(err)
			continue
		}
		if err != nil {
			return err
		}
		if !located {
			b.next = min(max(reader.Passed, b.extent.First), end)
			located = true
		}
		if c == nil {
			b.skipMissing(reader, end)
			break
		}
		b.skipMissing(reader, min(max(c.First, reader.From), end))
		b.showChunk(c)
	}
	return nil
}

// skipMissing advances over offsets for which the reader had no chunk.
func (b *browser) skipMissing(reader *transcode.Reader, to uint64) {
	if b.next >= to {
		return
	}
	b.addGap(min(b.stream.Log.Stats().First, to), false)
	b.addGap(min(reader.Lost, to), true)
	b.next = to // the other offsets are compacted, aborted or markers
}

func (b *browser) addGap(to uint64, damaged bool) {
	if to <= b.next {
		return
	}
	s := &b.extent
	if unused := b.stream.Log.Gaps(); unused.Count(b.next, to) > 0 {
		s.Gaps = append(s.Gaps, Gap{First: unused.Skip(b.next), Last: unused.Back(to, 1), Damaged: damaged})
	}
	b.next = to
	b.full = b.full || len(s.Gaps) >= maxGaps
}

// showChunk examines the messages of a chunk from b.next on.
func (b *browser) showChunk(c *stream.Chunk) {
	var w transcode.Walker
	w.Start(c, b.next)
	defer w.Close()
	for !b.full && b.next < b.extent.Next && w.Next() {
		if w.Err != nil {
			b.logDamage(w.Err)
			b.addGap(w.End, true)
		} else {
			b.show(c, w.Entry)
		}
	}
}

func (b *browser) logDamage(err error) {
	if isAcknowledged(err) { // the page shows the gap
		return
	}
	b.stream.logError("browsing skipped a corrupt stream chunk; check the disk and run firemq doctor", err)
}

// show examines the message at b.next.
func (b *browser) show(c *stream.Chunk, entry []byte) {
	m, err := b.decoder.Message(&b.stream.source, c.Kind, entry)
	if err != nil {
		b.logDamage(err)
		b.addGap(b.next+1, true)
		return
	}
	defer m.Release()
	b.full = !b.visit(m, b.next, c.Timestamp)
	b.next++
}
