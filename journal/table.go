package journal

import "slices"

// table finds a position's segment without a lock. Readers see immutable tables: the holder of
// Journal.mu appends past their length or makes a copy, and stores a new one.
type table struct{ entries []tableEntry } // ascending

// tableEntry has the numbers from s.number up to end, which are several for an oversize segment.
type tableEntry struct {
	end uint64
	s   *segment
}

// search returns the index of the first entry that ends after number.
func (t *table) search(number uint64) int {
	low, high := 0, len(t.entries)
	for low < high {
		if middle := (low + high) >> 1; t.entries[middle].end <= number {
			low = middle + 1
		} else {
			high = middle
		}
	}
	return low
}

func (t *table) find(number uint64) *segment {
	if i := t.search(number); i < len(t.entries) && t.entries[i].s.number <= number {
		return t.entries[i].s
	}
	return nil
}

// add returns a table in which s has the given count of numbers.
func (t *table) add(s *segment, slots uint64) *table {
	i, entry := t.search(s.number), tableEntry{s.number + slots, s}
	if i == len(t.entries) {
		return &table{append(t.entries, entry)}
	}
	rest := t.entries[i:]
	if rest[0].s == s {
		rest = rest[1:]
	}
	return &table{slices.Concat(t.entries[:i], []tableEntry{entry}, rest)}
}

// drop returns a table without s.
func (t *table) drop(s *segment) *table {
	i := t.search(s.number)
	if i == 0 {
		return &table{t.entries[1:]}
	}
	return &table{slices.Concat(t.entries[:i], t.entries[i+1:])}
}

// oldest returns nil for an empty table.
func (t *table) oldest() *segment {
	if len(t.entries) == 0 {
		return nil
	}
	return t.entries[0].s
}

// each calls f for each segment, oldest first.
func (t *table) each(f func(*segment)) {
	for _, e := range t.entries {
		f(e.s)
	}
}

func (t *table) contains(match func(*segment) bool) bool {
	return slices.ContainsFunc(t.entries, func(e tableEntry) bool { return match(e.s) })
}

// numbers returns the numbers of the segments that match.
func (t *table) numbers(match func(*segment) bool) (set SegmentSet) {
	for _, e := range t.entries {
		switch last := len(set) - 1; {
		case !match(e.s):
		case last >= 0 && set[last].Last+1 == e.s.number:
			set[last].Last++
		default:
			set = append(set, SegmentRange{e.s.number, e.s.number})
		}
	}
	return set
}
