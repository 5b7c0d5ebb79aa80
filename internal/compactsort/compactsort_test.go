package compactsort

import (
	"os"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/firemq/firemq/internal/leak"
)

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }

func TestSortIsStable(t *testing.T) {
	byTens := func(a, b int) int { return a/10 - b/10 }
	rapid.Check(t, func(t *rapid.T) {
		got := rapid.SliceOfN(rapid.IntRange(0, 99), 0, 200).Draw(t, "numbers")
		want := slices.SortedStableFunc(slices.Values(got), byTens)
		Sort(got, byTens)
		if !slices.Equal(got, want) {
			t.Fatalf("got %v, want %v", got, want)
		}
	})
}
