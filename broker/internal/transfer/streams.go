package transfer

import (
	"math"

	"github.com/firemq/firemq/broker/internal/base"
	"github.com/firemq/firemq/broker/internal/browse"
	"github.com/firemq/firemq/broker/internal/forecast"
	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/message"
)

// chunkOverhead is an upper estimate of the bytes that a stream stores for a chunk, beside its messages.
const chunkOverhead = 96

// Log is the part of stream.Log that a Guard reads.
type Log interface {
	Stats() stream.Stats
	Gaps() *stream.Gaps
	Headroom() int64
	AppendedBytes() int64
	SegmentSizes() (header, data int64)
}

// streamRoom tracks the size limit of a stream during an action. The stream itself accepts every
// message, and removes old segments later.
type streamRoom struct {
	log   Log
	bytes int64  // until the limit
	first uint64 // the oldest offset when the request began

	segmentHeader, segmentData int64 // see Log.SegmentSizes; 0 before the first TakeChunk

	// These are set if bytes protects the transferred messages; see Guard.streamRoom.
	guarded bool
	initial int64 // bytes, when the request began
	start   int64 // Log.AppendedBytes at that time
}

// NewStreamRoom returns the space below a size limit. A negative limit is none.
func NewStreamRoom(log Log, sizeLimit int64) forecast.StreamRoom {
	return newStreamRoom(log, sizeLimit)
}

func newStreamRoom(log Log, sizeLimit int64) *streamRoom {
	stats := log.Stats()
	if sizeLimit < 0 {
		return &streamRoom{log: log, bytes: math.MaxInt64, first: stats.First}
	}
	return &streamRoom{log: log, bytes: sizeLimit - stats.Bytes, first: stats.First}
}

// Take charges a message, and reports whether it fits.
func (r *streamRoom) Take(m *message.Message) bool {
	if r.guarded {
		r.correct()
	}
	r.bytes -= store.RecordSize(m, 0)
	return r.bytes >= 0
}

// TakeChunk charges a chunk for m alone, and that chunk's share of a segment's header. correct would
// come too late, because dead letters reach the stream after the transfer has admitted them.
func (r *streamRoom) TakeChunk(m *message.Message) {
	if r.segmentHeader == 0 {
		r.segmentHeader, r.segmentData = r.log.SegmentSizes()
		r.bytes -= r.segmentHeader // of the last segment, which the shares do not cover until it is full
	}
	filled := min(store.RecordSize(m, 0)+chunkOverhead, r.segmentData)
	share := (r.segmentHeader*filled + r.segmentData - 1) / r.segmentData
	r.bytes -= chunkOverhead + share
}

func (r *streamRoom) Exceeded() bool { return r.bytes < 0 }

// correct applies the stream's real growth, because the estimate in Take omits the headers of chunks
// and segments.
func (r *streamRoom) correct() {
	r.bytes = min(r.bytes, r.initial-(r.log.AppendedBytes()-r.start))
}

// streamRoom returns the bytes that the action may still add to a stream.
//
// Reaching its size limit is the normal state of a stream. StopAtLoss therefore protects only the
// transferred messages, of which the first may date from an earlier request.
func (g *Guard) streamRoom(q Queue) *streamRoom {
	if g.streams[q] != nil {
		return g.streams[q]
	}
	r := newStreamRoom(q.StreamLog())
	if g.mode == StopAtLoss && q.IsLimitedStream() {
		r.guarded = true
		r.bytes = min(r.log.Headroom(), browse.StreamRoom(g.from))
		r.initial = r.bytes
		r.start = r.log.AppendedBytes()
	}
	g.streams[q] = r
	return r
}

func (g *Guard) admitToStream(q Queue, m *message.Message) *base.Error {
	return g.admit(q, room{fits: g.streamRoom(q).Take(m)})
}

// saveStreamRoom passes the smallest room to the next request.
func (g *Guard) saveStreamRoom(next *browse.Cursor) {
	bytes := browse.StreamRoom(g.from)
	for _, r := range g.streams {
		if r.guarded {
			r.correct()
			bytes = min(bytes, r.bytes)
		}
	}
	browse.SetStreamRoom(next, bytes)
}

// streamDrops counts the messages that streams have removed since the request began.
func (g *Guard) streamDrops() (n int) {
	for _, r := range g.streams {
		if first := r.log.Stats().First; first > r.first {
			n += int(r.log.Gaps().Count(r.first, first))
		}
	}
	return n
}
