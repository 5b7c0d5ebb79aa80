package stream

import (
	"cmp"
	"slices"
)

// This file is the part of recovery that concerns compacted segments. A crash or a backup can leave
// a compacted file beside the files that it replaces, or with a journal that still lists those.

func compareNumber(s segment, number uint64) int { return cmp.Compare(s.number, number) }

// dropSuperseded gives up the files that a compacted one replaces. A replacement covers whole
// segments, so the ranges of two files are disjoint or nested.
func (l *Log) dropSuperseded() {
	slices.SortStableFunc(l.segments, func(a, b segment) int {
		return cmp.Or(cmp.Compare(a.number, b.number), cmp.Compare(a.generation, b.generation))
	})
	kept := l.segments[:0]
	for _, s := range l.segments {
		n := len(kept)
		for n > 0 && kept[n-1].generation < s.generation && kept[n-1].firstNumber() >= s.oldest {
			n--
			l.expired = append(l.expired, l.path(&kept[n]))
		}
		if n < len(kept) { // after a killed process, its name may be only in the page cache
			l.set.repairs = append(l.set.repairs, repair{path: l.path(&s), size: s.size})
		}
		kept = append(kept[:n], s)
	}
	l.segments = kept
}

// adopt makes the journal's list follow the files where a replacement was not recorded, or where an
// operator has restored the files that a lost replacement had covered. It reports whether it changed
// the list, and whether the journal still knows the end of the stream.
func (r *replayed) adopt(files []segment) (changed, complete bool) {
	complete = true
	for i := range files {
		f := &files[i]
		from, _ := slices.BinarySearchFunc(r.segments, f.firstNumber(), compareNumber)
		to, listed := slices.BinarySearchFunc(r.segments, f.number, compareNumber)
		if listed {
			to++
		}
		switch {
		case from == to || listed && r.segments[to-1].sameFile(f):
			continue
		case f.generation == 0 && !r.restores(files, i, from):
			continue
		}
		if to == len(r.segments) { // the journal has lost the records of the successor
			complete = false
		}
		s := *f
		if s.first == r.segments[from].first {
			s.skipped = r.segments[from].skipped
		}
		r.segments = slices.Replace(r.segments, from, to, s)
		// A replaced segment was stored completely, and so were all earlier ones.
		r.unstored = min(r.unstored, layOut(r.segments)-r.segments[from].base-s.size)
		r.tail = r.tail[max(int64(len(r.tail))-r.unstored, 0):]
		changed = true
	}
	return changed, complete
}

// restores reports whether the original file files[i] stands in for the listed segment with its
// number. That must be stored completely, so the file cannot be the rest of an uncommitted write.
func (r *replayed) restores(files []segment, i, listed int) bool {
	f, s := &files[i], &r.segments[listed]
	shared := i > 0 && files[i-1].number == f.number || i+1 < len(files) && files[i+1].number == f.number
	stored := layOut(r.segments) - r.unstored
	return !shared && listed+1 < len(r.segments) && s.base+s.size <= stored &&
		f.first >= s.first && f.first <= r.segments[listed+1].first
}

// resumeCompaction follows the recovery of the segments. If they are not as the journal recorded
// them, older messages may have returned, so the next pass starts from the first offset.
func (l *Log) resumeCompaction() {
	l.compaction.removed = 0
	for i := range l.segments {
		l.compaction.removed += l.segments[i].removed
	}
	l.transactions.forgetAborted(l.tracked[cleanKey])
	if !l.described {
		delete(l.tracked, cleanKey)
	}
}
