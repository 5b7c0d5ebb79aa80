package broker

import (
	"strings"
	"testing"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/must"
)

// dryRun returns the preview of an action.
func (c *client) dryRun(action func(*Review) *Error) *Review {
	c.t.Helper()
	r := &Review{DryRun: true}
	r.Attach(c.Conn)
	e := action(r)
	c.review = nil
	if !r.Stopped {
		c.t.Fatalf("the action did not reach its review: %v", e)
	}
	return r
}

func (c *client) expectPreview(action func(*Review) *Error, want ...string) {
	c.t.Helper()
	effects, _ := c.dryRun(action).Effects()
	var got []string
	for _, e := range effects {
		got = append(got, strings.Replace(e.String(), " in vhost '/'", "", 1))
	}
	eq(c.t, "the preview", got, want)
}

func (n *testNode) expectInventory(queue, want string) {
	n.t.Helper()
	q, _ := n.b.Queue("/", queue)
	must.Eventually(n.t, want+" in "+queue, func() bool {
		n.elapse(1)
		return q.Contents().Messages.String() == want
	})
}

func (n *testNode) policyUpdate(pattern string, definition ...table.Field) *PolicyUpdate {
	u := NewPolicyUpdate(n.b)
	n.ok(u.Put(policyOf(n.t, "p", pattern, "queues", 0, false, definition)))
	return u
}

func TestPolicyPreviewFollowsDeadLetters(t *testing.T) {
	n := newTestNode(t)
	n.classic("work", deadLetterTo("dead")...)
	n.classic("dead")
	n.put("work", repeated("m", 3000))
	u := n.policyUpdate(".*", number("max-length", 100))
	n.expectPreview(u.Run,
		"Queue 'dead' loses 2800 messages (2800 ready). Policy 'p' applies. It receives 2900 messages.",
		"Queue 'work' loses no messages. It dead-letters 2900 messages. Policy 'p' applies.")
	n.expectInventory("work", "3000 ready")
	n.ok(u.Run(nil))
	n.expectInventory("work", "100 ready")
	n.expectInventory("dead", "100 ready")
}

func TestPolicyPreviewFollowsChainsOfDeadLetters(t *testing.T) {
	n := newTestNode(t)
	n.classic("a", deadLetterTo("b")...)
	n.classic("b", deadLetterTo("c", number("x-message-ttl", 0))...)
	n.classic("c", deadLetterTo("z", number("x-max-length", 0))...)
	n.classic("z", number("x-max-length-bytes", 10))
	n.put("z", repeated("m", 10))
	n.put("a", "ten-bytes! last")
	u := n.policyUpdate("^a$", number("max-length", 1))
	if lost := n.dryRun(u.Run).Lost; lost != 10 {
		t.Errorf("the preview loses %d messages, want 10", lost)
	}
	n.ok(u.Run(nil))
	n.expectInventory("z", "1 ready")
}

func TestPolicyPreviewOfDeadLettersInALimitedStream(t *testing.T) {
	n := newTestNode(t)
	n.classic("a", deadLetterTo("z")...)
	n.classic("z", word("x-queue-type", "stream"), number("x-max-length-bytes", 25_000))
	n.put("a", repeated(strings.Repeat("m", 10_000), 5))
	n.expectPreview(n.policyUpdate("^a$", number("max-length", 0)).Run,
		"Stream 'z' loses 3 messages (3 stored). The loss is an estimate, because a stream removes whole segments. It receives 5 messages.",
		"Queue 'a' loses no messages. It dead-letters 5 messages. Policy 'p' applies.")
}

func TestPolicyPreviewCountsMessagesThatWaitForTheQueue(t *testing.T) {
	n := newTestNode(t)
	n.ok(n.policyUpdate("^z$", number("max-length", 1), word("overflow", "reject-publish")).Run(nil))
	n.declareDelayed(word("x-delayed-routing", "when-due"))
	n.bindDelayed("z")
	n.putDelayed("later", "", "d e")
	n.quorum("a", atLeastOnceTo("z")...)
	n.put("a", "1 2 3 4")
	for range 4 {
		n.nackHead("a", false)
	}
	u := n.policyUpdate("^z$", number("max-length", 1))
	if r := n.dryRun(u.Run); r.Lost != 3 || r.AtRisk != 2 {
		t.Errorf("%d messages are lost and %d at risk, want 3 and 2", r.Lost, r.AtRisk)
	}
	n.ok(u.Run(nil))
	n.elapse(deadLetterRetryMillis)
	n.expectInventory("a", "no messages")
	n.expectInventory("z", "1 ready")
}

