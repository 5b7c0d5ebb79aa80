// Package offsetlog is the content of the topic __consumer_offsets: a compacted log in memory, with
// committed offsets and the members of groups in Kafka's encoding.
//
// A log has the last record of each key, and a bounded amount of recent records and tombstones. Each
// append does its share of the compaction, so no call takes time in proportion to the log. The
// package has no goroutine, clock or lock.
package offsetlog

import (
	"slices"
	"sort"
)

const (
	// recentBytes of the newest records are not compacted, so a reader that keeps up sees each commit.
	recentBytes = 4 << 20
	// tombstoneBytes bounds the older tombstones. A reader that is further behind misses deletions.
	tombstoneBytes = 32 << 20
	// segmentRecords bounds the records that a removal moves.
	segmentRecords = 256
)

// Log belongs to one goroutine at a time. The records that it returns are immutable.
type Log struct {
	start, end int64
	time       int64       // of the last record
	segments   [][]*Record // in order; none is empty
	compacted  map[Key]*Record
	recent     window
	tombstones window
	changed    chan struct{} // nil unless a reader has asked for it
}

// New returns an empty log whose first record gets the given offset.
func New(start int64) *Log {
	return &Log{
		start: start, end: start, compacted: map[Key]*Record{},
		recent: window{room: recentBytes}, tombstones: window{room: tombstoneBytes},
	}
}

// Append gives r its offset and its time, and keeps it. now is in Unix ms.
func (l *Log) Append(r *Record, now int64) {
	l.time = max(l.time, now) // Search needs the order
	r.Time = l.time
	r.Offset = l.end
	l.end++
	if n := len(l.segments); n == 0 || len(l.segments[n-1]) == segmentRecords {
		l.segments = append(l.segments, make([]*Record, 0, segmentRecords))
	}
	last := &l.segments[len(l.segments)-1]
	*last = append(*last, r)
	l.recent.push(r, l.compact)
	l.Wake()
}

// compact lets r replace its predecessor. A tombstone can expire only afterwards, so its expiry never
// uncovers an older value.
func (l *Log) compact(r *Record) {
	if old := l.compacted[r.Key]; old != nil {
		l.remove(old)
	}
	if r.Value != nil {
		l.compacted[r.Key] = r
		return
	}
	delete(l.compacted, r.Key)
	l.tombstones.push(r, l.remove)
}

// remove merges neighbours that fit into one segment, so segments are half full on average.
func (l *Log) remove(r *Record) {
	s, i := l.find(func(other *Record) bool { return other.Offset >= r.Offset })
	l.segments[s] = slices.Delete(l.segments[s], i, i+1)
	for left := min(s, len(l.segments)-2); left >= max(s-1, 0); left-- {
		if len(l.segments[left])+len(l.segments[left+1]) <= segmentRecords {
			l.segments[left] = append(l.segments[left], l.segments[left+1]...)
			l.segments = slices.Delete(l.segments, left+1, left+2)
		}
	}
}

// find returns the position of the first record that matches, or of the segment after the last. All
// later records must match too.
func (l *Log) find(match func(*Record) bool) (segment, index int) {
	segment = sort.Search(len(l.segments), func(s int) bool { return match(l.segments[s][len(l.segments[s])-1]) })
	if segment < len(l.segments) {
		index = sort.Search(len(l.segments[segment]), func(i int) bool { return match(l.segments[segment][i]) })
	}
	return segment, index
}

// Range returns the log's first offset, and that of the next record.
func (l *Log) Range() (start, end int64) { return l.start, l.end }

// Read returns the next records from an offset on, at most one segment. An offset before the start is
// valid, because it can be a position in an earlier log.
func (l *Log) Read(from int64) Page {
	s, i := l.find(func(r *Record) bool { return r.Offset >= from })
	if s == len(l.segments) {
		return Page{from: from, next: max(from, l.end), time: l.time}
	}
	records := slices.Clone(l.segments[s][i:])
	last := records[len(records)-1]
	return Page{Records: records, from: from, next: last.Offset + 1, time: last.Time}
}

// Search returns the offset and the time of the first record that is not older than a time, or -1 twice.
func (l *Log) Search(time int64) (offset, found int64) {
	s, i := l.find(func(r *Record) bool { return r.Time >= time })
	if s == len(l.segments) {
		return -1, -1
	}
	return l.segments[s][i].Offset, l.segments[s][i].Time
}

// Newest is Search for the highest time.
func (l *Log) Newest() (offset, time int64) { return l.Search(l.time) }

// Changed returns a chan that the next Append or Wake closes.
func (l *Log) Changed() <-chan struct{} {
	if l.changed == nil {
		l.changed = make(chan struct{})
	}
	return l.changed
}

// Wake makes the waiting readers read again.
func (l *Log) Wake() {
	if l.changed != nil {
		close(l.changed)
		l.changed = nil
	}
}

// window has the newest records that fit into a number of bytes, and at least one.
type window struct {
	records []*Record
	room    int
}

func (w *window) push(r *Record, evict func(*Record)) {
	w.records = append(w.records, r)
	w.room -= r.memory()
	for w.room < 0 && len(w.records) > 1 {
		oldest := w.records[0]
		w.records[0] = nil
		w.records = w.records[1:]
		w.room += oldest.memory()
		evict(oldest)
	}
}
