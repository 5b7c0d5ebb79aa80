package stream

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/frames/chunk"
	wire "github.com/firemq/firemq/internal/frames/stream"
)

// maxExpandedFrame limits the uncompressed size of all batches in one frame.
const maxExpandedFrame = 256 << 20

// pendingID is an entry that awaits its confirm.
type pendingID struct {
	id        uint64
	publisher *broker.StreamPublisher // nil once it is closed, because the client may reuse its ID
}

func (s *Session) declarePublisher(r *request) {
	id, name, stream := r.U8(), r.Text(), r.Text()
	if !r.Valid() {
		return
	}
	for _, p := range s.publishers {
		if p.ID == id || name != "" && p.Name == name && p.Stream == stream {
			s.send(s.result(s.code(invalid("the connection already has a publisher with this ID or name"))))
			return
		}
	}
	p, e := s.ch.OpenPublisher(id, stream, name)
	if e == nil {
		s.publishers[id] = p
	}
	s.send(s.result(s.streamCode(stream, e)))
}

func (s *Session) deletePublisher(r *request) {
	switch p := s.publishers[r.U8()]; {
	case !r.Valid():
	case p == nil:
		s.send(s.result(wire.NoPublisher))
	default:
		s.closePublisher(p)
		s.send(s.result(wire.OK))
	}
}

func (s *Session) closePublisher(p *broker.StreamPublisher) {
	p.Close()
	delete(s.publishers, p.ID)
	s.o.Lock()
	defer s.o.Unlock()
	for i := range s.unconfirmed {
		if u := &s.unconfirmed[i]; u.publisher == p {
			u.publisher = nil
		}
	}
}

func (s *Session) querySequence(r *request) {
	if name, stream := r.Text(), r.Text(); r.Valid() {
		sequence, e := s.conn.PublisherSequence(stream, name)
		s.respond(s.result(s.streamCode(stream, e)).U64(sequence))
	}
}

func (s *Session) publish(r *request) {
	id := r.U8()
	entries := r.Entries(s.entries, r.version)
	switch {
	case !r.Valid():
	case s.publishers[id] == nil:
		s.reject(id, entries, wire.NoPublisher)
	case slices.ContainsFunc(entries, func(p chunk.Published) bool { return p.Entry.Compressed() }),
		!s.publishers[id].Reserve(len(r.frame)):
		s.publishCopy(id, r)
	default:
		s.store(id, s.validate(entries))
	}
	clear(entries)
	s.entries = reuse(entries)
}

// publishCopy validates a copy of the frame off the event loop, and stores it when it fits on the disk.
func (s *Session) publishCopy(id uint8, r *request) {
	const beforeEntries = 5 // key, version and publisher ID
	d := wire.NewDecoder(bytes.Clone(r.frame[beforeEntries:]))
	entries := d.Entries(nil, r.version)
	size := len(r.frame)
	var v validated
	s.offload(func() { v = s.validate(entries) }, func() { s.storeWhenFits(id, v, size) })
}

func (s *Session) storeWhenFits(id uint8, v validated, size int) {
	p := s.publishers[id] // nil if its stream has been deleted since
	if p == nil || p.Reserve(size) {
		s.store(id, v)
		return
	}
	records := countRecords(v.accepted)
	s.peer.CountUnstored(records)
	p.Await(size, func(end func()) {
		s.peer.Do(func() {
			defer end()
			if !s.conn.Account().Closed() {
				s.peer.CountUnstored(-records)
				s.storeWhenFits(id, v, size)
				s.peer.EndTurn()
			}
		})
	})
}

func countRecords(entries []chunk.Published) (records int) {
	for _, p := range entries {
		records += p.Entry.Records()
	}
	return records
}

type validated struct {
	accepted, rejected []chunk.Published
	err                error // of the first rejected entry
}

