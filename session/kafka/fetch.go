package kafka

import (
	"maps"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	wire "github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/pool"
	"github.com/firemq/firemq/session/internal/driver"
)

const (
	// maxFetch limits the records of a response, unless its first batch is larger. The response then
	// fits into a pooled buffer.
	maxFetch = pool.MaxPooled - 128<<10
	// maxFetchWait bounds the time for which a revoked permission goes unnoticed.
	maxFetchWait = time.Minute
)

var converters = sync.Pool{New: func() any { return new(broker.KafkaConverter) }}

// fetcher reads streams for one connection, on a goroutine that lasts for one request.
type fetcher struct {
	s      *Session
	signal chan struct{} // a partition has new records

	mu      sync.Mutex // held by that goroutine
	cursors map[*broker.Queue]*cursor
	fetches uint64 // so far
	timer   *time.Timer
	closed  bool
}

// cursor is kept for as long as every request asks for its stream.
type cursor struct {
	*broker.KafkaCursor
	lastFetch uint64
}

// fetch is one request.
type fetch struct {
	header             wire.Request
	response           kmsg.FetchResponse
	parts              []fetchPart // those without an error
	failed             bool        // a partition has an error, which is reported without waiting
	minBytes, maxBytes int
	size               int // of the records read so far
	wait               time.Duration
}

type fetchPart struct {
	stream   *broker.Queue
	offset   int64
	maxBytes int
	cursor   *cursor // nil once the partition has an error
	result   *kmsg.FetchResponseTopicPartition
}

// fetch declines fetch sessions by returning the ID 0, so every request names all its partitions.
func (s *Session) fetch(r *kmsg.FetchRequest) {
	if r.SessionEpoch > 0 {
		s.respond(&kmsg.FetchResponse{ErrorCode: wire.FetchSessionIDNotFound})
		return
	}
	job := &fetch{
		header: s.request, maxBytes: min(int(r.MaxBytes), maxFetch), minBytes: int(r.MinBytes),
		wait: min(time.Duration(r.MaxWaitMillis)*time.Millisecond, maxFetchWait),
	}
	for _, t := range r.Topics {
		results := make([]kmsg.FetchResponseTopicPartition, len(t.Partitions))
		for i, p := range t.Partitions {
			result := &results[i]
			result.Default()
			// librdkafka rejects null records.
			result.Partition, result.HighWatermark, result.RecordBatches = p.Partition, -1, []byte{}
			q, e := s.partition(t.Topic, p.Partition, auth.Read)
			if e != nil {
				result.ErrorCode, job.failed = e.Code, true
				continue
			}
			job.parts = append(job.parts, fetchPart{stream: q, offset: p.FetchOffset, maxBytes: int(p.PartitionMaxBytes), result: result})
		}
		job.response.Topics = append(job.response.Topics, kmsg.FetchResponseTopic{Topic: t.Topic, Partitions: results})
	}
	if s.fetcher == nil {
		s.fetcher = &fetcher{s: s, signal: make(chan struct{}, 1), cursors: map[*broker.Queue]*cursor{}, timer: time.NewTimer(0)}
	}
	f, end := s.fetcher, s.wait()
	s.conn.ReadStreams(func() {
		f.run(job)
		end(func() {})
	})
}

func (f *fetcher) wake() {
	select {
	case f.signal <- struct{}{}:
	default:
	}
}

func (f *fetcher) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closed = true
	f.timer.Stop()
	for _, c := range f.cursors {
		c.Close()
	}
}

// run sends the response itself. That keeps the order, because no other response is pending.
func (f *fetcher) run(job *fetch) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return
	}
	defer job.release()
	if f.seek(job) {
		// A client discards its position after this error, so a deposed leader must not send it.
		select {
		case <-f.s.b.Leading():
		case <-f.s.quit:
			return
		}
	}
	f.timer.Reset(job.wait)
	for expired := job.wait <= 0; !f.read(job) && !expired; {
		select {
		case <-f.signal:
		case <-f.timer.C:
			expired = true
		case <-f.s.quit:
			return
		}
	}
	f.send(job)
}

