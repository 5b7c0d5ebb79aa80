package cluster

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/seeded"
)

const millisecond = time.Millisecond

// stallPattern returns when work that is due at a time can proceed.
type stallPattern func(at time.Duration) time.Duration

func neverStalls(at time.Duration) time.Duration { return at }

// stallsOf draws each gap and the stall after it from next.
func stallsOf(next func() (gap, stall time.Duration)) stallPattern {
	edges := []time.Duration{0} // a stall begins at each odd index
	return func(at time.Duration) time.Duration {
		for end := edges[len(edges)-1]; end <= at; end = edges[len(edges)-1] {
			gap, stall := next()
			edges = append(edges, end+gap, end+gap+stall)
		}
		following, _ := slices.BinarySearch(edges, at+1)
		if following%2 == 1 {
			return at
		}
		return edges[following]
	}
}

func regularStalls(stall, gap time.Duration) stallPattern {
	return stallsOf(func() (time.Duration, time.Duration) { return gap, stall })
}

// randomStalls has exponential gaps, so it includes both quiet spells and clusters of stalls.
func randomStalls(random *rand.Rand, stall, gap time.Duration) stallPattern {
	return stallsOf(func() (time.Duration, time.Duration) {
		return exponential(random, gap), between(random, stall/2, 3*stall/2)
	})
}

func (p stallPattern) during(from, to time.Duration) stallPattern {
	return func(at time.Duration) time.Duration {
		if at < from || at >= to {
			return at
		}
		return p(at)
	}
}

func exponential(random *rand.Rand, mean time.Duration) time.Duration {
	return time.Duration(random.ExpFloat64() * float64(mean))
}

func between(random *rand.Rand, low, high time.Duration) time.Duration {
	return low + time.Duration(random.Int64N(int64(high-low)+1))
}

// stallNode models the Raft goroutine and the watchdog of one node.
type stallNode struct {
	log, files, cpu stallPattern
	latency         time.Duration // of a write, in addition to 1 ms per syncUnit
	bytes           int           // of a write
	lags            bool
	older           bool // it reports no commitWait

	diskSpeed
	now, nextReading, nextWatch time.Duration
	reported                    time.Duration // when its disk first counted as slow, or 0
}

// write advances the node's clock by a pause and one write.
func (n *stallNode) write(pause time.Duration) {
	due := n.cpu(n.now + pause)
	began := n.files(due)
	n.waits.applying += began - due
	n.now = n.cpu(n.log(began) + n.latency + millisecond + millisecond*time.Duration(n.bytes)/syncUnit)
	n.noteWrite(time.Unix(0, 0).Add(n.now), n.now-began, n.bytes)
}

// stallCluster is a cluster whose first node leads first.
type stallCluster struct {
	nodes []*stallNode
	pause time.Duration // the mean time between two writes
}

type stallHandover struct {
	at time.Duration
	to int
}

func newStallCluster(pause time.Duration, logs ...stallPattern) *stallCluster {
	c := &stallCluster{pause: pause}
	for _, log := range logs {
		c.nodes = append(c.nodes, &stallNode{log: log, files: neverStalls, cpu: neverStalls})
	}
	return c
}

// run always advances the node whose clock is earliest. A node takes no reading during a write.
func (c *stallCluster) run(random *rand.Rand, length time.Duration) (handovers []stallHandover) {
	var m membership
	lag := map[uint64]int64{}
	for i, n := range c.nodes {
		m.Members = append(m.Members, member{Name: fmt.Sprint(i), ID: uint64(i + 1), Voter: true})
		if n.lags {
			lag[uint64(i+1)] = maxTail
		}
	}
	reports := map[string]report{}
	leader := m.Members[0]
	for {
		n := slices.MinFunc(c.nodes, func(x, y *stallNode) int { return cmp.Compare(x.now, y.now) })
		if n.now >= length {
			return handovers
		}
		for n.now < n.nextReading {
			n.write(exponential(random, c.pause))
			for n.nextWatch <= n.now {
				woke := n.cpu(n.nextWatch)
				n.noteCPUWait(woke - n.nextWatch)
				n.nextWatch = woke + reportInterval + between(random, 0, millisecond)
			}
		}
		n.nextReading = n.now.Truncate(reportInterval) + reportInterval
		x := m.Members[slices.Index(c.nodes, n)]
		now := time.Unix(0, 0).Add(n.now)
		successors := n.compareDisks(x.ID, m, reports, reports[leader.Name])
		n.slowLeaders.observe(now, leader.ID, reports[leader.Name].DiskSlow)
		r := report{diskReport: n.diskReport(), LagBytes: lag}
		if n.older {
			r.CommitWait = commitWait{}
		}
		reports[x.Name] = r
		if r.DiskSlow && n.reported == 0 {
			n.reported = n.now
		}
		due := x == leader && len(successors) > 0 && n.slowLeaders.due(now)
		if due {
			leader = successors[0]
			handovers = append(handovers, stallHandover{n.now, int(leader.ID - 1)})
		}
	}
}

