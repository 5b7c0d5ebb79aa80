// Package compactsort sorts slices with one copy of the algorithm for all element types.
// slices.SortFunc adds about 18 KB to the binary for each type, which only hot paths are worth.
package compactsort

import "slices"

// Sort is slices.SortStableFunc. It allocates one int per element.
func Sort[S ~[]E, E any](s S, compare func(a, b E) int) {
	from := permutation(len(s), func(i, j int) int { return compare(s[i], s[j]) })
	for start := range s { // each cycle of the permutation is rotated once
		first, i := s[start], start
		for from[i] != start {
			next := from[i]
			s[i], from[i] = s[next], i
			i = next
		}
		s[i], from[i] = first, i
	}
}

// permutation returns the indices in the order of their elements.
func permutation(n int, compare func(i, j int) int) []int {
	indices := make([]int, n)
	for i := range indices {
		indices[i] = i
	}
	slices.SortFunc(indices, func(i, j int) int {
		if order := compare(i, j); order != 0 {
			return order
		}
		return i - j
	})
	return indices
}
