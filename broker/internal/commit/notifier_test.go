package commit

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// testNotifier has names as queues. A channel is the position that it waits for.
type testNotifier struct {
	*Notifier[string, Position]
	position atomic.Uint64
	served   chan string // unbuffered, so a pass blocks until the test receives
}

// withNotifier runs a test in which a missing pass is a deadlock, which synctest reports.
func withNotifier(t *testing.T, test func(*testing.T, *testNotifier)) {
	synctest.Test(t, func(t *testing.T) {
		n := &testNotifier{served: make(chan string)}
		n.Notifier = NewNotifier(n.position.Load, func(queues []string, channels []Position, committed Position) {
			for _, q := range queues {
				n.served <- q
			}
			for _, pos := range channels {
				if pos >= committed {
					n.KeepChannel(pos)
				}
			}
		})
		n.Start()
		defer n.Stop()
		test(t, n)
	})
}

func (n *testNotifier) commit(pos Position) {
	n.position.Store(pos)
	n.AfterCommit()
}

func isClosed(c <-chan struct{}) bool {
	synctest.Wait()
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func TestCommitBeforeRegistrationIsNotMissed(t *testing.T) {
	withNotifier(t, func(t *testing.T, n *testNotifier) {
		n.commit(2)
		n.AwaitQueues(1, "q")
		<-n.served
		synctest.Wait()
		n.AwaitChannel(1, 1)
		<-n.Idle()
	})
}

func TestCommitDuringPassCausesAnother(t *testing.T) {
	withNotifier(t, func(t *testing.T, n *testNotifier) {
		n.AwaitChannel(5, 0)
		n.ServeSoon("q")
		synctest.Wait()
		n.commit(6) // must not wait for the blocked pass
		idle := n.Idle()
		if isClosed(idle) {
			t.Error("idle during a pass")
		}
		<-n.served
		<-idle
	})
}

func TestAwait(t *testing.T) {
	withNotifier(t, func(t *testing.T, n *testNotifier) {
		<-n.Await(0, nil)
		var work Work
		work.Begin()
		record, both := n.Await(5, nil), n.Await(5, &work)
		n.commit(5)
		if isClosed(record) {
			t.Error("the wait ended before the commit")
		}
		n.commit(6)
		<-record
		if isClosed(both) {
			t.Error("the wait ended before the work")
		}
		work.End()
		n.Signal()
		<-both
	})
}

func TestNoPassBeforeStart(t *testing.T) {
	n := NewNotifier(func() Position { return 1 }, func(_, _ []int, _ Position) { t.Error("a pass ran during recovery") })
	n.AfterCommit()
}
