package trash

import "slices"

// Hide makes a filter omit the entries with these IDs. It keeps the slice.
func Hide(f *Filter, ids []uint64) {
	slices.Sort(ids)
	f.hidden = &ids
}

func (f *Filter) hides(id uint64) bool {
	if f.hidden == nil {
		return false
	}
	_, found := slices.BinarySearch(*f.hidden, id)
	return found
}
