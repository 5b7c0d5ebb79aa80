package cluster

import (
	"fmt"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/cluster/status"
)

const (
	simTick  = DefaultElectionTimeout / electionTicks
	simEpoch = 500_000 * time.Hour // the true time at the start
)

func (s *simulation) readClocks(n *simNode) reading {
	return reading{wall: simEpoch + s.now + n.clockError, uptime: s.now - n.started}
}

// stepClock sets a node's clock up to ten days off, or corrects it. One node is wrong at a time.
func (s *simulation) stepClock(n *simNode) {
	for _, other := range s.nodes {
		if other.clockError != 0 {
			other.clockError = 0
			return
		}
	}
	if len(s.nodes) >= minRecoverable && s.complete() {
		s.events["clock step"]++
		n.clockError = (time.Minute + time.Duration(s.rng.Int64N(int64(240*time.Hour)))) * time.Duration(1-2*s.rng.IntN(2))
	}
}

// hearClock lets n receive the answer to a report.
func (s *simulation) hearClock(n, peer *simNode) {
	var r report
	peer.clocks.describe(s.readClocks(peer), &r)
	now := s.readClocks(n)
	r.Name, r.Echo = peer.name, now.uptime.Milliseconds()
	n.clocks.observe(now, r)
	n.clocks.compare(now, n.name, s.history.membership)
}

// checkClock verifies that a leader expires nothing early, and prefers no successor with a wrong clock.
func (s *simulation) checkClock(leader *simNode, reachable map[string]report) {
	if leader.clockError != 0 {
		s.events["leader with a wrong clock"]++
	}
	ahead := leader.clocks.correct(s.readClocks(leader)) - (simEpoch + s.now)
	if ahead > status.MaxClockOffset || leader.clocks.proven && ahead < -status.MaxClockOffset {
		s.must(fmt.Errorf("the leader's time is off by %v", ahead))
	}
	if x, found := leader.core.best(reachable, nil); found {
		if n := s.node(x.ID); n != nil && n.clockError != 0 && n.clocks.proven {
			s.must(fmt.Errorf("node %s is chosen for a handover, although its clock is off by %v", n.name, n.clockError))
		}
	}
}

func TestDelayedReportDoesNotChangeTheTime(t *testing.T) {
	m := membership{Members: []member{{Name: "a", Voter: true}, {Name: "b", Voter: true}, {Name: "c", Voter: true}}}
	at := func(uptime time.Duration) reading { return reading{simEpoch + uptime, uptime} }
	k := newClocks(at(0))
	// The node is suspended for a minute before it reads the second answers.
	for _, read := range []time.Duration{time.Second, time.Minute} {
		for _, name := range []string{"b", "c"} {
			k.observe(at(read), report{Name: name, Time: at(time.Second).wall.Milliseconds(), Echo: 1000})
		}
		k.compare(at(read), "a", m)
		if offset := k.offset(at(read)); offset != 0 {
			t.Errorf("the offset is %v after %v", offset, read)
		}
	}
}

func TestOwnClockDoesNotOverruleAProvenTime(t *testing.T) {
	m := membership{Members: []member{{Name: "a", Voter: true}, {Name: "b", Voter: true}, {Name: "c", Voter: true}}}
	now := reading{wall: simEpoch + time.Hour}
	k := newClocks(now)
	k.observe(now, report{Name: "learner", Time: simEpoch.Milliseconds(), ClockProven: true})
	k.compare(now, "a", m)
	if offset := k.offset(now); offset != time.Hour {
		t.Errorf("the offset is %v", offset)
	}
}
