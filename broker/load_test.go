package broker

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/firemq/firemq/internal/must"
)

// hangNextRead makes one read of the journal wait until resume is called. Other reads succeed.
func (n *testNode) hangNextRead() (hanging <-chan struct{}, resume func()) {
	started, resumed := make(chan struct{}), make(chan struct{})
	n.beforeRead.Store(new(func() {
		close(started)
		<-resumed
	}))
	resume = sync.OnceFunc(func() { close(resumed) })
	n.test.Cleanup(resume)
	return started, resume
}

// endTurn is end without the wait for reads.
func (c *client) endTurn() {
	_, e := c.EndTurn()
	c.ok(e)
}

// pagedNode has "a b c" in the queue slow, and "x y" in other. Both dead-letter to dead.
func pagedNode(t *testing.T) (n *testNode, bystander *client) {
	n = newTestNode(t)
	n.classic("dead")
	n.classic("slow", deadLetterTo("dead")...)
	n.classic("other", deadLetterTo("dead")...)
	n.put("slow", "a b c")
	n.put("other", "x y")
	n.restart()
	return n, connect(t, n.b)
}

// expectService uses the lock of the queue slow, a commit, a checkpoint, and reads for another queue.
func (c *client) expectService() {
	c.t.Helper()
	c.publish("", "slow", "d")
	c.endTurn()
	_, _, err := c.b.store.Checkpoint(false)
	must.Succeed(c.t, err)
	first, tag, _ := c.fetch("other")
	second, _ := c.get("other")
	c.ok(c.ch.Nack(tag, false, false))
	c.endTurn()
	must.Eventually(c.t, "the other queue's dead letter", func() bool { return counts(c.b, "dead").Ready == 1 })
	eq(c.t, "the other queue", []string{first, second}, []string{"x", "y"})
}

func TestHungReadDelaysOnlyItsConsumer(t *testing.T) {
	n, bystander := pagedNode(t)
	hanging, resume := n.hangNextRead()
	n.consume(ConsumeArgs{Queue: "slow"})
	n.endTurn()
	<-hanging
	bystander.expectService()
	eq(t, "deliveries during the read", n.sink.bodies(), nil)
	resume()
	n.end()
	eq(t, "deliveries", n.sink.bodies(), strings.Fields("a b c d"))
}

func TestRequestOnAnEventLoopWaitsForItsRead(t *testing.T) {
	for name, request := range map[string]func(*Channel, func(*Delivery)) (bool, *Error){
		"get": func(ch *Channel, got func(*Delivery)) (bool, *Error) {
			return ch.Get("slow", true, func(d *Delivery, _ int) { got(d) })
		},
		"peek": func(ch *Channel, got func(*Delivery)) (bool, *Error) {
			return ch.Peek("slow", "", func(d *Delivery, _ int, _ string) { got(d) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			n, bystander := pagedNode(t)
			n.Conn.peer = loopPeer{n.Conn.peer}
			hanging, resume := n.hangNextRead()
			found, e := request(n.ch, nil)
			n.ok(e)
			if found || !n.ch.RetryGet() || !n.Kept() {
				t.Fatal("the request was not postponed")
			}
			<-hanging
			bystander.expectService()
			resume()
			body := ""
			for retry := true; retry; retry = n.ch.RetryGet() {
				must.Eventually(t, "the read", func() bool { return !n.Kept() })
				_, e = request(n.ch, func(d *Delivery) { body = string(d.Msg.Body()) })
				n.ok(e)
			}
			eq(t, "the message", []string{body}, []string{"a"})
		})
	}
}

func TestGetIgnoresTheErrorOfAnEarlierRead(t *testing.T) {
	n, bystander := pagedNode(t)
	n.failReads.Store(true)
	hanging, resume := n.hangNextRead()
	n.consume(ConsumeArgs{Queue: "slow"})
	n.endTurn()
	<-hanging
	n.Close() // the read fails after its consumer has left
	resume()
	n.b.reader.Wait()
	n.failReads.Store(false)
	body, _ := bystander.get("slow")
	eq(t, "the message", []string{body}, []string{"a"})
}

// A quorum queue seals its delivery mark during a slow read, so the get also waits for a commit.
func TestGetReportsASlowReadErrorOfAQuorumQueue(t *testing.T) {
	n := newTestNode(t)
	n.quorum("q")
	n.put("q", "a b c")
	n.restart()
	n.Conn.peer = loopPeer{n.Conn.peer}
	n.failReads.Store(true)
	for range 10 {
		if _, e := n.ch.Get("q", true, nil); e != nil {
			return
		}
		if n.ch.getAwaitsRead {
			for range 3 {
				n.elapse(markMillis)
			}
		}
		if !n.ch.RetryGet() {
			t.Fatal("the get was not postponed")
		}
		n.commit()
		n.end()
	}
	t.Fatal("the get repeats its read without end")
}

func TestHungReadDelaysOnlyItsDeadLetters(t *testing.T) {
	for name, then := range map[string]func(n *testNode, resume func()){
		"in order": func(n *testNode, resume func()) {
			resume()
			n.end()
			n.expect("dead", "x a b c")
		},
		"queue deleted": func(n *testNode, resume func()) {
			_, e := n.DeleteQueue("slow", false, false)
			n.ok(e)
			resume()
			n.end()
			n.expect("dead", "x a b c")
		},
		"crash": func(n *testNode, resume func()) {
			disk := n.disk.Crash(1)
			resume()
			n.stop()
			n.disk = disk
			n.start()
			n.expect("slow", "a* b* c* d*")
		},
	} {
		t.Run(name, func(t *testing.T) {
			n, bystander := pagedNode(t)
			for range 3 {
				n.fetch("slow")
			}
			n.end()
			hanging, resume := n.hangNextRead()
			n.ok(n.ch.Nack(3, true, false))
			n.endTurn()
			<-hanging
			bystander.expectService()
			bystander.Close()
			then(n, resume)
		})
	}
}

func TestPurgeDuringARead(t *testing.T) {
	n, bystander := pagedNode(t)
	hanging, resume := n.hangNextRead()
	n.consume(ConsumeArgs{Queue: "slow"})
	n.endTurn()
	<-hanging
	_, e := bystander.PurgeQueue("slow")
	n.ok(e)
	bystander.publish("", "slow", "new")
	bystander.endTurn()
	resume()
	if got := n.receive(1); len(got) != 1 || got[0].body != "new" {
		t.Errorf("delivered %v", got)
	}
}

// Waiting for a read must not use up a turn of a priority level.
func TestPagedQuorumQueueKeepsItsPriorityCycle(t *testing.T) {
	n := newTestNode(t)
	n.quorum("q")
	var normal, high, want []string
	for i := range 200 {
		normal = append(normal, fmt.Sprint("n", i))
		high = append(high, fmt.Sprint("h", 2*i), fmt.Sprint("h", 2*i+1))
		want = append(want, high[2*i], high[2*i+1], normal[i])
	}
	n.put("q", strings.Join(append(normal, high...), " "))
	n.restart()
	n.consume(ConsumeArgs{Queue: "q"})
	var got []string
	for _, d := range n.receive(len(want)) {
		got = append(got, d.body)
	}
	eq(t, "deliveries", got, want)
}
