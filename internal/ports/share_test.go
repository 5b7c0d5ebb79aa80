package ports

import (
	"path/filepath"
	"slices"
	"sync"
	"testing"
)

// Nothing listens on the ports, so only the file can keep them apart. Random choices would collide.
func TestSharedPortsAreNotGivenTwice(t *testing.T) {
	defer func(random func() (int, error)) { candidate = random }(candidate)
	Share(filepath.Join(t.TempDir(), "new", "ports"))
	lists := make([][]int, 200)
	var all sync.WaitGroup
	for i := range lists {
		all.Go(func() {
			var err error
			lists[i], err = Free(3)
			if err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	given := slices.Concat(lists...)
	slices.Sort(given)
	if distinct := len(slices.Compact(given)); distinct != 600 {
		t.Errorf("got %d distinct ports, want 600", distinct)
	}
}
