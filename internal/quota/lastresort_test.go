package quota

import (
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// newStalledModel returns a full vhost after a restart, whose only consumer holds a job that it never
// finishes. The restart has taken half of the reserve.
func newStalledModel(t *testing.T, floods int, size int64) *pipelineModel {
	m := &pipelineModel{t: t, limit: 2 << 20, conns: map[*modelConn]bool{}}
	jobs, unread := m.queue("jobs"), m.queue("unread")
	jobs.ready, jobs.bytes = slices.Repeat([]int64{50_000}, 100), 100*50_000
	for range floods {
		m.sources = append(m.sources, &modelSource{to: unread, size: size, left: math.MaxInt})
	}
	m.restart()
	jobs.unacked++
	jobs.report((*Meter).Set)
	return m
}

// flood lets all sources publish for a period. It calls granted for each loan that opens, before its use.
func (m *pipelineModel) flood(period time.Duration, granted func(*loan)) {
	wasOpen := make([]bool, len(m.sources))
	for range period / simulationStep {
		for i, s := range m.sources {
			m.produce(s)
			wasOpen[i] = s.conn.loan.open.Load()
		}
		time.Sleep(simulationStep)
		synctest.Wait()
		for i, s := range m.sources {
			if l := &s.conn.loan; l.open.Load() && !wasOpen[i] {
				granted(l)
			}
		}
	}
}

// A slow worker needs the time after its grant to finish a job.
func TestLastResortWaitsForAWholeStallAfterEachGrant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newStalledModel(t, 8, 50_000)
		defer m.stop()
		latest, lastResorts := time.Now(), 0
		m.flood(2*time.Minute, func(l *loan) {
			if l.lastResort {
				lastResorts++
				if pause := time.Since(latest); pause < longestStall*tickLength {
					t.Errorf("a loan of the last resort followed another grant after %v", pause)
				}
			}
			latest = time.Now()
		})
		if lastResorts == 0 {
			t.Errorf("there was no loan of the last resort: %s", m.describe())
		}
	})
}

// These messages exceed an ordinary loan, but would fit into one of the last resort.
func TestFloodGetsNoLastResortWhileTheSharedRoomIsLarge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newStalledModel(t, 1, 300_000)
		defer m.stop()
		m.flood(time.Minute, func(*loan) {
			t.Errorf("the flood got a loan: %s", m.describe())
		})
	})
}

// The ceiling of a proven client's last resort is the whole room, even if that is a single byte. If it
// outlasted its loan, isDue would divide by half of that room.
func TestLastResortEndsWithItsLoan(t *testing.T) {
	var space Space
	space.limit.Store(2 << 20)
	space.working.Store(1)
	space.drawn.Store(minReserve - 1)
	l := &loan{repaid: true, lastResort: true, limit: 1, size: 1}
	l.open.Store(true)
	if !l.covers(&space, 0) || l.covers(&space, 1) {
		t.Fatal("the loan does not cover exactly the last byte")
	}
	space.progress.stalled = longestStall
	w := &waiter{space: &space, size: 1, ticks: longestStall}
	if w.isDue(l) || w.mayBorrow(l) {
		t.Error("the client has kept the higher ceiling for an ordinary loan")
	}
}
