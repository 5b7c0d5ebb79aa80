package broker

import (
	"slices"
	"strings"
	"testing"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/dataformat"
)

func (n *testNode) nonDurableFanout(name string, args ...table.Field) {
	n.t.Helper()
	n.ok(n.DeclareExchange(&ExchangeDeclare{Name: name, Type: "fanout", Args: args}))
}

// expectExchanges takes the sorted names of all exchanges that are not predeclared.
func (n *testNode) expectExchanges(want ...string) {
	n.t.Helper()
	var names []string
	for _, x := range n.b.Exchanges("/") {
		if x.Name != "" && !isPredeclared(x.Name) {
			names = append(names, x.Name)
		}
	}
	slices.Sort(names)
	eq(n.t, "exchanges", names, want)
}

func TestNonDurableExchangesRouteAfterARestart(t *testing.T) {
	eachRestart(t, func(n *testNode, restart func()) {
		n.classic("q")
		for _, name := range []string{"x", "deleted", "unbound"} {
			n.nonDurableFanout(name)
			n.ok(n.BindQueue("q", name, "", nil))
		}
		n.nonDurableFanout("first", word("alternate-exchange", "x"))
		n.ok(n.BindExchange("x", "amq.fanout", "", nil))
		n.ok(n.BindQueue(n.declare(QueueDeclare{Name: "transient"}), "x", "", nil))
		n.quorum("expiring", number("x-message-ttl", 1000), word("x-dead-letter-exchange", "x"))
		n.put("expiring", "expired")
		restart()
		n.ok(n.DeleteExchange("deleted", false))
		n.ok(n.UnbindQueue("q", "unbound", "", nil))
		restart()

		n.expectExchanges("first", "unbound", "x")
		n.nonDurableFanout("x")
		n.elapse(1000)
		n.expectBodies("q", []string{"expired"})
		n.declare(QueueDeclare{Name: "transient"})
		for _, name := range []string{"unbound", "x", "first", "amq.fanout"} {
			n.publish(name, "", name)
		}
		n.commit()
		n.expectBodies("q", []string{"x", "first", "amq.fanout"})
		n.expect("transient", "")
	})
}

func TestNonDurableExchangeRoutesHeldMessagesAfterARestart(t *testing.T) {
	eachRestart(t, func(n *testNode, restart func()) {
		args := table.Table{routeWhenDue, word("x-delayed-type", "fanout")}
		n.ok(n.DeclareExchange(&ExchangeDeclare{Name: "later", Type: typeDelayed, Args: args}))
		n.bindDelayed("q")
		n.putDelayed("later", "", "a b")
		restart()
		n.expectWhenDue("q", "a b")
	})
}

func TestAutoDeleteExchangesDoNotAccumulate(t *testing.T) {
	for _, durable := range []bool{false, true} {
		eachRestart(t, func(n *testNode, restart func()) {
			declare := func(name string) {
				n.ok(n.DeclareExchange(&ExchangeDeclare{Name: name, Type: "fanout", Durable: durable, AutoDelete: true}))
			}
			declare("never bound")
			n.declare(QueueDeclare{Name: "transient"})
			for name := range strings.FieldsSeq("abandoned bound chained rebound redeclared") {
				declare(name)
				n.ok(n.BindQueue("transient", name, "", nil))
			}
			n.classic("q")
			n.ok(n.BindQueue("q", "bound", "", nil))
			n.ok(n.BindExchange("abandoned", "chained", "", nil))
			restart()

			n.elapse(vacancyMillis - 1)
			declare("redeclared")
			n.ok(n.BindQueue(n.declare(QueueDeclare{Name: "transient"}), "rebound", "", nil))
			n.elapse(1)
			restart()
			n.expectExchanges("bound", "never bound", "rebound", "redeclared")
			n.elapse(vacancyMillis)
			n.expectExchanges("bound", "never bound")
		})
	}
}

func TestNonDurableExchangesFollowTheSetting(t *testing.T) {
	eachRestart(t, func(n *testNode, restart func()) {
		n.classic("q")
		n.nonDurableFanout("x")
		n.ok(n.BindQueue("q", "x", "", nil))
		n.rules.TransientExchanges = true
		restart()
		n.expectExchanges()

		n.nonDurableFanout("transient")
		durable := &ExchangeDeclare{Name: "x", Type: "direct", Durable: true}
		n.ok(n.DeclareExchange(durable))
		n.rules.TransientExchanges = false
		restart() // a crash leaves both declarations of x, and no deletion between them
		n.expectExchanges("x")
		n.ok(n.DeclareExchange(durable))
		n.publish("x", "", "unroutable")
		n.commit()
		n.expect("q", "")
	})
}

func TestNonDurableExchangeIsStoredOnlyIfAllNodesKnowItsType(t *testing.T) {
	eachRestart(t, func(n *testNode, restart func()) {
		n.format.Store(dataformat.RabbitMQ43 - 1)
		n.nonDurableFanout("fanout")
		n.ok(n.DeclareExchange(&ExchangeDeclare{Name: "early", Type: "x-modulus-hash"}))
		n.format.Store(dataformat.RabbitMQ43)
		n.ok(n.DeclareExchange(&ExchangeDeclare{Name: "late", Type: "x-modulus-hash"}))
		restart()
		n.expectExchanges("fanout", "late")
	})
}

func TestNonDurableExchangeOfAnUnknownTypeIsSkipped(t *testing.T) {
	n := newTestNode(t)
	n.stop()
	n.saved.NonDurableExchanges = []ExchangeDef{
		{VHost: "/", Exchange: Exchange{Name: "plugin", Type: "x-unknown"}},
		{VHost: "/", Exchange: Exchange{Name: "x", Type: "topic"}},
	}
	n.start()
	n.expectExchanges("x")
}
