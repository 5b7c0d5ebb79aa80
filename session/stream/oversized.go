package stream

import "github.com/firemq/firemq/broker"

// chunkWatch finds the chunks that are too large for the client. A chunk is sent even if it exceeds
// the negotiated frame size, as in RabbitMQ, and most clients accept that. One that does not loses
// its connection before it returns the chunk's credit. The outbox guards the map.
type chunkWatch map[*broker.Consumer]*chunkProgress

type chunkProgress struct {
	outstanding int // chunks whose credit has not returned
	ahead       int // those up to the first oversized one; 0 if there is none
	oversized   broker.Oversized
}

func (w chunkWatch) sent(c *broker.Consumer, offset uint64, size, limit int) {
	p := w[c]
	if p == nil {
		p = new(chunkProgress)
		w[c] = p
	}
	p.outstanding++
	if size > limit && p.ahead == 0 {
		p.ahead = p.outstanding
		p.oversized = broker.Oversized{Seq: offset, Excess: broker.Excess{Limit: "frame_max", Size: size, Max: limit}}
	}
}

func (w chunkWatch) credited(c *broker.Consumer, chunks int) {
	if p := w[c]; p != nil {
		p.outstanding = max(p.outstanding-chunks, 0)
		p.ahead = max(p.ahead-chunks, 0)
	}
}

// reportOversized is called when the connection is lost.
func (s *Session) reportOversized() {
	for _, c := range s.subscriptions {
		var last chunkProgress
		s.o.Lock()
		if p := s.chunks[c]; p != nil {
			last = *p
		}
		s.o.Unlock()
		if last.ahead > 0 {
			c.ReportOversized(&last.oversized)
		}
	}
}