// seek positions the cursors, and reports whether an offset lies beyond the end of its stream.
func (f *fetcher) seek(job *fetch) (beyondEnd bool) {
	f.fetches++
	for i := range job.parts {
		p := &job.parts[i]
		c := f.cursors[p.stream]
		switch _, next := p.stream.StreamRange(); {
		case p.offset < 0 || p.offset > int64(next): // the cursor checks the start, which can move later
			job.fail(p, wire.OffsetOutOfRange)
			beyondEnd = beyondEnd || p.offset > int64(next)
			continue
		case c == nil:
			c = &cursor{KafkaCursor: p.stream.NewKafkaCursor(f.wake)}
			f.cursors[p.stream] = c
		case c.lastFetch == f.fetches: // the request repeats the partition
			job.fail(p, wire.InvalidRequest)
			continue
		}
		p.cursor, c.lastFetch = c, f.fetches
		c.Seek(uint64(p.offset))
	}
	maps.DeleteFunc(f.cursors, func(_ *broker.Queue, c *cursor) bool {
		// Clients omit a partition while they still have records of it to process.
		const keptFetches = 64
		unused := f.fetches-c.lastFetch > keptFetches
		if unused {
			c.Close()
		}
		return unused
	})
	return beyondEnd
}

func (job *fetch) fail(p *fetchPart, code int16) {
	p.result.ErrorCode, job.failed = code, true
}

// read adds what the partitions have now, and reports whether the response is due.
func (f *fetcher) read(job *fetch) (due bool) {
	converter := converters.Get().(*broker.KafkaConverter)
	defer converters.Put(converter)
	for i := range job.parts {
		// The start rotates, because maxFetch is far below the limit that clients expect.
		p := &job.parts[(uint64(i)+f.fetches)%uint64(len(job.parts))]
		if p.cursor == nil {
			continue
		}
		before := p.cursor.Size()
		room := min(p.maxBytes-before, job.maxBytes-job.size)
		more, err := p.cursor.Read(room, job.size == 0, converter)
		job.size += p.cursor.Size() - before
		if err != nil && p.cursor.Size() == 0 {
			job.fail(p, readErrorCode(err))
		}
		due = due || more || err != nil
		if more && job.size > 0 && job.size >= job.maxBytes*3/4 { // further reads would mostly not fit
			break
		}
	}
	return due || job.failed || job.size >= job.minBytes || len(job.parts) == 0
}

func readErrorCode(err error) int16 {
	switch err {
	case broker.ErrOffsetExpired:
		return wire.OffsetOutOfRange
	case broker.ErrStreamDeleted:
		return wire.UnknownTopicOrPartition
	}
	return wire.StorageError
}

func (f *fetcher) send(job *fetch) {
	const perItem = 64 // bytes of a topic's or partition's other fields, at most
	size := job.size + perItem
	for _, t := range job.response.Topics {
		size += len(t.Topic) + perItem*(1+len(t.Partitions))
	}
	for _, p := range job.parts {
		first, next := p.stream.StreamRange() // after the read, so that it covers the records
		if p.result.ErrorCode == 0 {
			p.result.LogStartOffset = min(int64(first), p.offset) // a cursor can finish expired segments
			p.result.HighWatermark, p.result.LastStableOffset = int64(next), int64(next)
		}
		if p.cursor != nil && p.cursor.Size() > 0 {
			p.result.RecordBatches = p.cursor.Data.B
			f.s.ch.CountFetched(p.cursor.KafkaCursor)
		}
	}
	buf := pool.Get(size, pool.Messages)
	buf.B = appendResponse(buf.B[:0], &job.header, &job.response)
	peer := &f.s.peer
	if len(buf.B) < driver.ByReference {
		peer.Send(buf.B)
		buf.Release()
		return
	}
	peer.Lock()
	peer.Ref(buf, buf.B)
	if peer.Unlock() {
		peer.Flush()
	}
}

func (job *fetch) release() {
	for _, p := range job.parts {
		if p.cursor != nil && p.cursor.Data != nil {
			p.cursor.Data.Release()
			p.cursor.Data = nil
		}
	}
}
