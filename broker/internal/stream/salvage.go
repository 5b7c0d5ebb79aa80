package stream

import (
	"bytes"
	"maps"
	"slices"
)

// This file recovers a stream from the content of its files. That is necessary if they are damaged,
// if the journal is, or if the journal has no stream records yet.

// offsetGap is skipped if the journal may have lost the last messages of a stream. It is more than
// the buffers can have held.
const offsetGap = 1 << 28

// scan finds the end of the stream and its tracked values. It reads from the newest segment with an
// intact state chunk. It reads from the oldest with verifyAll, and to find aborted transactions. It
// also reads the files that are shorter than expected. unrecorded means that only the names of the
// files can reveal a missing part.
func (l *Log) scan(expected []int64, unrecorded, verifyAll bool, r *Recovery) error {
	from := len(l.segments) - 1
	for ; from > 0; from-- {
		if l.segments[from].offloaded {
			continue
		}
		var c Chunk
		file := scanner{log: l, segment: l.segments[from]}
		at, err := file.findChunk(0, &c)
		sufficient := err == nil && at == 0 && c.Kind == state && !c.hasField(earlierAborts)
		file.release()
		if err != nil {
			return err
		}
		if sufficient && !verifyAll {
			break
		}
	}
	for i := range l.segments {
		s, reported := &l.segments[i], len(r.Damaged)
		read := !s.offloaded && (i >= from || s.size < expected[i] || s.size == 0)
		if s.offloaded && i >= from {
			l.scanSummary(s)
		}
		if read {
			if err := l.scanSegment(s, expected[i], i == len(l.segments)-1, r); err != nil {
				return err
			}
		}
		if !unrecorded || i == len(l.segments)-1 {
			continue
		}
		switch next := &l.segments[i+1]; {
		case next.firstNumber() != s.number+1:
			r.Damaged = append(r.Damaged, Damage{File: l.path(next), Reason: "the stream segment before this one is missing"})
		case read && l.appended.next < next.first && len(r.Damaged) == reported:
			r.Damaged = append(r.Damaged, Damage{File: l.path(s), Offset: s.size, Reason: shortSegment})
		}
	}
	return l.locate()
}

func (l *Log) scanSegment(s *segment, expected int64, last bool, r *Recovery) error {
	file := scanner{log: l, segment: *s}
	defer file.release()
	l.appended = end{next: s.first, timestamp: s.after, lastChunk: max(s.first, 1) - 1}
	short := s.size < expected
	proven := expected // all before it was fsynced
	for pos := int64(0); pos < s.size; {
		var c Chunk
		at, err := file.findChunk(pos, &c)
		if err != nil {
			return err
		}
		if at == pos {
			if c.Kind == state {
				r.Definition, l.stateSegment, l.stateSize = bytes.Clone(c.Data), s.number, c.size()
				clear(l.transactions.open)
			}
			l.applyTrailer(c.trailer)
			l.appended.pass(&c.Header)
			proven = max(proven, c.commit)
			pos += c.size()
			continue
		}
		// Damage on one cluster node must not truncate every copy.
		if err := file.verifyReplica(); err != nil {
			return err
		}
		file.release() // the file may have been repaired since it was read
		at, err = file.findChunk(pos, &c)
		if err != nil {
			return err
		}
		if at == pos {
			continue
		}
		synced, err := file.hasCommitAfter(pos)
		if err != nil {
			return err
		}
		torn := last && !synced && pos >= expected // and so never confirmed
		if torn || short && at == s.size {
			s.size = pos
			break
		}
		r.Damaged, pos = append(r.Damaged, Damage{file.path(), pos, at - pos, corruptChunk}), at
		proven = max(proven, pos) // or the damage would have counted as a torn write
	}
	if last && s.generation > 0 { // a compacted file never grows
		l.stateSegment = 0
	}
	if last || short {
		fix := repair{path: file.path(), size: s.size}
		if last && s.generation == 0 { // a compacted file gets its name after its fsync
			fix.unproven = max(0, s.size-proven)
		}
		l.set.repairs = append(l.set.repairs, fix)
	}
	return nil
}

// hasCommitAfter reports whether a later chunk proves that pos was fsynced.
func (s *scanner) hasCommitAfter(pos int64) (bool, error) {
	for next := pos; ; {
		at, h, err := s.findHeader(next)
		if err != nil || at == s.size || h.commit > pos {
			return h.commit > pos, err
		}
		next = at + h.size()
	}
}

// salvage continues a scanned stream after the highest offset that it can have used. j is nil if
// the journal has no record of the stream.
func (l *Log) salvage(j *replayed, r *Recovery) {
	l.described = false
	l.markDirty()
	if l.config.Definition == nil {
		l.config.Definition = r.Definition
	}
	s := l.set
	if s.journaled.Load() && s.damagedAt > 0 && (j == nil || j.changedAt < s.damagedAt) {
		r.Skipped = offsetGap
	}
	if j == nil && r.Skipped == 0 {
		return
	}
	if j != nil {
		if l.appended.next > j.end.next { // the files are newer
			maps.Copy(j.tracked, l.tracked)
		} else {
			l.transactions.open = j.transactions.open
		}
		l.applyTrailer(j.transactions.appendAborted(nil))
		maps.Copy(l.tracked, j.tracked)
		l.applyTrailer(j.producers.appendTo(nil))
		l.stateSegment = 0 // a damaged file never grows again
		l.loadGaps()
		l.appendTail(j.tail)
		if j.end.next > l.appended.next {
			j.end.at = l.appended.at
			l.appended = j.end
		}
	}
	l.startSegment(r.Skipped)
}

// appendTail copies the chunks that the files lack to new segments, with their offsets unchanged.
func (l *Log) appendTail(tail []byte) {
	for len(tail) > 0 {
		h := decodeHeader(tail)
		content := tail[headerSize:h.size()]
		tail = tail[h.size():]
		if h.Records == 0 || h.First < l.appended.next {
			continue
		}
		if l.gaps.Count(l.appended.next, h.First) < h.First-l.appended.next { // no segment has a gap within it
			l.stateSegment = 0
		}
		l.appended.next = h.First
		buf := l.reserve(h.Kind, int(h.dataSize))
		buf.B = append(buf.B, content[:h.dataSize]...)
		l.chunk, l.trailer = h, slices.Clone(content[h.dataSize:])
		l.appended.pass(&h)
		l.closeChunk()
	}
}
