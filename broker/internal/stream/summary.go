package stream

import (
	"fmt"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker/internal/uvarint"
	"github.com/firemq/firemq/internal/offload"
)

// The summary of an offloaded segment has what recovery and retention would otherwise download. It is four
// uvarints and some trailer fields. After a repair of the index, it can be empty.
//
//	the number of the segment's offsets
//	1 + recordsAfter
//	1 + the time of its lastMarker, or 0 if that is not known; then that marker's offset
//	the aborted transactions that end in the segment

// summarize returns "" if the segment is gone.
func (l *Log) summarize(g *segment) string {
	l.readRecordTime(g)
	l.mu.Lock()
	defer l.mu.Unlock()
	i := l.indexOf(g)
	if i < 0 {
		return ""
	}
	s, end := &l.segments[i], l.segments[i+1].first
	var marked int64
	if s.marker.known && end <= l.committed.stable() {
		marked = 1 + s.marker.time
	}
	summary := uvarint.Append(nil, end-s.first, uint64(1+s.recordsAfter), uint64(marked), s.marker.offset)
	var within transactions
	for _, list := range l.transactions.aborted {
		from, _ := findMarker(list, s.first)
		to, _ := findMarker(list, end)
		for _, r := range list[from:to] {
			within.abort(r)
		}
	}
	return string(within.appendAborted(summary))
}

// applySummary returns the parts that a segment does not keep.
func (s *segment) applySummary(summary []byte) (end uint64, trailer []byte) {
	if len(summary) == 0 {
		return s.first, nil
	}
	in := uvarint.Reader{Rest: summary}
	end = s.first + in.Next()
	s.recordsAfter = int64(in.Next()) - 1
	marked, offset := int64(in.Next()), in.Next()
	if marked > 0 {
		s.marker = lastMarker{known: true, time: marked - 1, offset: offset}
	}
	return end, in.Rest
}

// scanOffloaded is Scan for the index. local has the sizes of the local files, and loses those that the
// index replaces.
//
// A crash can leave a segment in both places. The local file is then kept, because only a new round
// of offloading can tell whether the bucket is still the right one.
func (s *Set) scanOffloaded(local map[string]int64) error {
	if s.o.Tier == nil {
		return nil
	}
	index := s.o.Tier.Index
	listing := index.Listing()
	room := segmentsByStream(listing, local)
	var summary []byte
	for e := range listing.Entries() {
		id, g, ok := parseName(e.Name)
		if !ok {
			return fmt.Errorf("%w: it has the invalid name %q", offload.ErrDamaged, e.Name)
		}
		l := s.Log(id)
		size, isLocal := local[e.Name]
		if isLocal && size >= e.Size {
			index.Remove(e.Name)
			continue
		}
		if isLocal { // an operator is copying it back, or has been interrupted
			delete(local, e.Name)
		}
		g.size, g.offloaded = e.Size, true
		summary = append(summary[:0], e.Summary...)
		g.applySummary(summary)
		if l.segments == nil {
			l.segments = make([]segment, 0, room[streamOf(e.Name)])
		}
		l.addFile(g)
	}
	return nil
}

func streamOf(name string) string {
	id, _, _ := strings.Cut(name, "-")
	return id
}

// segmentsByStream lets each stream allocate its segments once, which halves the memory of a large start.
func segmentsByStream(listing *offload.Listing, local map[string]int64) map[string]int {
	counts := map[string]int{}
	for e := range listing.Entries() {
		counts[streamOf(e.Name)]++
	}
	for id := range counts {
		counts[id] += 1 + counts[id]/32 // for new segments
	}
	for name := range local {
		counts[streamOf(name)]++
	}
	return counts
}

// scanSummary is scanSegment for an offloaded segment, because no start waits for the bucket.
func (l *Log) scanSummary(s *segment) {
	f, _ := l.set.o.Tier.Index.Lookup(s.name(l.ID))
	next, trailer := s.applySummary([]byte(f.Summary))
	l.applyTrailer(trailer)
	l.appended = end{next: next, timestamp: s.after, lastChunk: max(next, 1) - 1}
}

// storesOffloaded reports whether the journal knows that the offloaded files are complete. Otherwise it is
// older than the index, and recovery must not shorten the files to match it.
func (r *replayed) storesOffloaded(files []segment) bool {
	for _, f := range slices.Backward(files) {
		if !f.offloaded {
			continue
		}
		stored := layOut(r.segments) - r.unstored
		next, _ := slices.BinarySearchFunc(r.segments, f.number+1, compareNumber)
		return f.number <= r.lastExpired || next < len(r.segments) && r.segments[next].base <= stored
	}
	return true
}
