package broker

import (
	"math"

	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/internal/streams"
	"github.com/firemq/firemq/broker/message"
)

// streamRoom tracks the size limit of a stream during an action. The stream itself accepts every
// message, and removes old segments later.
type streamRoom struct {
	bytes int64  // until the limit
	first uint64 // the oldest offset when the request began
}

func newStreamRoom(q *Queue, s *streams.Settings) *streamRoom {
	stats := q.stream.Log.Stats()
	if s.SizeLimit() < 0 {
		return &streamRoom{math.MaxInt64, stats.First}
	}
	return &streamRoom{s.SizeLimit() - stats.Bytes, stats.First}
}

// take charges a message, and reports whether it fits.
func (r *streamRoom) take(m *message.Message) bool {
	r.bytes -= store.RecordSize(m, 0)
	return r.bytes >= 0
}

// admitToStream is admit for a stream.
func (x *transfer) admitToStream(q *Queue, m *Browsed) *Error {
	if x.streams[q] == nil {
		x.streams[q] = newStreamRoom(q, q.stream.Settings())
	}
	return x.admit(q, x.streams[q].take(m.Msg))
}

// countStreamDrops follows the commit of the transferred messages.
func (x *transfer) countStreamDrops() {
	for q, s := range x.streams {
		if first := q.stream.Log.Stats().First; x.AllowDrops && first > s.first {
			x.result.Dropped += int(first - s.first)
		}
	}
}
