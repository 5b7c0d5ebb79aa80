package cluster

import (
	"testing"
	"time"

	"github.com/firemq/firemq/internal/seeded"
)

// diskReading is one write of a simulated node. The zero value means that it has written nothing.
type diskReading struct {
	took, cpuWait time.Duration
	bytes         int
}

type diskModel func(node int, leads bool, elapsed time.Duration) diskReading

// diskHandovers returns the times of the handovers among three nodes in an hour. Node 0 leads first.
func diskHandovers(model diskModel) (times []time.Duration) {
	m := membership{Members: []member{{Name: "a", ID: 1, Voter: true}, {Name: "b", ID: 2, Voter: true}, {Name: "c", ID: 3, Voter: true}}}
	var nodes [3]diskSpeed
	reports := map[string]report{}
	leader := m.Members[0]
	for elapsed := time.Duration(0); elapsed < time.Hour; elapsed += reportInterval {
		now := time.Unix(0, 0).Add(elapsed)
		for i, x := range m.Members {
			n := &nodes[i]
			r := model(i, x == leader, elapsed)
			if r.took > 0 {
				n.noteWrite(now, r.took+r.cpuWait, r.bytes)
			}
			n.noteCPUWait(r.cpuWait)
			successors := n.compareDisks(x.ID, m, reports, reports[leader.Name])
			n.slowLeaders.observe(now, leader.ID, reports[leader.Name].DiskSlow)
			reports[x.Name] = report{diskReport: n.diskReport()}
			due := x == leader && len(successors) > 0 && n.slowLeaders.due(now)
			if due {
				leader = m.Members[(i+1)%len(nodes)]
				times = append(times, elapsed)
			}
		}
	}
	return times
}

func TestOnlyALeaderWithASlowerDiskHandsOver(t *testing.T) {
	random := seeded.Rand(t)
	about := func(ms float64) time.Duration {
		return time.Duration(ms * (0.7 + 0.3*random.ExpFloat64()) * float64(time.Millisecond))
	}
	slowIf := func(slow bool) diskReading {
		if slow {
			return diskReading{took: about(30)}
		}
		return diskReading{took: about(1)}
	}
	for _, c := range []struct {
		name      string
		handovers int
		model     diskModel
	}{
		{"slow leader", 1, func(node int, _ bool, _ time.Duration) diskReading { return slowIf(node == 0) }},
		{"slow follower", 0, func(node int, _ bool, _ time.Duration) diskReading { return slowIf(node == 1) }},
		{"slow majority", 0, func(node int, _ bool, _ time.Duration) diskReading { return slowIf(node < 2) }},
		{"all slow", 0, func(int, bool, time.Duration) diskReading { return slowIf(true) }},
		// Two handovers are prompt, and the next ones wait for 5, 10 and 20 minutes.
		{"every leader is slow", 5, func(_ int, leads bool, _ time.Duration) diskReading { return slowIf(leads) }},
		{"outliers", 0, func(_ int, leads bool, _ time.Duration) diskReading { return slowIf(leads && random.IntN(2) == 0) }},
		{"bursts", 0, func(_ int, leads bool, at time.Duration) diskReading {
			return slowIf(leads && at%(20*time.Second) < 10*time.Second)
		}},
		{"idle after a burst", 0, func(_ int, leads bool, at time.Duration) diskReading {
			if at > 8*time.Second {
				return diskReading{}
			}
			return slowIf(leads)
		}},
		{"follower that reports no times", 0, func(node int, leads bool, _ time.Duration) diskReading {
			if node == 2 {
				return diskReading{}
			}
			return slowIf(leads)
		}},
		{"leader without CPU time", 0, func(_ int, leads bool, _ time.Duration) diskReading {
			return diskReading{took: about(1), cpuWait: slowIf(leads).took}
		}},
		{"larger batches", 0, func(_ int, leads bool, _ time.Duration) diskReading {
			if leads {
				return diskReading{took: about(80), bytes: 8 * syncUnit}
			}
			return diskReading{took: about(10), bytes: syncUnit}
		}},
		{"all fast", 0, func(_ int, leads bool, _ time.Duration) diskReading {
			return diskReading{took: slowIf(leads).took / 10}
		}},
	} {
		times := diskHandovers(c.model)
		if len(times) != c.handovers || len(times) > 0 && times[0] > 20*time.Second {
			t.Errorf("%s: handovers at %v, want %d with the first within 20 s", c.name, times, c.handovers)
		}
	}
}

// Commits do not wait for a slow follower, so its batches grow with the duration of its fsync.
func TestFollowerWithLargeBatchesIsReportedOnlyIfSlow(t *testing.T) {
	const batch = 8 * tailStep // all that the leader sends without a response
	m := membership{Members: []member{{Name: "a", ID: 1, Voter: true}, {Name: "b", ID: 2, Voter: true}, {Name: "c", ID: 3, Voter: true}}}
	peer := report{diskReport: diskReport{SyncTime: 100 * time.Microsecond}}
	reports := map[string]report{"a": peer, "b": peer}
	for _, c := range []struct {
		name  string
		write diskReading
		slow  bool
	}{
		{"slow fsync", diskReading{took: 200 * time.Millisecond, bytes: batch}, true},
		{"slow fsync and a busy CPU", diskReading{took: 200 * time.Millisecond, cpuWait: 10 * time.Millisecond, bytes: batch / 2}, true},
		{"healthy disk at 125 MiB/s", diskReading{took: 64 * time.Millisecond, bytes: batch}, false},
		{"healthy disk with several waits for a CPU", diskReading{took: 48 * time.Millisecond, cpuWait: 10 * time.Millisecond, bytes: batch}, false},
		{"healthy disk without CPU time", diskReading{took: 8 * time.Millisecond, cpuWait: 200 * time.Millisecond, bytes: batch}, false},
	} {
		var follower diskSpeed
		for elapsed := time.Duration(0); elapsed < 20*time.Second; elapsed += reportInterval {
			follower.noteWrite(time.Unix(0, 0).Add(elapsed), c.write.took+c.write.cpuWait, c.write.bytes)
			follower.noteCPUWait(c.write.cpuWait)
			follower.compareDisks(3, m, reports, peer)
		}
		if slow := follower.diskReport().DiskSlow; slow != c.slow {
			t.Errorf("%s: slow is %t after 20 s, want %t", c.name, slow, c.slow)
		}
	}
}

func TestSlowDiskVerdictExpiresWithoutWrites(t *testing.T) {
	v := diskVerdict{slow: true, score: slowReadings}
	for i := 1; i <= idleReadings; i++ {
		v.observe(0, true)
		if v.slow != (i < idleReadings) {
			t.Fatalf("slow is %t after %d readings", v.slow, i)
		}
	}
}