func TestPolicyPreviewOfHeldMessagesThatLoseTheirAlternate(t *testing.T) {
	n := newTestNode(t)
	n.declareDelayed(word("x-delayed-routing", "when-due"))
	n.classic("q")
	n.ok(n.BindQueue("q", "amq.fanout", "", nil))
	n.ok(n.b.PutPolicy(policyOf(t, "p", "later", "exchanges", 0, false, table.Table{word("alternate-exchange", "amq.fanout")})))
	n.putDelayed("later", "", "a b")
	u := NewPolicyUpdate(n.b)
	n.ok(u.Delete("/", "p", false))
	n.expectPreview(u.Run, "Exchange 'later' loses 2 messages (2 held until due). "+
		"They are dropped when they are due, unless another queue is bound to it. Policy 'p' no longer applies.")
}

func TestPolicyPreviewEndsInDeadLetterCycle(t *testing.T) {
	n := newTestNode(t)
	n.classic("a", deadLetterTo("b")...)
	n.classic("b", deadLetterTo("a")...)
	n.put("a", repeated("m", 30))
	n.put("b", repeated("m", 30))
	u := n.policyUpdate(".*", number("max-length", 10))
	if lost := n.dryRun(u.Run).Lost; lost != 40 {
		t.Errorf("the preview loses %d messages, want 40", lost)
	}
	n.ok(u.Run(nil))
	n.expectInventory("a", "10 ready")
	n.expectInventory("b", "10 ready")
}

func TestPolicyPreviewCountsRetainedDeadLetters(t *testing.T) {
	n := newTestNode(t)
	n.quorum("q")
	n.ok(n.policyUpdate("q", word("dead-letter-exchange", "missing"), word("dead-letter-strategy", "at-least-once"),
		word("overflow", "reject-publish")).Run(nil))
	n.put("q", "a b")
	n.nackHead("q", false)
	u := n.policyUpdate("q", number("expires", 60_000))
	n.expectPreview(u.Run, "Queue 'q' loses 1 message (1 retained as dead letters). Policy 'p' applies. "+
		"It will be deleted with 1 message once it is unused for 60000 ms.")
	n.ok(u.Run(nil))
	n.elapse(deadLetterRetryMillis)
	n.expectInventory("q", "1 ready")
}

func TestPolicyPreviewOfStreamRetention(t *testing.T) {
	for _, limit := range []table.Field{number("max-length-bytes", 3000), word("max-age", "5m"), number("retention-ms", 300_000)} {
		t.Run(limit.Name, func(t *testing.T) {
			n := newTestNode(t)
			n.classic("s", word("x-queue-type", "stream"), number("x-stream-max-segment-size-bytes", 1000))
			for range 12 {
				n.putEach("s", strings.Repeat("m", 1200))
				n.elapse(61_000)
			}
			u := n.policyUpdate("s", limit)
			lost := n.dryRun(u.Run).Lost
			n.expectInventory("s", "12 stored")
			n.ok(u.Run(nil))
			must.Eventually(t, "the retention", func() bool {
				n.b.streams.Sweep()
				return n.b.VHostTotals("/").Stored <= 12-lost
			})
			if left := n.b.VHostTotals("/").Stored; lost == 0 || left != 12-lost {
				t.Errorf("%d of 12 messages are left; the preview lost %d", left, lost)
			}
		})
	}
}

func TestPurgeIncludesDeadLettersThatAreBeingRetried(t *testing.T) {
	n := newTestNode(t)
	n.quorum("q", atLeastOnceTo("missing")...)
	n.put("q", "a")
	n.nackHead("q", false)
	q, _ := n.b.Queue("/", "q")
	attempt := n.b.newTurn()
	q.locked(attempt, (*Queue).retryDeadLetters)
	purged, e := n.PurgeQueue("q")
	attempt.free()
	if e != nil || purged != 1 {
		t.Errorf("purged %d messages: %v", purged, e)
	}
	n.expectInventory("q", "no messages")
}

func TestDeletionPreviewNamesHeldMessagesWithoutDestination(t *testing.T) {
	n := newTestNode(t)
	n.declareDelayed(word("x-delayed-routing", "when-due"))
	n.bindDelayed("q")
	n.putDelayed("later", "", "a b")
	deletion := func(*Review) *Error {
		_, e := n.DeleteQueue("q", false, false)
		return e
	}
	n.expectPreview(deletion,
		"Exchange 'later' loses 2 messages (2 held until due). They are dropped when they are due, unless another queue is bound to it.",
		"Queue 'q' is deleted.")
	n.bindDelayed("other")
	n.expectPreview(deletion,
		"Exchange 'later' loses no messages immediately. It holds 2 messages, and drops each one that matches no remaining binding when it is due.",
		"Queue 'q' is deleted.")
}
