package broker

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/quota"
	"github.com/firemq/firemq/internal/usage"
)

// checkUsage compares the enforced sums, the report and the browsed messages. The model's limits are
// full most of the time, and the model fails if that removes a message.
func (m *lossModel) checkUsage() {
	want := map[string]int64{}
	for body, msg := range m.messages {
		want[msg.queue] += int64(len(body))
	}
	for _, name := range modelQueues {
		q := m.find(name)
		count := len(m.bodies(func(msg modelMessage) bool { return msg.queue == name }))
		q.mu.Mutex.Lock() // queueLock.Unlock would correct the meter
		difference := q.stored().Total() - want[name] - q.meanOverhead().Of(count)
		q.mu.Mutex.Unlock()
		m.require(max(difference, -difference) < int64(usage.States), "the account of %s is off by %d bytes", name, difference)
	}
	m.expectEnforcedSums()
}

func (n *testNode) expectEnforcedSums() {
	n.t.Helper()
	must.Eventually(n.t, "limits that equal a recount", func() bool { // measureOverhead may be running
		vhosts := n.b.Usage().Report().VHosts
		v := vhosts[slices.IndexFunc(vhosts, func(v usage.VHost) bool { return v.Name == n.VHost() })]
		for _, limit := range v.Limits {
			if !strings.HasPrefix(limit.Name, quota.MaxBytes) {
				continue
			}
			if limit.Name == quota.MaxBytes {
				limit.Used -= v.Stored[usage.Uncommitted]
			}
			_, prefix, _ := strings.Cut(limit.Name, ":")
			for _, o := range v.Objects {
				if strings.HasPrefix(o.Name, prefix) {
					limit.Used -= o.Stored.Total()
				}
			}
			if limit.Used != 0 {
				return false
			}
		}
		return true
	})
}

func (n *testNode) expectStates(want string) {
	n.t.Helper()
	var states []usage.State
	for state, bytes := range n.b.Usage().Report().VHosts[0].Stored {
		if bytes > 0 {
			states = append(states, usage.State(state))
		}
	}
	if fmt.Sprint(states) != want {
		n.t.Fatalf("the vhost stores %v, want %s", states, want)
	}
	n.expectEnforcedSums()
}

func TestLimitCountsEveryKindOfObjectButNotTheTrash(t *testing.T) {
	eachRestart(t, func(n *testNode, restart func()) {
		n.useTrash(TrashOptions{})
		n.ok(n.b.ReplaceVHostLimits("/", Limits{quota.MaxBytes: 1 << 20, quota.PrefixBytes + "l": 1 << 20}))
		n.quorum("q")
		n.classic("log", word("x-queue-type", "stream"))
		n.declareDelayed(word("x-delayed-routing", "when-due"))
		n.put("q", "a b")
		n.put("log", "a b")
		n.putDelayed("", "q", "c")
		n.putDelayed("later", "", "d")
		record, e := n.State().Update([]byte("session"))
		n.ok(e)
		n.fetch("q")
		n.expectStates("[ready unacked delayed held stream protocol_state]")
		restart()
		n.expectStates("[ready delayed held stream protocol_state]")

		n.purgeAll("q")
		n.deleteStream("log")
		_, e = n.PurgeHeld("later")
		n.ok(e)
		_, e = n.State().Update(nil, record)
		n.ok(e)
		n.expectStates("[]")
		n.ok(n.b.SetVHostLimit("/", quota.MaxBytes, 0)) // an undo ignores it
		n.restoreMessages(TrashFilter{Name: "log"}, Transfer{})
		n.restoreMessages(TrashFilter{Name: "q"}, Transfer{})
		n.expectStates("[ready delayed stream]")
	})
}

func TestHeadersCountAcrossARestart(t *testing.T) {
	eachRestart(t, func(n *testNode, restart func()) {
		n.ok(n.b.SetVHostLimit("/", quota.MaxBytes, 150_000))
		n.quorum("q")
		p := table.Properties{Has: table.HasHeaders, Headers: table.Table{word("trace", strings.Repeat("x", 10_000))}}
		for range 20 {
			n.ok(n.ch.Publish(n.NewPublish(&p, "", "q", nil)))
		}
		n.commit()
		for range 2 {
			must.Eventually(n.t, "a full vhost", func() bool { return n.Limits().FullVHost() != nil })
			restart()
		}
	})
}

