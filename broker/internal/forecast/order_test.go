package forecast

import (
	"fmt"
	"strings"
	"testing"
)

func TestMergingPathsCountTheWorstOrder(t *testing.T) {
	// The queue c receives x and y directly, and u and v through b.
	const paths = "a has=xy; b has=uv size=2 max=2 dlx=c; "
	const relayed = "a forwards 2, b forwards 2"
	for _, c := range []struct{ name, queues, want string }{
		{"room for all", "c max-length-bytes=6", relayed},
		{"length limit", "c max=3", relayed + ", c loses 1"},
		{"byte limit", "c max-length-bytes=3", relayed + ", c loses 3"},
		{"only older messages leave", "c has=pq size=3 max-length-bytes=9", relayed + ", c loses 1"},
		{"relay", "c max=3 dlx=d; d max=2", relayed + ", c forwards 4, d loses 2"},
		{"relay of older messages", "c has=pq max=5 dlx=d; d", relayed + ", c forwards 1"},
		{"rejecting queue", "c max=3 overflow=reject-publish", relayed + ", c loses 1"},
	} {
		f := New(1)
		changePolicies(f, topology(paths+c.queues), "a max=0 dlx=b,c")
		if got := summary(f); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestTrimsAfterALargeOneHaveNoOrder(t *testing.T) {
	const size = 1 << 20
	for _, c := range []struct{ large, lost int }{{2, 2}, {maxOrderedBytes / size, maxOrderedBytes/size + 2}} {
		queues := fmt.Sprintf("a has=%s size=%d; b has=xyz; c max-length-bytes=%d", strings.Repeat("l", c.large), size, size)
		f := New(1)
		changePolicies(f, topology(queues), "a max=0 dlx=c; b max=0 dlx=c")
		want := fmt.Sprintf("a forwards %d, c loses %d, b forwards 3", c.large, c.lost)
		if got := summary(f); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
