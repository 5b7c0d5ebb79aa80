package broker

import (
	"testing"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/must"
)

func (n *testNode) queueDeletion(name string) func(*Review) *Error {
	return func(*Review) *Error {
		_, e := n.DeleteQueue(name, false, false)
		return e
	}
}

func (n *testNode) moveOfAll(from, to string) func(*Review) *Error {
	return func(*Review) *Error {
		_, e := n.Transfer(&Transfer{Deed: Move, Browse: Browse{Queue: from, From: Before(StageReady), Limit: 1000}, To: to})
		return e
	}
}

func (n *testNode) expectLoss(r *Review, lost, atRisk int) {
	n.t.Helper()
	if r.Lost != lost || r.AtRisk != atRisk {
		effects, _ := r.Effects()
		n.t.Errorf("%d messages are lost and %d at risk, want %d and %d: %v", r.Lost, r.AtRisk, lost, atRisk, effects)
	}
}

func (n *testNode) expectTotal(want int) {
	n.t.Helper()
	must.Eventually(n.t, "the expected number of messages", func() bool {
		n.elapse(5000)
		total := 0
		for c := range n.b.VHostContents("/") {
			total += c.Messages.Total()
		}
		return total == want
	})
}

func TestPreviewCountsMessagesThatWillExpire(t *testing.T) {
	type action = func(*testNode, *Review) *Error
	set := func(pattern string, definition ...table.Field) action {
		return func(n *testNode, r *Review) *Error { return n.policyUpdate(pattern, definition...).Run(r) }
	}
	remove := func(queue string) action {
		return func(n *testNode, r *Review) *Error { return n.queueDeletion(queue)(r) }
	}
	for _, c := range []struct {
		name               string
		lost, atRisk, left int
		run                action
	}{
		{"override the policy", 100, 0, 0, set(".*", number("max-length", 1_000_000))},
		{"delete the policy", 100, 0, 0, func(n *testNode, r *Review) *Error {
			u := NewPolicyUpdate(n.b)
			n.ok(u.Delete("/", "delay", false))
			return u.Run(r)
		}},
		{"delete the exchange", 100, 0, 0, func(n *testNode, _ *Review) *Error { return n.DeleteExchange("jobs", false) }},
		{"delete the target", 100, 0, 0, remove("work")},
		{"unbind the target", 100, 0, 0, func(n *testNode, _ *Review) *Error { return n.UnbindQueue("work", "jobs", "work", nil) }},
		{"limit the target", 0, 100, 10, set("work", number("max-length", 10))},
		{"reject at the target", 0, 100, 10, set("work", number("max-length", 10), word("overflow", "reject-publish"))},
		{"expire in the target", 0, 100, 0, set("work", number("message-ttl", 10))},
		{"remove the key", 0, 100, 0, set("wait", word("dead-letter-exchange", "jobs"))},
		{"leave room in the target", 0, 0, 100, set("work", number("max-length", 100))},
		{"delete another queue", 0, 0, 100, remove("other")},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := newTestNode(t)
			n.ok(n.DeclareExchange(&ExchangeDeclare{Name: "jobs", Type: "direct", Durable: true}))
			for _, name := range []string{"work", "other"} {
				n.classic(name)
				n.ok(n.BindQueue(name, "jobs", name, nil))
			}
			delay := table.Table{number("message-ttl", 4000), word("dead-letter-exchange", "jobs"), word("dead-letter-routing-key", "work")}
			n.ok(n.b.PutPolicy(policyOf(t, "delay", "wait", "queues", -1, false, delay)))
			n.classic("wait")
			n.put("wait", repeated("m", 100))

			n.expectLoss(n.dryRun(func(r *Review) *Error { return c.run(n, r) }), c.lost, c.atRisk)
			n.ok(c.run(n, nil))
			n.elapse(4000)
			n.expectInventory("wait", "no messages")
			n.expectTotal(c.left)
		})
	}
}

func TestMovePreviewCountsShorterLifetimes(t *testing.T) {
	for name, c := range map[string]struct {
		to     QueueDeclare
		atRisk int
	}{
		"quorum":      {QueueDeclare{Durable: true, Args: table.Table{word("x-queue-type", "quorum")}}, 0},
		"classic":     {QueueDeclare{Durable: true}, 20},
		"expires":     {QueueDeclare{Durable: true, Args: table.Table{number("x-expires", 3000)}}, 30},
		"message-ttl": {QueueDeclare{Durable: true, Args: table.Table{number("x-message-ttl", 3000)}}, 30},
	} {
		t.Run(name, func(t *testing.T) {
			n := newTestNode(t)
			n.quorum("from")
			for i := range 30 {
				a := message.Attributes{Encoding: message.AMQP, Expiration: -1, Persistent: i >= 20}
				n.ok(n.ch.Publish(&Publish{Msg: message.New(a, nil, []byte("from"), nil, 0)}))
			}
			n.commit()
			c.to.Name = "to"
			n.declare(c.to)
			move := n.moveOfAll("from", "to")
			n.expectLoss(n.dryRun(move), 0, c.atRisk)
			n.ok(move(nil))
			n.restart()
			n.expectTotal(30 - c.atRisk)
		})
	}
}
