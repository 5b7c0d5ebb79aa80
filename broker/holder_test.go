package broker

import (
	"strings"
	"testing"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/must"
)

var routeWhenDue = word("x-delayed-routing", "when-due")

// declareDelayed declares the exchange "later".
func (n *testNode) declareDelayed(args ...table.Field) {
	args = append(args, word("x-delayed-type", "fanout"))
	n.ok(n.DeclareExchange(&ExchangeDeclare{Name: "later", Type: typeDelayed, Durable: true, Args: args}))
}

func (n *testNode) bindDelayed(queue string, args ...table.Field) {
	n.classic(queue, args...)
	n.ok(n.BindQueue(queue, "later", "", nil))
}

// putDelayed publishes each word with a delay of 4 s and without a delivery mode.
func (n *testNode) putDelayed(exchange, key, words string) {
	p := table.Properties{Has: table.HasHeaders, Headers: table.Table{number("x-delay", 4000)}}
	for body := range strings.FieldsSeq(words) {
		n.ok(n.ch.Publish(n.NewPublish(&p, exchange, key, []byte(body))))
	}
	n.commit()
}

func (n *testNode) expectHeld(count int) {
	n.t.Helper()
	must.Eventually(n.t, "the number of held messages", func() bool { return n.b.Held("/", "later").Messages == count })
}

// expectWhenDue checks that the messages of putDelayed arrive after exactly their delay.
func (n *testNode) expectWhenDue(queue, want string) {
	n.t.Helper()
	n.elapse(3999)
	n.expect(queue, "")
	n.elapse(1)
	n.expectHeld(0)
	n.expectBodies(queue, strings.Fields(want))
}

// eachHoldingExchange runs f for each way of making the exchange "later" hold messages.
func eachHoldingExchange(t *testing.T, f func(n *testNode)) {
	t.Run("argument", func(t *testing.T) {
		n := newTestNode(t)
		n.declareDelayed(routeWhenDue)
		f(n)
	})
	t.Run("policy", func(t *testing.T) {
		n := newTestNode(t)
		n.declareDelayed()
		n.ok(n.b.PutPolicy(policyOf(t, "p", "later", "exchanges", 0, false, table.Table{word("delayed-routing", "when-due")})))
		n.save()
		f(n)
	})
	t.Run("no extensions", func(t *testing.T) {
		n := newTestNode(t)
		n.noExtensions = true
		n.restart()
		n.declareDelayed()
		f(n)
	})
}

func TestDelayedExchangeStoresTransientMessages(t *testing.T) {
	for _, args := range []table.Table{nil, {routeWhenDue}} {
		eachRestart(t, func(n *testNode, restart func()) {
			n.declareDelayed(args...)
			n.bindDelayed("q")
			n.putDelayed("later", "", "a b")
			n.putDelayed("", "q", "transient")
			restart()
			n.churnWithGaps()
			restart()
			n.expectWhenDue("q", "a b")
			restart()
			n.elapse(0)
			n.expect("q", "")
		})
	}
}

func TestHeldMessagesOutliveTheirQueue(t *testing.T) {
	eachHoldingExchange(t, func(n *testNode) {
		n.bindDelayed("q", number("x-expires", 1000))
		n.putDelayed("later", "", "a b c")
		n.expectHeld(3)
		_, e := n.PurgeQueue("q")
		n.ok(e)
		_, e = n.DeleteQueue("q", false, true)
		n.ok(e)
		n.crash()
		n.bindDelayed("q", word("x-queue-type", "quorum"))
		n.expectWhenDue("q", "a b c")
	})
}

func TestHeldMessagesWaitForRoom(t *testing.T) {
	eachHoldingExchange(t, func(n *testNode) {
		n.bindDelayed("q", number("x-max-length", 2), word("x-overflow", "reject-publish"))
		n.putDelayed("later", "", "a b c")
		n.put("q", "ordinary")
		n.elapse(4000)
		n.expectHeld(2)
		if held := n.b.Held("/", "later"); held.Blocked != 2 || held.BlockedBy == nil {
			n.t.Errorf("held: %+v", held)
		}
		n.expect("q", "ordinary a")
		n.crash()
		n.elapse(60_000)
		n.expectHeld(0)
		n.expect("q", "b c")
	})
}

