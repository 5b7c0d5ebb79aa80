package broker

import (
	"math"

	"github.com/firemq/firemq/broker/internal/browse"
	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/internal/streams"
	"github.com/firemq/firemq/broker/message"
)

// chunkOverhead is an upper estimate of the bytes that a stream stores for a chunk, beside its messages.
const chunkOverhead = 96

func (q *Queue) isLimitedStream() bool { return q.IsStream() && q.stream.Settings().SizeLimit() >= 0 }

// streamRoom tracks the size limit of a stream during an action. The stream itself accepts every
// message, and removes old segments later.
type streamRoom struct {
	bytes int64  // until the limit
	first uint64 // the oldest offset when the request began

	// These are set if bytes protects the transferred messages; see roomIn.
	guarded *stream.Log
	initial int64 // bytes, when the request began
	start   int64 // Log.AppendedBytes at that time
}

func newStreamRoom(q *Queue, s *streams.Settings) *streamRoom {
	stats := q.stream.Log.Stats()
	if s.SizeLimit() < 0 {
		return &streamRoom{bytes: math.MaxInt64, first: stats.First}
	}
	return &streamRoom{bytes: s.SizeLimit() - stats.Bytes, first: stats.First}
}

// Take charges a message, and reports whether it fits.
func (r *streamRoom) Take(m *message.Message) bool {
	if r.guarded != nil {
		r.correct()
	}
	r.bytes -= store.RecordSize(m, 0)
	return r.bytes >= 0
}

func (r *streamRoom) TakeChunk()     { r.bytes -= chunkOverhead }
func (r *streamRoom) Exceeded() bool { return r.bytes < 0 }

// correct applies the stream's real growth, because the estimate in Take omits the headers of chunks
// and segments.
func (r *streamRoom) correct() {
	r.bytes = min(r.bytes, r.initial-(r.guarded.AppendedBytes()-r.start))
}

// roomIn returns the bytes that the transfer may still add to a stream.
//
// Reaching its size limit is the normal state of a stream. GuardLosses therefore protects only the
// transferred messages, of which the first may date from an earlier request.
func (x *transfer) roomIn(q *Queue) *streamRoom {
	if x.streams[q] != nil {
		return x.streams[q]
	}
	room := newStreamRoom(q, q.stream.Settings())
	if x.guardsLosses() && q.isLimitedStream() {
		room.bytes = min(q.stream.Log.Headroom(), browse.StreamRoom(x.From))
		room.guarded = q.stream.Log
		room.initial = room.bytes
		room.start = q.stream.Log.AppendedBytes()
	}
	x.streams[q] = room
	return room
}

// saveStreamRoom passes the smallest room to the next request.
func (x *transfer) saveStreamRoom() {
	bytes := browse.StreamRoom(x.From)
	for _, room := range x.streams {
		if room.guarded != nil {
			room.correct()
			bytes = min(bytes, room.bytes)
		}
	}
	browse.SetStreamRoom(&x.result.Next, bytes)
}

// admitToStream is admit for a stream.
func (x *transfer) admitToStream(q *Queue, m *Browsed) *Error {
	return x.admit(q, x.roomIn(q).Take(m.Msg), 0)
}

// countStreamDrops follows the commit of the transferred messages.
func (x *transfer) countStreamDrops() {
	for q, s := range x.streams {
		if first := q.stream.Log.Stats().First; x.AllowDrops && first > s.first {
			x.result.Dropped += int(q.stream.Log.Gaps().Count(s.first, first))
		}
	}
}
