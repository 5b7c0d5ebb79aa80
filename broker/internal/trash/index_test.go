package trash

import (
	"slices"
	"testing"
)

func TestIndexFindsSourcesByName(t *testing.T) {
	var x Index[int]
	x.Remove("a", 1)
	for source, name := range []string{"a", "b", "a", "c"} {
		x.Add(name, source)
	}
	before := x.Named("a")
	x.Remove("a", 0)
	x.Remove("b", 2)
	x.Remove("c", 3)
	for name, want := range map[string][]int{"a": {2}, "b": {1}, "c": nil, "": {1, 2}} {
		if got := slices.Sorted(slices.Values(x.Named(name))); !slices.Equal(got, want) {
			t.Errorf("%q has %v, want %v", name, got, want)
		}
	}
	if !slices.Equal(before, []int{0, 2}) || len(x.byName) != 2 {
		t.Errorf("an earlier result is now %v, and %d names are left", before, len(x.byName))
	}
}
