package flow

import (
	"testing"
	"testing/synctest"
	"time"
)

type testSession struct {
	Pace
	continued chan struct{}
}

func (s *testSession) Suspend()  {}
func (s *testSession) Continue() { s.continued <- struct{}{} }

func millis() int64 { return time.Now().UnixMilli() }

func openSession(cpu *CPU, internal bool) *testSession {
	s := &testSession{continued: make(chan struct{}, 2)}
	s.Open(cpu, s, internal)
	return s
}

// operate runs a turn with one control operation that exceeds any burst.
func (s *testSession) operate() (throttled bool) {
	s.CountOperation(millis)
	s.AdjustTime(time.Hour)
	s.EndTurn()
	return s.Suspended()
}

func TestTurnEndsAtItsBudget(t *testing.T) {
	const fanout = 2 * expensivePublish
	s := openSession(NewCPU(millis), false)
	for turn, want := range []int{TurnBudget / fanout / firstTurnFactor, TurnBudget / fanout} {
		publishes := 0
		for ; !s.Suspended() && publishes <= want; publishes++ {
			s.Charge(s.PublishCost(fanout))
		}
		s.EndTurn()
		if publishes != want || len(s.continued) != turn+1 {
			t.Errorf("turn %d: %d publishes, want %d; continued %d times", turn, publishes, want, len(s.continued))
		}
	}
	internal := openSession(s.cpu, true)
	internal.Charge(TurnBudget)
	if internal.Suspended() {
		t.Error("an internal connection is suspended")
	}
}

func TestOperationsAreThrottledOnlyBesideOtherTraffic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cpu := NewCPU(millis)
		s, other := openSession(cpu, false), openSession(cpu, false)
		expect := func(when string, want bool) {
			t.Helper()
			throttled := s.operate()
			if throttled != want {
				t.Fatalf("%s: throttled %t", when, throttled)
			}
		}
		expect("idle broker", false)
		s.NoteTraffic(millis())
		expect("own traffic", false)
		other.NoteTraffic(millis())
		s.CountMessages(1, millis())
		for range ExemptionsPerMessage {
			expect("exempt", false)
		}
		expect("other traffic", true)

		start := time.Now()
		<-s.continued
		if waited := time.Since(start); waited != MaxDelay {
			t.Errorf("continued after %v", waited)
		}
		other.NoteTraffic(millis())
		expect("again", true)
		s.Close()
		running := s.timer.Stop()
		if running || cpu.Throttled() != 0 {
			t.Error("a closed connection still has a timer")
		}
	})
}