// expect checks the nodes that are ever reported, and the only handover. to is empty if there is none.
func (c *stallCluster) expect(t *testing.T, handovers []stallHandover, reported, to []int, within time.Duration) {
	t.Helper()
	for i, n := range c.nodes {
		if want := slices.Contains(reported, i); (n.reported > 0) != want || n.verdict.slow != want {
			t.Errorf("node %d is reported at %v (0: never), and slow at the end: %t; want %t", i, n.reported, n.verdict.slow, want)
		}
	}
	switch {
	case len(to) == 0 && len(handovers) > 0:
		t.Errorf("handovers %v, want none", handovers)
	case len(to) > 0 && (len(handovers) != 1 || !slices.Contains(to, handovers[0].to) || handovers[0].at > within):
		t.Errorf("handovers %v, want one to a node of %v within %v", handovers, to, within)
	}
}

func TestStallingDisks(t *testing.T) {
	stalls := func() stallPattern { return regularStalls(300*millisecond, 50*millisecond) }
	for _, c := range []struct {
		name         string
		change       func(n []*stallNode)
		reported, to []int
		within       time.Duration
	}{
		{name: "the leader's log", reported: []int{0}, to: []int{1, 2}, within: 35 * time.Second,
			change: func(n []*stallNode) { n[0].log = stalls() }},
		{name: "the leader's data files", reported: []int{0}, to: []int{1, 2}, within: 35 * time.Second,
			change: func(n []*stallNode) { n[0].files = stalls() }},
		{name: "a tenth of the time", reported: []int{0}, to: []int{1, 2}, within: 35 * time.Second,
			change: func(n []*stallNode) { n[0].log = regularStalls(400*millisecond, 3600*millisecond) }},
		{name: "short stalls", reported: []int{0}, to: []int{1, 2}, within: 35 * time.Second,
			change: func(n []*stallNode) { n[0].log = regularStalls(60*millisecond, 20*millisecond) }},
		{name: "full batches", reported: []int{0}, to: []int{1, 2}, within: 35 * time.Second,
			change: func(n []*stallNode) {
				n[0].log = stalls()
				for _, x := range n {
					x.bytes = batchSteps * tailStep
				}
			}},
		{name: "a follower", reported: []int{1},
			change: func(n []*stallNode) { n[1].log = stalls() }},
		{name: "the leader and a follower in phase", reported: []int{0, 1}, to: []int{2}, within: 35 * time.Second,
			change: func(n []*stallNode) {
				n[0].log = stalls()
				n[1].log = stalls()
			}},
		{name: "a follower of a steadily slow leader", reported: []int{0, 1}, to: []int{2}, within: 17 * time.Second,
			change: func(n []*stallNode) {
				n[0].latency = 30 * millisecond
				n[1].log = stalls()
			}},
		{name: "both followers of a steadily slow leader", reported: []int{0, 1, 2},
			change: func(n []*stallNode) {
				n[0].latency = 30 * millisecond
				n[1].log = stalls()
				n[2].log = stalls()
			}},
		{name: "all, until one recovers", reported: []int{0, 1}, to: []int{2}, within: 150 * time.Second,
			change: func(n []*stallNode) {
				n[0].log = stalls()
				n[1].log = stalls()
				n[2].log = stalls().during(0, time.Minute)
			}},
		{name: "the leader, and the followers once a minute", reported: []int{0}, to: []int{1, 2}, within: 35 * time.Second,
			change: func(n []*stallNode) {
				n[0].log = stalls()
				n[1].log = regularStalls(2*time.Second, time.Minute)
				n[2].log = regularStalls(2*time.Second, time.Minute)
			}},
		{name: "one long stall a minute",
			change: func(n []*stallNode) { n[0].log = regularStalls(5*time.Second, time.Minute) }},
		{name: "for a few seconds",
			change: func(n []*stallNode) { n[0].log = stalls().during(time.Minute, 68*time.Second) }},
		{name: "a bulk load with larger batches on the leader",
			change: func(n []*stallNode) {
				// Each disk has the same throughput limit, which lets one write through per gap.
				n[0].bytes = 8 * syncUnit
				n[0].log = regularStalls(240*millisecond, 12*millisecond)
				for _, x := range n[1:] {
					x.bytes = syncUnit
					x.log = regularStalls(28*millisecond, 4*millisecond)
				}
			}},
		{name: "a bulk load that one follower does not receive",
			change: func(n []*stallNode) {
				n[0].log = stalls()
				n[1].log = stalls()
				n[2].lags = true
			}},
		{name: "all, with followers of an older release",
			change: func(n []*stallNode) {
				for i, x := range n {
					x.log = stalls()
					x.older = i > 0
				}
			}},
		{name: "a steadily slow leader with followers of an older release", reported: []int{0}, to: []int{1, 2}, within: 17 * time.Second,
			change: func(n []*stallNode) {
				n[0].latency = 30 * millisecond
				n[1].older = true
				n[2].older = true
			}},
	} {
		t.Run(c.name, func(t *testing.T) {
			cluster := newStallCluster(2*millisecond, neverStalls, neverStalls, neverStalls)
			c.change(cluster.nodes)
			cluster.expect(t, cluster.run(seeded.Rand(t), 5*time.Minute), c.reported, c.to, c.within)
		})
	}
}