// validate expands every batch once. A stored batch that is invalid or a decompression bomb would
// otherwise reach every consumer of the stream. Any goroutine may call it.
func (s *Session) validate(entries []chunk.Published) validated {
	v, expanded := validated{accepted: entries[:0]}, int64(0)
	for _, p := range entries {
		var err error
		if !p.Entry.IsBatch() {
			err = s.checkSize(p.Entry)
		} else if expanded += min(p.Entry.ExpandedSize(), chunk.MaxExpanded); expanded > maxExpandedFrame {
			err = fmt.Errorf("the batches of one frame expand to more than %d bytes; send fewer per frame", maxExpandedFrame)
		} else if err = v.err; err == nil || !p.Entry.Compressed() { // a failed decoder is costly
			err = s.checkBatch(p.Entry)
		}
		if err == nil {
			v.accepted = append(v.accepted, p)
		} else {
			v.rejected, v.err = append(v.rejected, p), cmp.Or(v.err, err)
		}
	}
	return v
}

func (s *Session) checkSize(e chunk.Entry) error {
	if size := len(e.Message()); size > s.opt.MaxMessageSize {
		return fmt.Errorf("message size %d is larger than the configured maximum of %d", size, s.opt.MaxMessageSize)
	}
	return nil
}

func (s *Session) checkBatch(batch chunk.Entry) error {
	buf, err := batch.Expand()
	if err != nil {
		return err
	}
	defer buf.Release()
	for e, rest := chunk.Cut(buf.B); e != nil && err == nil; e, rest = chunk.Cut(rest) {
		err = s.checkSize(e)
	}
	return err
}

func (s *Session) store(id uint8, v validated) {
	if v.err != nil {
		s.reject(id, v.rejected, s.code(invalid("%v", v.err)))
	}
	p := s.publishers[id]
	if p == nil || len(v.accepted) == 0 {
		s.reject(id, v.accepted, wire.NoPublisher)
		return
	}
	s.o.Lock()
	for i := range v.accepted {
		s.unconfirmed = append(s.unconfirmed, pendingID{v.accepted[i].ID, p})
	}
	s.o.Unlock()
	e := p.Publish(v.accepted, s.published+uint64(len(v.accepted)))
	if e == nil {
		s.published += uint64(len(v.accepted))
		return
	}
	s.o.Lock()
	s.unconfirmed = s.unconfirmed[:len(s.unconfirmed)-len(v.accepted)]
	s.o.Unlock()
	s.reject(id, v.accepted, s.code(e))
}

// idsPerFrame keeps confirms and errors within the client's frame limit.
func (s *Session) idsPerFrame() int { return max(1, int(min(s.info.FrameMax, 32<<10))/16) }

func (s *Session) reject(id uint8, entries []chunk.Published, code wire.Code) {
	s.countError(code)
	if p := s.publishers[id]; p != nil {
		p.CountErrored(len(entries))
	}
	for part := range slices.Chunk(entries, s.idsPerFrame()) {
		f := wire.Begin(s.response, wire.PublishError, 1).U8(id).U32(uint32(len(part)))
		for _, p := range part {
			f = f.U64(p.ID).Code(code)
		}
		s.send(f)
	}
}

func (s sink) Confirm(seq uint64, _ bool) {
	s.peer.Replied()
	count, limit := int(seq-s.confirmed), s.idsPerFrame()
	for due := s.unconfirmed[:count]; len(due) > 0; {
		n := 1
		for n < min(len(due), limit) && due[n].publisher == due[0].publisher {
			n++
		}
		if p := due[0].publisher; p != nil {
			p.CountConfirmed(n)
			b := s.o.Tail(16 + 8*n)
			f := wire.Begin(b[len(b):], wire.PublishConfirm, 1).U8(p.ID).U32(uint32(n))
			for _, u := range due[:n] {
				f = f.U64(u.id)
			}
			s.o.Put(b[:len(b)+len(f.End(0))])
		}
		due = due[n:]
	}
	s.confirmed, s.unconfirmed = seq, slices.Delete(s.unconfirmed, 0, count)
	if len(s.unconfirmed) == 0 && cap(s.unconfirmed) > 8*keptItems {
		s.unconfirmed = nil
	}
}
