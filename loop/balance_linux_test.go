//go:build linux && !poll_opt

package loop

import (
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/tier"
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

func TestSaturatedLoopsClaimDifferentTargets(t *testing.T) {
	const now = time.Hour
	var e gnetEngine
	for i, load := range []int64{100, 40, 70, 0} {
		l := &eventLoop{index: i}
		l.balancer.load.Store(load)
		l.balancer.measured.Store(int64(now))
		e.loops = append(e.loops, l)
	}
	got := []*eventLoop{e.claimTarget(now), e.claimTarget(now), e.claimTarget(now), e.claimTarget(now + claimTime)}
	if want := []*eventLoop{e.loops[3], e.loops[1], nil, e.loops[3]}; !slices.Equal(got, want) {
		t.Errorf("targets %v, want %v", got, want)
	}
}

// Sessions block on a timer instead of computing, which models a core for each loop. The load is 3.6
// loops, so four loops carry its whole rate but are saturated.
func TestFixedRateSpreadsUntilNoLoopIsSaturated(t *testing.T) {
	tier.Load(t)
	const clients, work, gap = 32, 9 * time.Millisecond, 80 * time.Millisecond
	s := start(t, Options{Log: quiet, Loops: 16})
	addr := listen(t, s, func(*Conn) Session {
		return &funcs{data: func(b []byte) (int, int) {
			<-time.After(work) // the load, which the loop measures in real time
			return len(b), 0
		}}
	})
	var sockets []net.Conn
	for range clients {
		sockets = append(sockets, dial(t, addr))
	}
	var sender sync.WaitGroup
	t.Cleanup(sender.Wait)
	sender.Go(func() {
		pace := time.NewTicker(gap)
		defer pace.Stop()
		for ; t.Context().Err() == nil; <-pace.C {
			for _, nc := range sockets {
				nc.Write([]byte{0})
			}
		}
	})
	since := time.Now()
	must.Eventually(t, "a placement that outlasts its review", func() bool {
		loads := map[*eventLoop]time.Duration{}
		for c := range s.Conns() {
			l := c.tr.(*gnetTCP).loop.Load()
			loads[l] += work
			if 100*loads[l]/gap >= saturatedLoad {
				since = time.Now()
			}
		}
		return time.Since(since) > 3*reviewWindows*loadWindow
	})
}
