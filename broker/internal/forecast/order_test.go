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

func TestLettersThatCanCauseSeveralLossesAreFollowed(t *testing.T) {
	for _, c := range []struct{ name, queues, want string }{
		{
			"refused into a byte limit",
			"a has=x size=3; b max=0 overflow=reject-publish-dlx dlx=c; c has=uvw max-length-bytes=3",
			"a loses 1, a may forward 1, c loses 3",
		},
		{
			"cycle with a byte limit",
			"a has=x size=3; b has=uvw max-length-bytes=3 dlx=a",
			"a forwards 1, a loses 3, b forwards 3",
		},
	} {
		f := New(1)
		changePolicies(f, topology(c.queues), "a max=0 dlx=b:xxx")
		if got := summary(f); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

// The relay b forwards u and then v, so c keeps v and only u needs a target.
func TestGuardReliesOnTheOrderOfARelay(t *testing.T) {
	_, moved := move(topology("from has=vw; a max=0 dlx=b; b has=u max=1 dlx=c; c max=1 dlx=d:u; d"))
	if moved != 2 {
		t.Errorf("the guard has stopped after %d of 2 messages", moved)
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
