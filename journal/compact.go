package journal

import (
	"fmt"
	"slices"
)

// Without summaries (release.go), space is bounded by copying forward. Segments then go in order,
// so one message that nobody takes would
// keep everything behind it. When more than half of the log is waste, the owner of the messages is
// told (Options.OnWaste) and copies those of the oldest segment that are still live to its end:
//
//	for each record of the oldest segment (Records) that is still live:
//	    with what guards its targets locked, so that none is settled meanwhile: Move it
//	after Sync: their owner looks for them at the new place, and frees the old one
//
// A crash leaves both places or the new one, and the later record wins. What settles a message is
// always appended after its last copy, so replay never brings one back.

// Wasteful gives the number of the oldest segment when the log's records come close to twice the
// bytes of its live messages and the given number of segments, and copying the messages of that one
// forward would free it. With the rest of the current segment, the next one and the reserve, the
// disk used is three segments more. Leading segments without live messages count as freed already,
// so that compaction does not wait for the keeper. Any goroutine that does not hold Lock.
func (j *Journal) Wasteful(segments int64) (number uint64, ok bool) {
	if j.dead.Load() || j.stalled.Load() {
		return 0, false
	}
	_, records, live := j.usage()
	j.mu.Lock()
	defer j.mu.Unlock()
	var s *segment
	j.log.Load().each(func(g *segment) {
		switch {
		case s != nil:
		case g.live.Load() > 0 || j.low.Load():
			s = g
		default:
			records -= g.end - headerBytes
		}
	})
	if s == nil || !s.sealed || s.live.Load() <= 0 {
		return 0, false
	}
	// On a full disk what copying takes has to be much less than what it frees.
	if j.low.Load() && s.liveBytes() > j.segSize/4 {
		return 0, false
	}
	// Start early: the log keeps growing while the live messages are copied.
	headroom := min(live/2, 4*j.segSize)
	return s.number, records+headroom > 2*live+segments*j.segSize
}

// LiveBytes returns the size of the live messages in a segment, which copying it would write.
func (j *Journal) LiveBytes(number uint64) int64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	if s := j.log.Load().find(number); s != nil {
		return s.liveBytes()
	}
	return 0
}

// usage gives the bytes that the log's segments take, those of the records in them, and those of its
// live messages. What is not a record is a header, or the end of a segment that the next record did
// not fit into: copying does not save it.
func (j *Journal) usage() (files, records, live int64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.log.Load().each(func(g *segment) {
		files += g.disk()
		records += g.end - headerBytes
		live += g.liveBytes()
	})
	return files, records, live
}

// Records gives f the targets and payload of the message records of a segment, from offset from on (0:
// the first record), until f returns false or the segment ends, and tells where to go on: 0 at the end.
// Only what is committed is given. Checksums are left to Read: what it cannot read was damaged, and so
// may be what f gets. Both slices are valid during the call only. Any goroutine; f must not append.
func (j *Journal) Records(number uint64, from int64, f func(pos Position, targets []Target, payload []byte) bool) (next int64, err error) {
	s := j.log.Load().find(number)
	if s == nil {
		return 0, nil
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	err = s.prepareRead()
	if err == nil {
		next, err = s.eachMessage(max(from, headerBytes), j.committedEnd(s), f)
	}
	if err != nil {
		return 0, fmt.Errorf("read segment %s: %w", s.name, err)
	}
	return next, nil
}

// eachMessage is Records between two file offsets. s.mu is read-locked.
func (s *segment) eachMessage(off, end int64, f func(Position, []Target, []byte) bool) (next int64, err error) {
	buffer := readBuffers.Get().(*[chunkBytes]byte)
	defer readBuffers.Put(buffer)
	data, start := buffer[:0], int64(0) // start is the file offset of data
	// window returns at least n bytes from off on.
	window := func(off, n int64) ([]byte, error) {
		if off+n <= start+int64(len(data)) {
			return data[off-start:], nil
		}
		n = min(max(n, chunkBytes), end-off)
		data, start = slices.Grow(data[:0], int(n))[:n], off
		return data, s.readAt(data, off)
	}
	var targets []Target
	for off+recordHead <= end {
		b, err := window(off, recordHead)
		if err != nil {
			return 0, err
		}
		at, pos := off, s.base+uint64(off)
		h, ok := parseHead(b, at, s.epoch, pos)
		switch {
		case !ok:
			off += alignment
		case h.kind == kindBatch:
			off += recordHead
		default:
			off += padded(h.length)
		}
		if h.kind != kindPublish && h.kind != kindMoved || !h.wellFormed() || h.length > end-at {
			continue
		}
		b, err = window(at, h.length)
		if err != nil {
			return 0, err
		}
		targets = appendTargets(targets[:0], b[recordHead:], h.count)
		if !f(pos, targets, h.payload(b[recordHead:h.length])) {
			return off, nil
		}
	}
	return 0, nil
}