func TestFullQueueDoesNotBlockOtherHeldMessages(t *testing.T) {
	n := newTestNode(t)
	n.ok(n.DeclareExchange(&ExchangeDeclare{
		Name: "later", Type: typeDelayed, Durable: true, Args: table.Table{routeWhenDue, word("x-delayed-type", "direct")},
	}))
	for queue, length := range map[string]int64{"full": 0, "slow": 1, "free": 9} {
		n.classic(queue, number("x-max-length", length), word("x-overflow", "reject-publish"))
		n.ok(n.BindQueue(queue, "later", queue, nil))
	}
	const blocked = 3 * sweepBatch
	n.putDelayed("later", "full", repeated("m", blocked))
	n.elapse(4000)
	n.putDelayed("later", "free", "a")
	n.putDelayed("later", "slow", "b c")
	n.elapse(4000)
	n.expectHeld(blocked + 1)
	n.expect("free", "a")
	n.expect("slow", "b")
	must.Eventually(t, "the retry", func() bool {
		n.elapse(1000)
		return n.takeAll("slow") == "c"
	})
}

func TestHeldMessagesReachAStreamWhenDue(t *testing.T) {
	eachHoldingExchange(t, func(n *testNode) {
		n.bindDelayed("s", streamType)
		n.putDelayed("later", "", "delayed")
		n.put("s", "first")
		n.elapse(4000)
		n.expectHeld(0)
		n.commit()
		n.expectStream("s", "first delayed", word("x-stream-offset", "first"))
	})
}

func TestExchangeHoldsMessagesFromOtherExchangesAndQueues(t *testing.T) {
	n := newTestNode(t)
	n.noExtensions = true
	n.restart()
	n.declareDelayed()
	n.bindDelayed("q", word("x-dead-letter-exchange", "later"))
	n.classic("direct", word("x-dead-letter-exchange", "later"))
	n.ok(n.BindExchange("later", "amq.fanout", "", nil))
	n.ok(n.BindQueue("direct", "amq.fanout", "", nil))
	n.putDelayed("amq.fanout", "", "m")
	n.expectCounts("direct", 1, 0)
	n.expectWhenDue("q", "m")

	n.nackHead("direct", false)
	n.expectHeld(1)
	n.elapse(4000)
	n.expectHeld(0)
	n.nackHead("q", false) // its x-delay is negative now
	n.elapse(0)
	n.expect("q", "m")
}

func TestHeldMessagesSurviveANewDeclarationOfTheExchange(t *testing.T) {
	n := newTestNode(t)
	n.declareDelayed(routeWhenDue)
	n.putDelayed("later", "", "m")
	n.ok(n.DeleteExchange("later", false))
	n.restart()
	n.declareDelayed()
	n.bindDelayed("q")
	n.expectWhenDue("q", "m")

	n.ok(n.DeleteExchange("later", false))
	n.elapse(holderCheckMillis)
	if n.b.hiddenQueue(n.vhost, holderPrefix+"later") != nil {
		t.Error("the empty holder of a deleted exchange remains")
	}
}

func TestExchangeRoutesAtOnceBeforeItsFormat(t *testing.T) {
	n := newTestNode(t)
	n.format.Store(dataformat.Retries - 1)
	n.noExtensions = true
	n.restart()
	n.declareDelayed()
	n.bindDelayed("q")
	n.putDelayed("later", "", "m")
	n.expectHeld(0)
	n.expectWhenDue("q", "m")
}

func TestOnPublishRoutingWithoutExtensions(t *testing.T) {
	for _, byPolicy := range []bool{false, true} {
		n := newTestNode(t)
		n.noExtensions = true
		n.restart()
		if byPolicy {
			n.declareDelayed()
			n.ok(n.b.PutPolicy(policyOf(t, "p", "later", "exchanges", 0, false, table.Table{word("delayed-routing", "on-publish")})))
		} else {
			n.declareDelayed(word("x-delayed-routing", "on-publish"))
		}
		n.bindDelayed("q")
		n.putDelayed("later", "", "a")
		n.ok(n.UnbindQueue("q", "later", "", nil))
		n.expectWhenDue("q", "a")
	}
}