func TestHeadersOfRetainedDeadLettersCountFromTheStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // its clock does not advance during the start
		n := newTestNode(t)
		n.ok(n.b.SetVHostLimit("/", quota.MaxBytes, 1<<30))
		n.quorum("q", number("x-message-ttl", 0), word("x-overflow", "reject-publish"),
			word("x-dead-letter-exchange", "missing"), word("x-dead-letter-strategy", "at-least-once"))
		p := table.Properties{Has: table.HasHeaders, Headers: table.Table{word("trace", strings.Repeat("x", 10_000))}}
		for range 20 {
			n.ok(n.ch.Publish(n.NewPublish(&p, "", "q", nil)))
		}
		n.commit()
		n.restart()
		q, _ := n.b.Queue("/", "q")
		if stored := q.Counts().StoredBytes; stored < 190_000 {
			t.Errorf("20 dead letters with 10 kB of headers count as %d bytes", stored)
		}
	})
}

func TestFirstMessagesDoNotDecideTheSizeAfterARestart(t *testing.T) {
	for _, largeFirst := range []bool{true, false} {
		n := newTestNode(t)
		n.ok(n.b.SetVHostLimit("/", quota.MaxBytes, 1<<30))
		n.quorum("q")
		n.quorum("other") // so that the journal's size does not correct the estimate
		n.put("other", strings.Repeat("x", 8<<20))
		large := table.Properties{Has: table.HasHeaders, Headers: table.Table{word("trace", strings.Repeat("x", 10_000))}}
		for i := range 400 {
			p := new(table.Properties)
			if (i < 100) == largeFirst {
				p = &large
			}
			n.ok(n.ch.Publish(n.NewPublish(p, "", "q", nil)))
		}
		n.commit()
		stored := func() int64 {
			q, _ := n.b.Queue("/", "q")
			return q.Counts().StoredBytes
		}
		before := stored()
		n.restart()
		must.Eventually(t, "a size near the true one", func() bool { return stored() > before*3/4 && stored() < before*5/4 })
	}
}

func TestRestoreLeavesTheReserveToTheWorkers(t *testing.T) {
	n := newTestNode(t).useTrash(TrashOptions{})
	n.classic("q")
	n.put("q", repeated(strings.Repeat("x", 100_000), 30))
	n.purgeAll("q")
	n.put("q", "a")
	n.ok(n.b.SetVHostLimit("/", quota.MaxBytes, 1))
	r := n.restoreMessages(TrashFilter{Name: "q"}, Transfer{})
	if limit := n.b.Usage().Report().VHosts[0].Limits[0]; r.Done != 30 || !limit.Reached || limit.LowReserve {
		t.Errorf("after the restore of %d messages, the limit is %+v", r.Done, limit)
	}
}

func TestTransferStopsOnlyAtALimitThatItAddsTo(t *testing.T) {
	n := newTestNode(t)
	for _, name := range []string{"a", "b", "full"} {
		n.classic(name)
	}
	n.put("a", "x y")
	n.ok(n.b.ReplaceVHostLimits("/", Limits{quota.MaxBytes: 1, quota.PrefixBytes + "full": 0}))
	for _, refused := range []Transfer{{Deed: Copy, To: "b"}, {Deed: Move, To: "full"}} {
		refused.Browse = Browse{Queue: "a", From: Before(StageReady)}
		r, e := n.Transfer(&refused)
		n.ok(e)
		if r.Done != 0 || !strings.Contains(r.Reason.Text, "has reached its limit max-bytes") {
			t.Errorf("to %s: %+v", refused.To, r)
		}
	}
	n.transfer(Transfer{Deed: Move, To: "b", Browse: Browse{Queue: "a"}})
	n.expect("b", "x y")
}

