package broker

import (
	"testing"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/dataformat"
)

func TestPausedQueueKeepsItsMessages(t *testing.T) {
	for _, kind := range []string{"classic", "quorum"} {
		n := newTestNode(t)
		n.declare(QueueDeclare{Name: "q", Durable: true, Args: table.Table{word("x-queue-type", kind), number("x-max-length", 2)}})
		n.consume(ConsumeArgs{Queue: "q"})
		n.ok(n.PauseQueue("q", true))
		n.put("q", "dropped a b")
		for _, restart := range []func(){func() {}, n.powerCut, n.restart} {
			restart()
			n.consume(ConsumeArgs{Queue: "q"})
			n.commit()
			if body, found := n.get("q"); found || len(n.sink.bodies()) > 0 || n.view("q").Ready != 2 {
				t.Fatalf("%s: got %q, and %d messages are ready", kind, body, n.view("q").Ready)
			}
		}
		n.ok(n.PauseQueue("q", false))
		n.commit()
		n.await(2)
		eq(t, "deliveries", n.sink.bodies(), []string{"a", "b"})
		n.powerCut()
		if q, _ := n.readable("q"); q.Paused() {
			t.Errorf("%s: the queue is paused again", kind)
		}
		n.format.Store(dataformat.PausedQueues - 1)
		if e := n.PauseQueue("q", true); e == nil || e.Kind != PreconditionFailed {
			t.Errorf("during a rolling upgrade: got %v", e)
		}
	}
}
