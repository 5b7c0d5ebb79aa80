package broker

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/table"
)

// putPriorities publishes each word with itself as its priority, if it is a number.
func (n *testNode) putPriorities(queue, words string) {
	for body := range strings.FieldsSeq(words) {
		priority, err := strconv.Atoi(body)
		a := message.Attributes{Encoding: message.AMQP, Expiration: -1, Persistent: true, Priority: uint8(priority)}
		a.NotePriority(err == nil)
		m := message.New(a, nil, []byte(queue), nil, len(body))
		copy(m.Body(), body)
		n.ok(n.ch.Publish(&Publish{Msg: m}))
	}
	n.commit()
}

func TestPrioritiesFollowTheSeriesAcrossASwitch(t *testing.T) {
	order := map[policy.Series]string{
		policy.RabbitMQ42: "5 9 0 31 200 3 10 none 4",
		policy.RabbitMQ43: "31 200 10 9 5 none 4 3 0",
	}
	eachRestart(t, func(n *testNode, restart func()) {
		for before := range order {
			for after, want := range order {
				queue := fmt.Sprint(before, " to ", after)
				n.switchTo(before)
				n.quorum(queue)
				n.putPriorities(queue, "0 3 none 4 5 9 31 200 10")
				n.series = after
				restart()
				n.expectBodies(queue, strings.Fields(want))
			}
		}
	})
}

func TestStrictPrioritiesWithReturnsAndALengthLimit(t *testing.T) {
	n := newTestNode(t)
	n.switchTo(policy.RabbitMQ43)
	n.quorum("q", number("x-delivery-limit", -1))
	n.putPriorities("q", "1 0")
	n.returnHead("q")
	n.putPriorities("q", "31")
	n.expect("q", "1* 31 0")
	n.quorum("short", number("x-max-length", 2))
	n.putPriorities("short", "5 1 9")
	n.expect("short", "5 1")
}

func TestReturnsDoNotUseTheDeliveryLimit(t *testing.T) {
	eachRestart(t, func(n *testNode, restart func()) {
		n.switchTo(policy.RabbitMQ43)
		n.quorum("q")
		n.put("q", "m")
		for range 50 {
			n.returnHead("q")
		}
		n.rejectHead("q")
		// The returns must not count later either, or the switch would drop the message.
		for _, n.series = range []policy.Series{policy.RabbitMQ42, policy.RabbitMQ43} {
			restart()
			n.rejectHead("q")
		}
		var got Delivery
		_, e := n.ch.Get("q", false, func(d *Delivery, _ int) { got = *d })
		n.ok(e)
		eq(n.t, "acquired and failed", []int64{got.Acquired, got.Count}, []int64{53, 3})
		n.ok(n.ch.Reject(got.Tag, true))
		for range 17 {
			n.rejectHead("q")
		}
		n.expect("q", "")
	})
}

func TestRetryArgumentsAreCheckedAsInRabbitMQ43(t *testing.T) {
	n := newTestNode(t)
	n.quorum("q", retryAfter("all", 1000)...)
	n.quorum("q", retryAfter("all", 2000)...)
	n.classic("stored", retryAfter("all", 1000)...)
	n.put("stored", "m")
	n.noExtensions = true
	n.switchTo(policy.RabbitMQ43)
	n.expect("stored", "m")
	for text, d := range map[string]QueueDeclare{
		"inequivalent arg 'x-delayed-retry-min'": {Name: "q", Durable: true, Args: retryAfter("all", 2000, word("x-queue-type", "quorum"))},
		"invalid arg 'x-delayed-retry-":          {Name: "classic", Durable: true, Args: retryAfter("all", 2000)},
	} {
		_, e := n.DeclareQueue(&d)
		if e == nil || e.Kind != PreconditionFailed || !strings.Contains(e.Text, text) {
			t.Errorf("%s: got %v, want %s", d.Name, e, text)
		}
	}
}

func TestTimeoutSuspendsAConsumerUntilItSettles(t *testing.T) {
	n := newTestNode(t)
	n.switchTo(policy.RabbitMQ43)
	n.quorum("q", timeoutArg(1000)...)
	n.put("q", "a")
	n.consume(ConsumeArgs{Queue: "q"})
	n.receive(1)
	n.wantLate(n.clock, 1001, "the timeout", 1, 1000)
	late, _ := n.ch.Late()
	tags, first := n.ch.Suspend(late)
	eq(t, "suspends", []bool{late.Suspends(), first}, []bool{true, true})
	eq(t, "tags", tags, []uint64{1})
	n.put("q", "b")
	n.expectCounts("q", 2, 0)
	n.ok(n.ch.Ack(1, false))
	got := n.receive(2)
	eq(t, "after the late ack", []string{got[0].body, got[1].body}, []string{"a", "b"})
}

func TestClassicQueuesDoNotTimeOutAsInRabbitMQ43(t *testing.T) {
	n := newTestNode(t)
	n.switchTo(policy.RabbitMQ43)
	n.b.SetConsumerTimeout(time.Second)
	n.ok(n.b.PutPolicy(policyOf(t, "p", "q", "queues", 0, false, table.Table{number("consumer-timeout", 1000)})))
	n.classic("q")
	n.put("q", "a")
	n.fetch("q")
	n.wantLate(n.clock, 70_000, "a classic queue", 0, 0)
}

func TestTransactionMessageLimit(t *testing.T) {
	c := connect(t, memoryBroker(t, Options{Rules: Rules{MaxTxMessages: 3}}))
	c.ok(c.ch.TxSelect())
	for range 3 {
		c.publish("", "q", "m")
	}
	if e := c.tryPublish("", "q", "m", false); e == nil || e.Kind != PreconditionFailed {
		t.Errorf("the fourth publish gives %v", e)
	}
}
