package broker

import (
	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/internal/store"
)

// streamTarget is a stream that receives messages of a transfer. A stream accepts every message and
// removes old segments later, so the transfer keeps its own account of the room.
type streamTarget struct {
	limited bool
	room    int64  // bytes until the size limit
	first   uint64 // the oldest offset when the request began
}

// admitToStream is admit for a stream. It charges a message that it admits.
func (x *transfer) admitToStream(q *Queue, m *Browsed) *Error {
	s := x.streams[q]
	if s == nil {
		limit, stats := q.stream.Settings().SizeLimit(), q.stream.Log.Stats()
		s = &streamTarget{limited: limit >= 0, room: limit - stats.Bytes, first: stats.First}
		x.streams[q] = s
	}
	s.room -= store.RecordSize(m.Msg, 0)
	if !s.limited || s.room >= 0 {
		return nil
	}
	e := x.admit(q, false)
	if e == nil && x.forecast != nil {
		p := x.forecast.of(q)
		if p.Lost.Total() == 0 {
			p.Note("The loss is an estimate, because a stream removes whole segments.")
		}
		p.Lost[inventory.Stored]++
		x.result.Dropped++
	}
	return e
}

// countStreamDrops follows the commit of the transferred messages.
func (x *transfer) countStreamDrops() {
	for q, s := range x.streams {
		if first := q.stream.Log.Stats().First; x.AllowDrops && first > s.first {
			x.result.Dropped += int(first - s.first)
		}
	}
}
