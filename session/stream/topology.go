package stream

import (
	"math"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/stream"
)

// streamCode is code for a request about a stream. To clients, other queues do not exist.
func (s *Session) streamCode(name string, e *broker.Error) wire.Code {
	if e != nil && e.Kind != broker.AccessRefused && !s.conn.HasStream(name) {
		return wire.NoStream
	}
	return s.code(e)
}

// createCode is code for the result of a creation.
func (s *Session) createCode(existed bool, e *broker.Error) wire.Code {
	if e == nil && existed {
		return wire.StreamExists
	}
	return s.code(e)
}

func (s *Session) create(r *request) {
	name, arguments := r.Text(), r.Map()
	if r.Valid() {
		s.respondToChange(s.createCode(s.conn.CreateStream(name, arguments)))
	}
}

func (s *Session) delete(r *request) {
	name := r.Text()
	switch e := s.conn.MayConfigureQueue(name); {
	case !r.Valid():
	case e == nil && !s.conn.HasStream(name):
		s.respondToChange(wire.NoStream)
	default:
		_, e = s.conn.DeleteQueue(name, false, false)
		s.respondToChange(s.code(e))
	}
}

// respondToChange also waits for the changes of other clients. A client that repeats a request takes
// "exists already" and "does not exist" for success, so that state must be on disk.
func (s *Session) respondToChange(code wire.Code) {
	s.conn.AwaitTopology()
	s.respond(s.result(code))
}

// metadata reports one node, which leads every stream. Each node of a cluster serves all streams.
func (s *Session) metadata(r *request) {
	names := r.Texts()
	f := wire.Begin(s.response, wire.Metadata|wire.Response, 1).U32(r.correlation).
		U32(1).U16(0).Text(s.opt.Host).U32(uint32(s.opt.Port)).U32(uint32(len(names)))
	for _, name := range names {
		code, leader := wire.OK, uint16(0)
		if !s.conn.HasStream(name) {
			code, leader = wire.NoStream, math.MaxUint16
		}
		f = f.Text(name).Code(code).U16(leader).U32(0)
	}
	if r.Valid() {
		s.send(f)
	}
}

func (s *Session) streamStats(r *request) {
	name := r.Text()
	switch stats, e := s.conn.StreamStats(name); {
	case !r.Valid():
	case e != nil:
		s.send(s.result(s.streamCode(name, e)).U32(0))
	default:
		stats.First = stats.Gaps.Skip(stats.First)
		if stats.First == stats.Next {
			stats.First, stats.LastChunk = math.MaxUint64, math.MaxUint64 // -1
		}
		s.send(s.result(wire.OK).U32(4).Text("first_chunk_id").U64(stats.First).Text("last_chunk_id").U64(stats.LastChunk).
			Text("committed_chunk_id").U64(stats.LastChunk).Text("committed_offset").U64(uint64(stats.Gaps.Last(stats.Next))))
	}
}

// route handles Route and Partitions.
func (s *Session) route(r *request) {
	var key string
	if r.key == wire.Route {
		key = r.Text()
	}
	exchange := r.Text()
	switch {
	case !r.Valid():
	case r.key == wire.Route:
		s.sendStreams(s.ch.RouteToStreams(exchange, key))
	default:
		s.sendStreams(s.conn.Partitions(exchange))
	}
}

func (s *Session) sendStreams(names []string, e *broker.Error) {
	s.send(s.result(s.code(e)).Texts(names...))
}

func (s *Session) createSuperStream(r *request) {
	name, partitions, keys, arguments := r.Text(), r.Texts(), r.Texts(), r.Map()
	if r.Valid() {
		s.respondToChange(s.createCode(s.conn.CreateSuperStream(name, partitions, keys, arguments)))
	}
}

func (s *Session) deleteSuperStream(r *request) {
	name := r.Text()
	if r.Valid() {
		s.respondToChange(s.code(s.conn.DeleteSuperStream(name)))
	}
}
