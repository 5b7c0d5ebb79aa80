package broker

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/firemq/firemq/broker/internal/trash"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/usage"
)

// useTrash restarts the broker with the trash on.
func (n *testNode) useTrash(o TrashOptions) *testNode {
	o.Enabled = func() bool { return true }
	n.trash = o
	n.restart()
	return n
}

func (n *testNode) purgeAll(queue string) {
	_, e := n.PurgeQueue(queue)
	n.ok(e)
	n.end()
	<-n.Purged()
}

func (n *testNode) policyFor(queue string, definition ...table.Field) {
	n.ok(n.b.PutPolicy(policyOf(n.t, queue, "^"+queue+"$", "queues", 0, false, definition)))
}

// expectEntries takes the entries oldest first, such as "q purged 2, q expired 1".
func (n *testNode) expectEntries(want string) {
	n.t.Helper()
	var rows []string
	for _, e := range slices.Backward(n.b.Trash().List(n.Conn, TrashFilter{})) {
		row := fmt.Sprint(e.Name, " ", e.Reason, " ", e.Messages)
		if e.NoDestination {
			row += " without a destination"
		}
		rows = append(rows, row)
	}
	if got := strings.Join(rows, ", "); got != want {
		n.t.Fatalf("the trash has %q, want %q", got, want)
	}
}

func (c *client) trashedBodies(f TrashFilter) (bodies []string) {
	_, e := c.b.Trash().Browse(c.Conn, f, &Browse{From: Before(StageReady)}, func(m *Browsed, _ TrashLabel, _ int64) bool {
		bodies = append(bodies, string(m.Msg.Body()))
		return true
	})
	c.ok(e)
	return bodies
}

func (c *client) restoreMessages(f TrashFilter, a Transfer) TrashRestored {
	c.t.Helper()
	r, e := c.b.Trash().Restore(c.Conn, f, &a)
	c.ok(e)
	c.end()
	return r
}

func TestTrashRulesAreInOrder(t *testing.T) {
	for i, rule := range trashRules {
		if rule.why != Removal(i) {
			t.Errorf("the rule for %s is in the place of %s", rule.why, Removal(i))
		}
	}
}

func TestTrashKeepsEachRemoval(t *testing.T) {
	reject := func(n *testNode) { n.nackHead("q", false) }
	for name, c := range map[string]struct {
		args              table.Table
		remove            func(*testNode)
		entries, restored string
	}{
		"purge":          {nil, func(n *testNode) { n.purgeAll("q") }, "q purged 2", "a b"},
		"delete":         {nil, func(n *testNode) { n.transfer(Transfer{Deed: Delete, Browse: Browse{Queue: "q", Limit: 1}}) }, "q purged 1", "a"},
		"reject":         {nil, reject, "q rejected 1", "a"},
		"TTL":            {table.Table{number("x-message-ttl", 5)}, func(n *testNode) { n.elapse(5) }, "q expired 2", "a b"},
		"length":         {table.Table{number("x-max-length", 1)}, func(*testNode) {}, "q max_length 1", "a"},
		"delivery limit": {table.Table{number("x-delivery-limit", 0)}, func(n *testNode) { n.nackHead("q", true) }, "q delivery_limit 1", "a"},
		"missing target": {deadLetterTo("missing"), reject, "q rejected 1 without a destination", "a"},
		"full target":    {deadLetterTo("full"), reject, "q rejected 1 without a destination", "a"},
		"dead letter":    {deadLetterTo("other"), reject, "", ""},
		"move":           {nil, func(n *testNode) { n.transfer(Transfer{Deed: Move, To: "other", Browse: Browse{Queue: "q"}}) }, "", ""},
		"ack":            {nil, func(n *testNode) { n.takeAll("q") }, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			eachRestart(t, func(n *testNode, restart func()) {
				n.useTrash(TrashOptions{})
				n.classic("q", c.args...)
				n.classic("other")
				n.classic("out")
				n.classic("full", number("x-max-length", 0), word("x-overflow", "reject-publish"))
				n.put("q", "a b")
				c.remove(n)
				n.elapse(0)
				n.expectEntries(c.entries)
				before := n.b.Trash().Entries(TrashFilter{})
				restart()
				eq(n.t, "entries after a restart", n.b.Trash().Entries(TrashFilter{}), before)
				n.restoreMessages(TrashFilter{Name: "q"}, Transfer{To: "out"})
				n.expect("out", c.restored)
				restart()
				n.expectEntries("")
			})
		})
	}
}