// Commits wait for both disks under either leader.
func TestStallingLeaderOfTwoIsReportedAndStays(t *testing.T) {
	c := newStallCluster(2*millisecond, regularStalls(300*millisecond, 50*millisecond), neverStalls)
	c.expect(t, c.run(seeded.Rand(t), 5*time.Minute), []int{0}, nil, 0)
}

func TestDiskRecoversAfterItsStalls(t *testing.T) {
	stalls := regularStalls(300*millisecond, 50*millisecond).during(0, time.Minute)
	c := newStallCluster(2*millisecond, neverStalls, stalls, neverStalls)
	c.run(seeded.Rand(t), 75*time.Second)
	if n := c.nodes[1]; n.reported == 0 || n.verdict.slow {
		t.Errorf("reported at %v, and still slow: %t", n.reported, n.verdict.slow)
	}
}

// forStallPatterns draws a load from 1 to 300 writes per second, and stalls of 200 to 800 ms that take
// from minShare to 90% of the time.
func forStallPatterns(t *testing.T, minShare float64, check func(t *testing.T, random *rand.Rand, pause time.Duration, draw func() stallPattern)) {
	seeded.Each(t, 10, 100, func(t *testing.T, seed uint64) {
		random := rand.New(rand.NewPCG(seed, 0))
		pause := 2 * millisecond << random.IntN(10)
		stall := between(random, 200*millisecond, 800*millisecond)
		share := minShare + (0.9-minShare)*random.Float64()
		gap := time.Duration(float64(stall) * (1 - share) / share)
		regular := random.IntN(2) == 0
		t.Logf("stalls of %v, gaps of %v, regular: %t, %v between writes", stall, gap, regular, pause)
		check(t, random, pause, func() stallPattern {
			if regular {
				return regularStalls(stall, gap)
			}
			return randomStalls(random, stall, gap)
		})
	})
}

func TestLeadershipSettlesOnADiskWithoutStalls(t *testing.T) {
	forStallPatterns(t, 0.4, func(t *testing.T, random *rand.Rand, pause time.Duration, draw func() stallPattern) {
		c := newStallCluster(pause, neverStalls, neverStalls, neverStalls, neverStalls, neverStalls)
		c.nodes = c.nodes[:3+2*random.IntN(2)]
		order := random.Perm(len(c.nodes))
		stalling := order[:1+random.IntN(len(order)-1)]
		for _, i := range stalling {
			c.nodes[i].log = draw()
		}
		var to []int
		if slices.Contains(stalling, 0) {
			to = order[len(stalling):]
		}
		c.expect(t, c.run(random, 10*time.Minute), stalling, to, time.Minute+100*pause)
	})
}

func TestNothingMovesIfAllDisksStall(t *testing.T) {
	forStallPatterns(t, 0.01, func(t *testing.T, random *rand.Rand, pause time.Duration, draw func() stallPattern) {
		c := newStallCluster(pause, draw(), draw(), draw())
		c.expect(t, c.run(random, time.Hour), nil, nil, 0)
	})
}

func TestPausesOfTheProcessAreNoDiskStalls(t *testing.T) {
	forStallPatterns(t, 0.01, func(t *testing.T, random *rand.Rand, pause time.Duration, draw func() stallPattern) {
		c := newStallCluster(pause, neverStalls, neverStalls, neverStalls)
		c.nodes[0].cpu = draw()
		c.expect(t, c.run(random, 10*time.Minute), nil, nil, 0)
	})
}

func TestDiskReportKeepsItsReleasedFields(t *testing.T) {
	var r report
	noError(t, json.Unmarshal([]byte(`{"sync_time":5,"disk_slow":true}`), &r))
	if r.diskReport != (diskReport{SyncTime: 5, DiskSlow: true}) {
		t.Errorf("decoded %+v", r.diskReport)
	}
}
