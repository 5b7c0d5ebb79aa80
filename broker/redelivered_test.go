package broker

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/internal/must"
)

// sealedQueue returns a node whose disk says that the quorum queue q has not delivered its message.
func sealedQueue(t *testing.T) *testNode {
	n := newTestNode(t)
	n.quorum("q")
	n.put("q", "a")
	n.restart()
	return n
}

func TestQuorumDeliveryWaitsForAHungDisk(t *testing.T) {
	n := sealedQueue(t)
	n.syncs.Shut()
	n.consume(ConsumeArgs{Queue: "q"})
	n.end()
	for range 5 {
		n.fireTimers(markMillis)
		if got := n.sink.take(); len(got) > 0 {
			t.Fatalf("delivered %v while the disk still says that nothing was delivered", got)
		}
	}
	n.syncs.Open()
	n.receive(1)
	n.powerCut()
	if got := n.takeAll("q"); got != "a*" && got != "a*1" { // the count may not have been committed
		t.Fatalf("queue q holds %q, want a redelivered message", got)
	}
}

func TestQuorumDeliveryContinuesOnAFullDisk(t *testing.T) {
	n := sealedQueue(t)
	n.diskFull.Store(true)
	defer n.diskFull.Store(false)
	n.consume(ConsumeArgs{Queue: "q"})
	n.end()
	must.Eventually(t, "the stall", n.b.store.Stalled)
	n.fireTimers(markMillis)
	n.receive(1)
}

// loopPeer is a peer on an event loop, which a Get must not block.
type loopPeer struct{ Peer }

func (loopPeer) HoldOutput() bool { return false }
func (loopPeer) ReleaseOutput()   {}

func TestQuorumGetIsRetriedAfterAHungDisk(t *testing.T) {
	n := sealedQueue(t)
	n.ch.peer = loopPeer{n.ch.peer}
	n.syncs.Shut()
	n.expect("q", "")
	if !n.ch.RetryGet() {
		t.Fatal("the get found the queue empty")
	}
	for range 5 {
		n.fireTimers(markMillis)
	}
	n.syncs.Open()
	must.Eventually(t, "the commit", func() bool { return !n.ch.Kept() })
	n.syncs.Shut()
	n.expect("q", "a") // the queue has not sealed its mark again meanwhile
	n.powerCut()
	n.expect("q", "a*")
}

func TestBlockingQuorumGetIsFlaggedAfterPowerCut(t *testing.T) {
	n := sealedQueue(t)
	n.commit()
	before := n.b.store.Committed()
	ok, e := n.ch.Get("q", true, func(*Delivery, int) {
		if n.b.store.Committed() == before {
			t.Error("the message was delivered before any commit")
		}
		n.syncs.Shut()
	})
	n.ok(e)
	if !ok {
		t.Fatal("the get found the queue empty")
	}
	n.powerCut()
	n.expect("q", "a*")
}

func TestStartWaitsForAHungDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestNode(t)
		n.classic("q")
		n.put("q", "a")
		synctest.Wait()
		n.syncs.Shut()
		started := make(chan struct{})
		go func() {
			defer close(started)
			n.b.logStart()
		}()
		select {
		case <-started:
			t.Error("the broker would deliver while the disk still has the record of a clean stop")
		case <-time.After(time.Minute):
		}
		n.syncs.Open()
		<-started
	})
}
