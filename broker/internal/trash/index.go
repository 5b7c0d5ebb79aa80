package trash

import "slices"

// Index finds the sources of entries by their name, so that restoring each of many sources does not
// visit all of them. The zero value is empty.
type Index[T comparable] struct {
	byName map[string][]T
}

// Add adds a source that is not in the index.
func (x *Index[T]) Add(name string, source T) {
	if x.byName == nil {
		x.byName = map[string][]T{}
	}
	x.byName[name] = append(x.byName[name], source)
}

// Remove ignores a source that is not in the index.
func (x *Index[T]) Remove(name string, source T) {
	rest := slices.DeleteFunc(x.byName[name], func(s T) bool { return s == source })
	if len(rest) == 0 {
		delete(x.byName, name)
		return
	}
	x.byName[name] = rest
}

// Named returns a copy of the sources with a name. As in a Filter, "" selects all.
func (x *Index[T]) Named(name string) (sources []T) {
	if name != "" {
		return slices.Clone(x.byName[name])
	}
	sources = make([]T, 0, len(x.byName))
	for _, list := range x.byName {
		sources = append(sources, list...)
	}
	return sources
}