func TestTrashIsBypassed(t *testing.T) {
	for limit, prepare := range map[string]func(*testNode, *Review){
		"permanent": func(_ *testNode, r *Review) { r.Permanent = true },
		"policy": func(n *testNode, _ *Review) {
			n.policyFor("q", noTrash)
		},
		"disk space": func(n *testNode, _ *Review) { n.b.SetAlarm(false, true) },
		"is off":     func(n *testNode, _ *Review) { n.trash.Enabled = nil; n.restart() },
	} {
		n, r := newTestNode(t).useTrash(TrashOptions{}), new(Review)
		n.classic("q")
		n.put("q", "a b")
		prepare(n, r)
		r.Attach(n.Conn)
		n.purgeAll("q")
		stats, _ := n.b.JournalStats()
		if u := n.b.Trash().Undo(r); u.Possible || !strings.Contains(u.Limits[0], limit) || stats.Live != 0 {
			t.Errorf("%s: undo %+v, %d live records", limit, u, stats.Live)
		}
	}
}

func TestRestoreStopsAtALimitAndContinuesInOrder(t *testing.T) {
	n := newTestNode(t).useTrash(TrashOptions{})
	n.classic("q", number("x-max-length", 3))
	n.put("q", "a b c")
	n.purgeAll("q")
	n.put("q", "d")
	n.dryRun(func(*Review) *Error {
		r, e := n.b.Trash().Restore(n.Conn, TrashFilter{Name: "q"}, &Transfer{})
		eq(t, "previewed and failed", []int{r.Done, r.Failed}, []int{2, 1})
		return e
	})
	r := n.restoreMessages(TrashFilter{Name: "q"}, Transfer{})
	if r.Reason == nil || !strings.Contains(r.Reason.Text, "stay in the trash") {
		t.Fatalf("the restore ended with %v", r.Reason)
	}
	n.expect("q", "d a b")
	n.restoreMessages(TrashFilter{Name: "q"}, Transfer{})
	n.expect("q", "c")
}

func TestRestoreEndsAlthoughItsMessagesFailAgain(t *testing.T) {
	n := newTestNode(t).useTrash(TrashOptions{})
	n.classic("q", number("x-max-length", 0))
	n.put("q", repeated("a", 300))
	r := n.restoreMessages(TrashFilter{Name: "q"}, Transfer{AllowDrops: true})
	eq(t, "restored and trashed", []int{r.Done, int(n.b.Trash().Stats().Messages)}, []int{300, 300})
}

func TestConcurrentRestoresReturnEachMessageOnce(t *testing.T) {
	n := newTestNode(t).useTrash(TrashOptions{})
	n.classic("q")
	n.put("q", repeated("a", 3000))
	_, e := n.PurgeQueue("q") // it continues in the background
	n.ok(e)
	var restores sync.WaitGroup
	for range 3 {
		c := connect(t, n.b)
		defer c.Close()
		restores.Go(func() { c.restoreMessages(TrashFilter{Name: "q"}, Transfer{}) })
	}
	restores.Wait()
	n.expect("q", repeated("a", 3000))
}

func TestRestoreKeepsADueTime(t *testing.T) {
	n := newTestNode(t).useTrash(TrashOptions{})
	n.classic("q")
	m := message.New(message.Attributes{Encoding: message.AMQP, Expiration: -1, Persistent: true, Delay: 1000}, nil, []byte("q"), nil, 1)
	copy(m.Body(), "a")
	n.ok(n.ch.Publish(&Publish{Msg: m}))
	n.purgeAll("q")
	n.elapse(600)
	n.restoreMessages(TrashFilter{Name: "q"}, Transfer{})
	n.elapse(399)
	n.expect("q", "")
	n.elapse(1)
	n.expect("q", "a")
}

