package broker

import (
	"errors"
	"time"

	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/internal/transcode"
	"github.com/firemq/firemq/broker/queue"
)

// maxStreamGaps ends a page early, so that a badly damaged stream cannot inflate the response.
const maxStreamGaps = 100

// StreamPage is the part of a Page that only a stream has.
type StreamPage struct {
	First, Next uint64 // the stream stored the offsets from First to Next-1 when the page began
	Gaps        []StreamGap
}

// StreamGap is a range of offsets that a page passed without finding their messages.
type StreamGap struct {
	First, Last uint64
	Damaged     bool // otherwise retention removed them
}

// streamBrowser reads one page on the caller's goroutine. It uses a stream.Reader as a consumer does,
// so it bisects to its start and reads without a lock. It holds one chunk, one expanded batch and one
// message at a time.
type streamBrowser struct {
	q       *Queue
	args    *Browse
	each    func(*Browsed) bool
	began   time.Time
	page    Page
	next    uint64 // the offset to examine next
	full    bool
	decoder transcode.Decoder
}

// browseStream shows the messages that were committed when it was called.
func (q *Queue) browseStream(a *Browse, each func(*Browsed) bool) (Page, *Error) {
	if a.From.Stage != StageStored && a.From != Before(StageReady) {
		return Page{Next: a.From}, refuse(PreconditionFailed,
			"stream %s has only stored messages; omit the state, and use only cursors of this stream", queueName(q.name, q.vhost))
	}
	stats := q.stream.log.Stats()
	stats.Next = stats.Stable // like a consumer, it does not see open transactions
	b := streamBrowser{q: q, args: a, each: each, began: time.Now()}
	b.page.Stream = &StreamPage{First: stats.First, Next: stats.Next}
	err := b.read(a.streamStart(&stats))
	b.page.Next = Cursor{StageStored, queue.Place{Seq: b.next}}
	b.page.More = b.next < stats.Next
	if err == nil {
		return b.page, nil
	}
	q.b.log.Error("cannot browse stream", "queue", q.name, "vhost", q.vhost, "error", err)
	if b.page.Scanned > 0 { // the request for the next page reports the error
		return b.page, nil
	}
	return b.page, refuse(ResourceError,
		"cannot read stream %s from disk; see the broker's log, check the disk and run firemq doctor", queueName(q.name, q.vhost))
}

// streamStart resolves the start of a page to an offset or a time.
func (a *Browse) streamStart(s *StreamStats) StreamStart {
	offset := s.First
	switch {
	case a.From.Stage == StageStored && a.From != Before(StageStored):
		offset = a.From.place.Seq
	case a.Start == nil:
	case a.Start.Origin == FromTime:
		return *a.Start
	case a.Start.Origin == FromOffset:
		offset = a.Start.Value
	case a.Start.Origin == FromNext:
		offset = s.Next
	case a.Start.Origin == FromLast:
		offset = s.Next - min(uint64(a.Limit), s.Next-s.First)
	}
	return StreamStart{Origin: FromOffset, Value: offset}
}

func (b *streamBrowser) read(start StreamStart) error {
	end := b.page.Stream.Next
	if start.Origin == FromOffset && start.Value >= end {
		b.next = end
		return nil
	}
	reader := b.q.stream.source.NewReader(start, func() {})
	defer reader.Close()
	b.next = min(reader.From, end)
	for located := start.Origin == FromOffset; !b.full && b.next < end; {
		c, err := reader.Next()
		_, damaged := errors.AsType[*stream.Damage](err)
		if damaged { // the next intact chunk tells which offsets are missing
			b.logDamage(err)
			continue
		}
		if err != nil {
			return err
		}
		if !located {
			b.next = min(max(reader.Passed, b.page.Stream.First), end)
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
func (b *streamBrowser) skipMissing(reader *transcode.Reader, to uint64) {
	if b.next >= to {
		return
	}
	b.addGap(min(b.q.stream.log.Stats().First, to), false)
	b.addGap(min(reader.Lost, to), true)
	b.next = to // the other offsets are compacted, aborted or markers
}

func (b *streamBrowser) addGap(to uint64, damaged bool) {
	if to <= b.next {
		return
	}
	s := b.page.Stream
	s.Gaps = append(s.Gaps, StreamGap{First: b.next, Last: to - 1, Damaged: damaged})
	b.next = to
	b.full = b.full || len(s.Gaps) >= maxStreamGaps
}

func (b *streamBrowser) logDamage(err error) {
	b.q.b.log.Error("browsing skipped a corrupt stream chunk; check the disk and run firemq doctor",
		"queue", b.q.name, "vhost", b.q.vhost, "error", err)
}

// showChunk examines the messages of a chunk from b.next on.
func (b *streamBrowser) showChunk(c *stream.Chunk) {
	var w transcode.Walker
	w.Start(c, b.next)
	defer w.Close()
	for !b.full && b.next < b.page.Stream.Next && w.Next() {
		if w.Err != nil {
			b.logDamage(w.Err)
			b.addGap(w.End, true)
		} else {
			b.show(c, w.Entry)
		}
	}
}

// show examines the message at b.next.
func (b *streamBrowser) show(c *stream.Chunk, entry []byte) {
	msg, err := b.decoder.Message(&b.q.stream.source, c.Kind, entry)
	if err != nil {
		b.logDamage(err)
		b.addGap(b.next+1, true)
		return
	}
	defer msg.Release()
	m := Browsed{Stage: StageStored, Seq: b.next, Msg: msg, Size: len(msg.Body()), Since: c.Timestamp}
	a, p := b.args, &b.page
	b.next++
	p.Scanned++
	if a.Match == nil || a.Match.matches(b.q.b, &m) {
		p.Shown++
		b.full = !b.each(&m) || p.Shown == a.Limit
	}
	b.full = b.full || p.Scanned == a.Scan || a.Time > 0 && time.Since(b.began) > a.Time
}
