package cluster

import (
	"testing"
	"time"
)

// movesWithin counts the moves to a preferred node that is healthy for uptime after each start, and
// then crashes.
func movesWithin(period, uptime time.Duration) (moves int) {
	var p placement
	start, leads := time.Unix(0, 0), false
	for elapsed := time.Duration(0); elapsed < period; elapsed += time.Second {
		leads = leads && elapsed%uptime != 0
		p.observe(start.Add(elapsed), leads, false)
		process := ""
		if !leads {
			process = elapsed.Truncate(uptime).String()
		}
		if p.due(start.Add(elapsed), process) {
			leads = true
			moves++
		}
	}
	return moves
}

func TestPlacementBacksOffFromACrashingNode(t *testing.T) {
	for _, c := range []struct {
		uptime time.Duration
		moves  int
	}{
		{4 * time.Second, 0},
		{time.Minute, 2},
		{8 * time.Minute, 3},
		{6 * time.Hour, 4}, // every restart
		{48 * time.Hour, 1},
	} {
		if got := movesWithin(24*time.Hour, c.uptime); got != c.moves {
			t.Errorf("crashes every %v: %d moves in a day, want %d", c.uptime, got, c.moves)
		}
	}
}

func TestDrainEndsTheBackoff(t *testing.T) {
	p := placement{losses: 5}
	p.observe(time.Now(), false, true)
	if got := p.wait(); got != settleTime {
		t.Errorf("wait is %v, want %v", got, settleTime)
	}
}
