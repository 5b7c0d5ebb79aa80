package broker

import (
	"fmt"
	"slices"
	"testing"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/seeded"
)

// TestSimulationOfLaterLosses builds the same random broker twice, and runs one action on the second.
// After all timers and a restart, the action's preview must cover the difference between the two.
func TestSimulationOfLaterLosses(t *testing.T) {
	seeded.Each(t, 40, 1000, func(t *testing.T, seed uint64) {
		expected, _ := newRoutedModel(t, seed).finalCount()

		m := newRoutedModel(t, seed)
		action := m.randomAction()
		r := m.dryRun(action)
		effects, _ := r.Effects()
		for _, e := range effects {
			m.log("    %s", e)
		}
		m.ok(action(nil))
		lasting, overdue := m.finalCount()
		lost := expected - lasting - overdue
		m.require(lost <= r.Lost+r.AtRisk, "the action has lost %d messages; the preview had %d lost and %d at risk", lost, r.Lost, r.AtRisk)
		m.checkRestore()
	})
}

func TestPreviewCountsArrivalsAndTheMessagesThatTheyDisplace(t *testing.T) {
	n := newTestNode(t)
	n.classic("b")
	n.classic("a", number("x-message-ttl", 60_000), n.deadLetterToAll("after.a", "b"))
	n.put("a", "1 2 3")
	n.put("b", "4 5 6")
	preview := n.dryRun(n.policyUpdate("^b$", number("max-length", 3), number("message-ttl", 1000)).Run)
	if preview.Lost != 0 || preview.AtRisk != 6 {
		t.Errorf("%d messages are lost and %d at risk, want 0 and 6", preview.Lost, preview.AtRisk)
	}
}

// newRoutedModel dead-letters through exchanges. The order of goroutines must not change the number of
// survivors, so each message has one destination, and timers rarely coincide.
func newRoutedModel(t *testing.T, seed uint64) *lossModel {
	m := newLossModel(t, seed)
	m.connected()
	for name, kind := range map[string]string{"outer": "fanout", "inner": "direct", "spare": "fanout"} {
		m.ok(m.DeclareExchange(&ExchangeDeclare{Name: name, Type: kind, Durable: true}))
	}
	m.ok(m.b.PutPolicy(policyOf(t, "inner", "^inner$", "exchanges", 0, false, table.Table{word("alternate-exchange", "spare")})))
	for _, name := range modelQueues {
		kind := oneOf(m.rand, "classic", "quorum")
		m.log("declare %s %s", kind, name)
		m.classic(name, word("x-queue-type", kind))
		m.ok(m.routedPolicy(name, name, 0).Run(nil))
		m.ok(m.BindQueue(name, "inner", name, nil))
	}
	m.ok(m.BindExchange("inner", "outer", "", nil))
	m.ok(m.BindQueue("dead", "spare", "", nil))
	for _, name := range modelQueues {
		// Only the action may expose a transient message to the restart.
		s := m.find(name).settings.Load()
		keepsTransient := s.Config.Quorum && s.DeadLetterExchange == nil
		for range oneOf(m.rand, 0, 3, 8) {
			a := message.Attributes{
				Encoding: message.AMQP, Persistent: !keepsTransient || m.chance(50),
				Expiration: oneOf(m.rand, -1, -1, -1, m.duration()), Delay: oneOf(m.rand, 0, 0, 0, 0, m.duration()),
			}
			m.log("publish to %s: persistent %t, expiration %d, delay %d", name, a.Persistent, a.Expiration, a.Delay)
			m.publishRouted(name, a)
		}
	}
	return m
}