func TestTransferStopsAtALimitWithinOneBatch(t *testing.T) {
	const limit, size = 100_000, 1000
	for name, a := range map[string]Transfer{"replay": {Deed: Replay, Through: true}, "copy": {Deed: Copy, To: "q0"}} {
		t.Run(name, func(t *testing.T) {
			n := newTestNode(t)
			n.classic("dead")
			n.classic("work", deadLetterTo("dead")...)
			n.ok(n.BindQueue("work", "amq.fanout", "", nil))
			for range 60 {
				n.publish("amq.fanout", "", strings.Repeat("x", size))
				n.nackHead("work", false)
			}
			for i := range 10 {
				n.classic(fmt.Sprint("q", i), number("x-max-length", 1000)) // so that the guard examines it
				n.ok(n.BindQueue(fmt.Sprint("q", i), "amq.fanout", "", nil))
			}
			n.ok(n.b.SetVHostLimit("/", quota.MaxBytes, limit))
			a.Queue = "dead"
			r := n.transfer(a)
			if r.Done == 0 || r.Failed == 0 || !strings.Contains(r.Reason.Text, "has reached its limit max-bytes") {
				t.Errorf("the result is %+v", r)
			}
			if stored := n.b.Usage().Report().VHosts[0].Stored.Total(); stored > limit+11*2*size {
				t.Errorf("the vhost stores %d bytes", stored)
			}
		})
	}
}

func TestReplayPassesAMessageThatALimitRefuses(t *testing.T) {
	n := newTestNode(t)
	n.classic("dead")
	n.classic("work", deadLetterTo("dead")...)
	n.classic("audit")
	n.ok(n.BindQueue("work", "amq.topic", "#", nil))
	for _, key := range []string{"audited", "plain"} {
		n.publish("amq.topic", key, key)
		n.nackHead("work", false)
	}
	n.ok(n.BindQueue("audit", "amq.topic", "audited", nil))
	n.ok(n.b.SetVHostLimit("/", quota.MaxBytes, 1))
	n.transfer(Transfer{Browse: Browse{Queue: "dead"}, Deed: Replay, Through: true})
	n.expect("work", "plain")
	n.expect("dead", "audited")
}

func TestLimitsOnExchangesAndBindings(t *testing.T) {
	n := newTestNode(t)
	n.ok(n.b.ReplaceVHostLimits("/", Limits{quota.MaxExchanges: 1, quota.MaxBindings: 1}))
	n.classic("q")
	for range 2 { // a repetition adds nothing
		n.ok(n.DeclareExchange(&ExchangeDeclare{Name: "x", Type: "direct", Durable: true}))
		n.ok(n.BindQueue("q", "x", "a", nil))
		n.restart()
	}
	for i, e := range []*Error{
		n.DeclareExchange(&ExchangeDeclare{Name: "y", Type: "direct"}), n.BindQueue("q", "x", "b", nil),
		n.BindExchange("x", "amq.topic", "b", nil), n.PlanCreateKafkaTopic("topic", 2, nil).Run(),
	} {
		if e == nil || e.Kind != PreconditionFailed || !strings.Contains(e.Text, "limit in vhost '/' (1) is reached") {
			t.Errorf("request %d: %v", i, e)
		}
	}
	n.ok(n.DeleteExchange("x", false))
	n.ok(n.DeclareExchange(&ExchangeDeclare{Name: "y", Type: "direct"}))
	n.ok(n.BindQueue("q", "y", "b", nil))
}

func TestTrafficOutlastsItsConnection(t *testing.T) {
	n := newTestNode(t)
	n.classic("q")
	other := connect(t, n.b)
	other.publish("", "q", "abc")
	other.end()
	other.Close()
	n.expect("q", "abc")
	r := n.b.Usage().Report()
	for _, o := range []usage.Owner{r.VHosts[0].Owner, r.Users[0]} {
		if o.Connections != 1 || o.Traffic != (usage.Traffic{Published: 1, PublishedBytes: 3, Delivered: 1}) {
			t.Errorf("%+v", o)
		}
	}
}
