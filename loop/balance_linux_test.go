//go:build linux && !poll_opt

package loop

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// An idle loop never ends its window, so its list must not keep a closed connection in memory.
func TestBalancerListsExactlyTheActiveConnections(t *testing.T) {
	var b balancer
	conns := make([]gnetTCP, 8)
	active := map[*gnetTCP]bool{}
	random := rand.New(rand.NewPCG(1, 2))
	for step := range time.Duration(1000) {
		c := &conns[random.IntN(len(conns))]
		if random.IntN(2) == 0 {
			b.charge(c, 1, step, step+1)
			active[c] = true
		} else {
			b.forget(c)
			delete(active, c)
		}
		if len(b.active) != len(active) {
			t.Fatalf("step %d: %d connections are listed, want %d", step, len(b.active), len(active))
		}
		if slices.ContainsFunc(b.active[:cap(b.active)], func(c *gnetTCP) bool { return c != nil && !active[c] }) {
			t.Fatalf("step %d: the list refers to a forgotten connection", step)
		}
	}
}