// publishRouted gives only a persistent message a body, so that checkRestore ignores the others.
func (m *lossModel) publishRouted(queue string, a message.Attributes) {
	m.seq++
	var body string
	if a.Persistent {
		body = fmt.Sprint(m.seq)
	}
	msg := message.New(a, nil, []byte(queue), nil, len(body))
	copy(msg.Body(), body)
	m.ok(m.ch.Publish(&Publish{Msg: msg, Seq: m.seq}))
	m.settle()
	m.peer.mu.Lock()
	defer m.peer.mu.Unlock()
	if a.Persistent && m.sink.confirmed == m.seq {
		m.claims[body] = claimRequired
	}
}

func (m *lossModel) duration() int64 { return 1000 + m.rand.Int64N(100_000) }

// routedPolicy sends dead letters only to later queues of modelQueues.
func (m *lossModel) routedPolicy(name, queue string, priority int64) *PolicyUpdate {
	definition := table.Table{number("max-length", oneOf[int64](m.rand, 2, 8, 1000, 1000))}
	if m.chance(25) {
		definition = append(definition, word("overflow", "reject-publish"))
	}
	later := modelQueues[slices.Index(modelQueues, queue)+1:]
	if m.chance(10 + 35*len(later)) {
		definition = append(definition, number("message-ttl", m.duration()))
	}
	if len(later) > 0 && m.chance(80) {
		definition = append(definition, word("dead-letter-exchange", oneOf(m.rand, "", "inner", "outer")),
			word("dead-letter-routing-key", oneOf(m.rand, later[0], later[0], "dead", "unbound")))
	}
	text := ""
	for _, f := range definition {
		text += fmt.Sprintf(" %s=%v", f.Name, f.Value.Any())
	}
	m.log("policy %s for %s:%s", name, queue, text)
	u := NewPolicyUpdate(m.b)
	m.ok(u.Put(policyOf(m.test, name, "^"+queue+"$", "queues", priority, false, definition)))
	return u
}

func (m *lossModel) randomAction() func(*Review) *Error {
	order := m.rand.Perm(len(modelQueues))
	name, other := modelQueues[order[0]], modelQueues[order[1]]
	switch m.rand.IntN(8) {
	case 0:
		name = oneOf(m.rand, name, name, "inner")
		m.log("delete policy %s", name)
		u := NewPolicyUpdate(m.b)
		m.ok(u.Delete("/", name, false))
		return u.Run
	case 1:
		name = oneOf(m.rand, "outer", "inner", "spare")
		m.log("delete exchange %s", name)
		return func(*Review) *Error { return m.DeleteExchange(name, false) }
	case 2:
		m.log("delete queue %s", name)
		return m.queueDeletion(name)
	case 3:
		m.log("unbind %s", name)
		if name == "a" { // nothing is routed to it
			return func(*Review) *Error { return m.UnbindExchange("inner", "outer", "", nil) }
		}
		return func(*Review) *Error { return m.UnbindQueue(name, "inner", name, nil) }
	case 4, 5:
		m.log("move from %s to %s", name, other)
		return m.moveOfAll(name, other)
	}
	return m.routedPolicy("override", name, 1).Run
}

// passTimers passes each timer in turn.
func (m *lossModel) passTimers() {
	for {
		m.settle()
		var timers []int64
		for _, q := range m.b.queuesOf("/") {
			q.mu.Lock()
			if at := q.sm.NextExpiry(); at != 0 {
				timers = append(timers, at)
			}
			q.mu.Unlock()
		}
		if len(timers) == 0 {
			break
		}
		m.elapse(max(slices.Min(timers)-m.clock.Load(), 0))
	}
}

// finalCount passes all timers, and restarts the broker. An overdue message has expired behind one that stays.
func (m *lossModel) finalCount() (lasting, overdue int) {
	m.passTimers()
	m.restart()
	m.settle()
	for _, q := range m.b.queuesOf("/") {
		_, e := m.Browse(&Browse{Queue: q.name, From: Before(StageReady)}, func(b *Browsed) bool {
			if b.Expiry == 0 {
				lasting++
			} else {
				overdue++
			}
			return true
		})
		m.ok(e)
	}
	return lasting, overdue
}