func TestRestoreReturnsHeldMessagesToTheirExchange(t *testing.T) {
	n := newTestNode(t).useTrash(TrashOptions{})
	args := table.Table{word("x-delayed-type", "fanout"), word("x-delayed-routing", "when-due")}
	n.ok(n.DeclareExchange(&ExchangeDeclare{Name: "later", Type: typeDelayed, Durable: true, Args: args}))
	n.putDelayed("later", "", "a b")
	n.elapse(60_000)
	n.crash()
	n.expectEntries("later unroutable 2")
	n.classic("q")
	n.ok(n.BindQueue("q", "later", "", nil))
	n.restoreMessages(TrashFilter{Name: "later", Held: true}, Transfer{})
	must.Eventually(t, "the routing", func() bool {
		n.elapse(1)
		return n.b.Held("/", "later").Messages == 0
	})
	n.expect("q", "a b")
}

func TestRestoreBypassesDeduplication(t *testing.T) {
	n := newTestNode(t).useTrash(TrashOptions{})
	n.classic("q", enabled("x-message-deduplication"))
	n.publishKey("q", "a", true, header("a"))
	n.purgeAll("q")
	n.restoreMessages(TrashFilter{Name: "q"}, Transfer{})
	n.expect("q", "a")
}

func TestKeepAcknowledged(t *testing.T) {
	eachRestart(t, func(n *testNode, restart func()) {
		keep := number("keep-acknowledged", 60_000)
		n.refused(n.b.PutPolicy(policyOf(n.t, "p", "q", "queues", 0, false, table.Table{keep})), PreconditionFailed,
			"cannot set policy 'p': keep-acknowledged needs the trash; start the broker with --trash-keep")
		n.useTrash(TrashOptions{})
		n.quorum("q")
		n.policyFor("q", keep)
		start := n.clock.Load()
		for _, body := range []string{"a", "b", "c", "d"} {
			n.put("q", body)
			n.expect("q", body)
			n.elapse(1000)
		}
		restart()
		n.restoreMessages(TrashFilter{Name: "q"}, Transfer{})
		n.expect("q", "")
		n.restoreMessages(TrashFilter{Name: "q", Reason: trash.Acknowledged, Since: start + 1000, Until: start + 2000}, Transfer{})
		n.expect("q", "b c")
		n.ok(n.b.DeletePolicy("/", "q", false)) // which neither ends nor extends their time
		restart()
		n.elapse(59_000)
		n.b.trash.enforce()
		n.expectEntries("q acknowledged 4")
		n.elapse(2000)
		n.b.trash.enforce()
		n.expectEntries("")
	})
}

func TestQueueBoundSparesTheEffectsOfActions(t *testing.T) {
	n := newTestNode(t).useTrash(TrashOptions{QueueBytes: 4 * (3*(usage.MinOverhead+1) + 50)})
	n.classic("q")
	n.put("q", repeated("a", 10))
	n.purgeAll("q")
	n.put("q", repeated("b", 10))
	n.policyFor("q", number("max-length", 0))
	n.put("q", repeated("c", 10))
	n.expectEntries("q purged 10, q max_length 10, q max_length 3")
	eq(t, "evictions", []uint64{n.b.Trash().Stats().Left[trash.QueueBound]}, []uint64{7})
}

func TestTrashGivesWayAsTheDiskFills(t *testing.T) {
	n := newTestNode(t)
	n.capacity.Store(1 << 30)
	n.useTrash(TrashOptions{})
	n.classic("q")
	n.put("q", repeated(strings.Repeat("a", 1000), 1000))
	n.purgeAll("q")
	n.save()
	n.b.trash.enforce()
	n.expectEntries("q purged 1000")
	n.capacity.Store(trashHeadroom)
	must.Eventually(t, "the freed segments", func() bool { return n.disk.Used() < 300<<10 })
	n.b.trash.enforce()
	eq(t, "evictions", []uint64{n.b.Trash().Stats().Left[trash.LowDisk]}, []uint64{1000})
}
