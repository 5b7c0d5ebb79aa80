package broker

import (
	"testing"

	"github.com/firemq/firemq/frames/table"
)

// eachDelayedRouting runs f with the exchange "later" in both routing modes.
func eachDelayedRouting(t *testing.T, f func(n *testNode, restart func())) {
	for _, routing := range []string{"on-publish", "when-due"} {
		t.Run(routing, func(t *testing.T) {
			eachRestart(t, func(n *testNode, restart func()) {
				n.declareDelayed(word("x-delayed-routing", routing))
				f(n, restart)
			})
		})
	}
}

func TestDelayedTransientMessagesStayStoredWhenDue(t *testing.T) {
	for name, whileDelayed := range map[string]func(n *testNode, restart func()){
		"undisturbed": func(*testNode, func()) {},
		"restarted":   func(_ *testNode, restart func()) { restart() },
		"compacted":   func(n *testNode, _ func()) { n.churnWithGaps() },
	} {
		t.Run(name, func(t *testing.T) {
			eachDelayedRouting(t, func(n *testNode, restart func()) {
				n.bindDelayed("q")
				n.classic("indirect")
				n.ok(n.BindExchange("amq.fanout", "later", "", nil))
				n.ok(n.BindQueue("indirect", "amq.fanout", "", nil))
				n.putDelayed("later", "", "a b c")
				whileDelayed(n, restart)
				n.elapse(4000)
				n.expectHeld(0)
				restart()
				n.churnWithGaps()
				restart()
				n.elapse(0)
				n.expectBodies("q", []string{"a", "b", "c"})
				n.expectBodies("indirect", []string{"a", "b", "c"})
			})
		})
	}
}

func TestBlockedHeldMessageStaysStoredAndTransient(t *testing.T) {
	eachHoldingExchange(t, func(n *testNode) {
		n.bindDelayed("q", number("x-max-length", 1), word("x-overflow", "reject-publish"))
		n.putDelayed("later", "", "a b")
		n.elapse(4000)
		n.expectHeld(1)
		n.commit()
		n.expect("q", "a")
		n.elapse(60_000)
		n.expectHeld(0)
		n.crash()
		found, e := n.ch.Get("q", true, func(d *Delivery, _ int) {
			p, err := n.b.properties(d.Msg)
			if err != nil || p.Has&table.HasDeliveryMode != 0 {
				n.t.Errorf("the message has gained a delivery mode: %+v, %v", p, err)
			}
		})
		n.ok(e)
		if !found {
			n.t.Error("the message is lost")
		}
	})
}

func TestDeadLetterOfADelayedMessageFollowsItsDeliveryMode(t *testing.T) {
	eachDelayedRouting(t, func(n *testNode, restart func()) {
		n.classic("dead")
		n.bindDelayed("q", deadLetterTo("dead")...)
		n.putDelayed("later", "", "m")
		n.elapse(4000)
		n.expectHeld(0)
		n.commit()
		n.nackHead("q", false)
		n.elapse(0)
		n.expectCounts("dead", 1, 0)
		restart()
		n.expect("dead", "")
	})
}
