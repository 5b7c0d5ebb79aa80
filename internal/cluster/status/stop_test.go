package status

import (
	"os"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/leak"
)

func TestWhyNeeded(t *testing.T) {
	with := func(change func(*Node)) Node {
		n := Node{Role: Follower, Reachable: true}
		change(&n)
		return n
	}
	healthy := with(func(*Node) {})
	down := with(func(n *Node) { n.Reachable = false })
	asking := with(func(n *Node) { n.AwaitsStop = true })
	stopping := with(func(n *Node) { n.Stopping = true })
	learner := with(func(n *Node) { n.Role = Learner })
	for i, c := range []struct {
		nodes []Node // a, b, c and so on, of which b asks
		want  string
	}{
		{[]Node{healthy, asking, healthy}, ""},
		{[]Node{down, asking, healthy}, "a is unreachable"},
		{[]Node{healthy, asking, learner}, "c is catching up"},
		{[]Node{healthy, asking, with(func(n *Node) { n.Lag, n.LagBytes = 496, 300<<20 })}, "c is catching up"},
		{[]Node{healthy, asking, with(func(n *Node) { n.Damaged = 1 })}, "c has damaged data"},
		{[]Node{down, learner, healthy}, ""},
		{[]Node{down, asking, healthy, healthy, healthy}, ""},
		{[]Node{healthy, asking}, ""},
		{[]Node{learner, asking}, "a is catching up"},

		{[]Node{asking, asking, healthy}, ""},
		{[]Node{healthy, asking, asking}, "c is stopping"},
		{[]Node{stopping, asking, healthy}, "a is stopping"},
		{[]Node{asking, asking, stopping}, ""},
		{[]Node{down, asking, asking}, ""},
		{[]Node{asking, asking, learner}, "c is catching up"},
	} {
		for i := range c.nodes {
			c.nodes[i].Name = string(rune('a' + i))
		}
		got := Cluster{Self: "b", Nodes: c.nodes}.WhyNeeded()
		if !strings.HasSuffix(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("case %d: got %q, want %q", i, got, c.want)
		}
	}
}

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }
