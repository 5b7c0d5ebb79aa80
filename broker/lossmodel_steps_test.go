package broker

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/frames/table"
)

func oneOf[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func (m *lossModel) chance(percent int) bool { return m.rand.IntN(100) < percent }

func (m *lossModel) randomStep() func(*modelStep) {
	if m.chance(4) {
		return oneOf(m.rand, m.purgeQueue, m.purgeQueue, m.replaceQueue, m.restartBroker)
	}
	return oneOf(m.rand,
		m.publishSome, m.publishSome, m.publishSome, m.publishSome, m.settleSome, m.settleSome, m.settleSome,
		m.wait, m.wait, m.takeMessages, m.pause, m.changePolicy, m.transferSome, m.transferSome)
}

func (m *lossModel) connected() {
	m.ok(m.ch.Confirms())
	m.prefetch = map[string]int{}
}

// randomLimits returns keys that are valid both in a policy and, with a prefix, as arguments.
func (m *lossModel) randomLimits(prefix string) (t table.Table) {
	add := func(percent int, f table.Field) {
		if m.chance(percent) {
			t.Set(prefix+f.Name, f.Value)
		}
	}
	add(40, number("max-length", oneOf[int64](m.rand, 1, 3, 8)))
	add(25, number("max-length-bytes", oneOf[int64](m.rand, 30, 90)))
	add(20, number("message-ttl", oneOf[int64](m.rand, 0, 1000, 3000, 3000)))
	add(20, word("overflow", "reject-publish"))
	add(10, enabled("expire-anywhere"))
	return t
}

func (m *lossModel) declareRandom(name string) {
	args, quorum := m.randomLimits("x-"), m.chance(50)
	if quorum {
		args = append(args, word("x-queue-type", "quorum"), number("x-delivery-limit", oneOf[int64](m.rand, -1, 2)))
	} else if m.chance(50) {
		args = append(args, number("x-max-priority", 9))
	}
	if m.chance(50) {
		args = append(args, word("x-delayed-retry-type", "all"), number("x-delayed-retry-min", 700))
	}
	if name != "dead" && m.chance(70) {
		args = deadLetterTo(oneOf(m.rand, "dead", "dead", "missing"), args...)
		if quorum && m.chance(40) {
			args.Set("x-dead-letter-strategy", table.StringValue("at-least-once"))
			args.Set("x-overflow", table.StringValue("reject-publish"))
		}
	}
	m.log("declare %s %v", name, args)
	m.classic(name, args...)
}

func (m *lossModel) publishSome(*modelStep) {
	name := oneOf(m.rand, "a", "b")
	for range 1 + m.rand.IntN(4) {
		m.serial++
		body := fmt.Sprintf("%03d%s", m.serial, strings.Repeat("x", m.rand.IntN(12)))
		a := message.Attributes{
			Encoding: message.AMQP, Persistent: true, Priority: oneOf[uint8](m.rand, 1, 1, 5, 9),
			Expiration: oneOf[int64](m.rand, -1, -1, -1, -1, 300, 2000), Delay: oneOf[int64](m.rand, 0, 0, 0, 0, 900),
		}
		m.log("publish %s to %s: priority %d, expiration %d, delay %d", body, name, a.Priority, a.Expiration, a.Delay)
		msg := message.New(a, nil, []byte(name), nil, len(body))
		copy(msg.Body(), body)
		m.seq++
		m.ok(m.ch.Publish(&Publish{Msg: msg, Seq: m.seq}))
		m.commit()
		m.peer.mu.Lock()
		if m.sink.confirmed == m.seq {
			m.messages[body] = modelMessage{queue: name}
			m.claims[body] = claimRequired
		}
		m.peer.mu.Unlock()
	}
}

func (m *lossModel) settleSome(s *modelStep) {
	unacked := m.bodies(func(msg modelMessage) bool { return msg.stage == StageUnacked })
	if len(unacked) == 0 {
		return
	}
	body, verb := oneOf(m.rand, unacked...), oneOf(m.rand, "ack", "reject", "requeue", "requeue all up to")
	tag := m.messages[body].tag
	m.log("%s %s", verb, body)
	switch verb {
	case "ack":
		s.deleted[body] = true
		m.claims[body] = claimSettled
		m.ok(m.ch.Ack(tag, false))
	case "reject":
		s.rejected = body
		m.ok(m.ch.Reject(tag, false))
	case "requeue":
		s.requeued = true
		m.ok(m.ch.Reject(tag, true))
	default:
		s.requeued = true
		for _, msg := range m.messages {
			if msg.byGet && msg.tag <= tag && !m.hasIdleConsumer(msg.queue) {
				s.getsFirst = append(s.getsFirst, msg.queue)
			}
		}
		m.ok(m.ch.Nack(tag, true, true))
	}
}

func (m *lossModel) wait(*modelStep) {
	ms := oneOf[int64](m.rand, 100, 400, 1100)
	m.log("wait %d ms", ms)
	m.elapse(ms)
}

func (m *lossModel) takeMessages(*modelStep) {
	name := oneOf(m.rand, "a", "b")
	if m.prefetch[name] > 0 || m.chance(70) {
		m.log("get from %s", name)
		_, e := m.ch.Get(name, false, func(*Delivery, int) {})
		m.ok(e)
		return
	}
	m.prefetch[name] = oneOf(m.rand, 1, 3, 20)
	m.log("consume from %s with prefetch %d", name, m.prefetch[name])
	m.ch.Qos(uint16(m.prefetch[name]), false)
	m.consume(ConsumeArgs{Queue: name})
}

func (m *lossModel) pause(*modelStep) {
	name, paused := oneOf(m.rand, "a", "b"), m.chance(30)
	m.log("pause %s: %t", name, paused)
	m.ok(m.PauseQueue(name, paused))
}

func (m *lossModel) restartBroker(s *modelStep) {
	how := oneOf(m.rand, "restart", "crash")
	m.log("%s", how)
	s.renewed, s.requeued = true, true
	map[string]func(){"restart": m.restart, "crash": m.crash}[how]()
	m.connected()
	m.expectStaleAction()
}

func (m *lossModel) expectStaleAction() {
	if m.action != nil {
		_, e := m.Transfer(m.action)
		m.require(e != nil, "an action continued on another run of its queue")
		m.action = nil
	}
}

// previewed runs an action as a preview, and then for real. A preview assumes that no consumer takes a
// message, so beside an idle consumer it is only an upper bound.
func (m *lossModel) previewed(s *modelStep, action func(*Review) *Error) {
	r := m.dryRun(action)
	s.preview = &[2]int{r.Lost, r.Lost}
	effects, _ := r.Effects()
	for _, e := range effects {
		m.log("    %s", e)
		s.preview[0] -= e.Uncertain
	}
	if s.preview[0] < r.Lost { // "whose own limits then apply"
		s.preview[1] += len(m.bodies(func(msg modelMessage) bool { return msg.queue == "dead" }))
	}
	for _, e := range effects {
		if strings.Contains(e.String(), "that will expire") { // TestSimulationOfLaterLosses waits for that
			s.preview[0] -= e.Lost.Total()
		}
	}
	if len(s.deleted) == 0 && slices.ContainsFunc(modelQueues, m.hasIdleConsumer) {
		s.preview[0] = 0
	}
	m.ok(action(nil))
}

func (m *lossModel) purgeQueue(s *modelStep) {
	name := oneOf(m.rand, modelQueues...)
	m.log("purge %s", name)
	for _, body := range m.bodies(func(msg modelMessage) bool { return msg.queue == name && msg.stage != StageUnacked }) {
		s.deleted[body] = true
	}
	m.previewed(s, func(*Review) *Error {
		n, e := m.PurgeQueue(name)
		m.require(e != nil || n == len(s.deleted), "the purge reported %d of %d messages", n, len(s.deleted))
		return e
	})
}

func (m *lossModel) replaceQueue(s *modelStep) {
	name := oneOf(m.rand, modelQueues...)
	m.log("delete %s", name)
	doomed := m.bodies(func(msg modelMessage) bool { return msg.queue == name })
	for _, body := range doomed {
		s.deleted[body] = true
	}
	m.previewed(s, func(*Review) *Error {
		_, e := m.DeleteQueue(name, false, false)
		return e
	})
	for _, body := range doomed { // so that their removal is counted in this step
		if tag := m.messages[body].tag; tag%2 == 1 {
			m.claims[body] = claimSettled
			m.ok(m.ch.Ack(tag, false))
		} else if tag != 0 {
			m.ok(m.ch.Reject(tag, true))
		}
	}
	s.renewed, m.prefetch[name] = true, 0
	m.declareRandom(name)
	if m.action != nil && m.action.Queue == name {
		m.expectStaleAction()
	}
}

func (m *lossModel) changePolicy(s *modelStep) {
	priority, operator := int64(m.rand.IntN(2)), false
	name, definition := fmt.Sprint("p", priority), m.randomLimits("")
	u := NewPolicyUpdate(m.b)
	switch {
	case m.b.Policy("/", name, operator) != nil && m.chance(60):
		m.log("delete policy %s", name)
		m.ok(u.Delete("/", name, operator))
	case len(definition) > 0:
		pattern := oneOf(m.rand, "^a", "^b", "^dead", "^(a|dead)")
		m.log("policy %s for %s: %v", name, pattern, definition)
		m.ok(u.Put(policyOf(m.test, name, pattern, "queues", priority, operator, definition)))
	}
	rejected := m.find("dead").settings.Load().Config.Overflow != queue.DropHead
	m.previewed(s, u.Run)
	if rejected { // the preview includes the next attempt of retained dead letters, which is a later step
		retained := m.bodies(func(msg modelMessage) bool { return msg.stage == StageRetained })
		if len(retained) > 0 {
			s.preview[0] = 0
		}
	}
}

// transferSome makes the next request of an action on messages. Other steps come between the requests.
func (m *lossModel) transferSome(s *modelStep) {
	if m.action == nil {
		m.beginAction()
	}
	a := m.action
	m.log("action %d from %s to %s: limit %d, drops %t, cursor %s", a.Deed, a.Queue, a.To, a.Limit, a.AllowDrops, a.From)
	s.mayMove = map[string]string{}
	exact := !slices.ContainsFunc(modelQueues, m.hasIdleConsumer)
	exposesExpired := false
	for _, body := range m.bodies(func(msg modelMessage) bool { return msg.queue == a.Queue && msg.stage == StageReady }) {
		exposesExpired = exposesExpired || m.expired(m.messages[body])
		if m.selected[body] {
			s.mayMove[body] = map[Deed]string{Move: a.To, Replay: m.messages[body].origin}[a.Deed]
		}
	}
	var results []Transferred
	m.previewed(s, func(*Review) *Error {
		r, e := m.Transfer(a)
		results = append(results, r)
		return e
	})
	shown, done := results[0], results[len(results)-1]
	same := shown.Done == done.Done && shown.Failed == done.Failed && shown.Dropped == done.Dropped
	exact = exact && s.preview[0] == s.preview[1]
	m.require(same || !exact || exposesExpired, "the preview was %+v, and the result %+v", shown, done)
	s.moved, s.lossless = done.Done, !a.AllowDrops && !exposesExpired && a.Deed != Delete
	s.refilled = a.Deed == Replay && done.Dropped > 0
	if exposesExpired { // such a message leaves when it becomes the head, which is no loss by the action
		s.preview = nil
	}
	a.From = done.Next
	if !done.More {
		m.action = nil
	}
}

func (m *lossModel) beginAction() {
	a := oneOf(m.rand,
		Transfer{Deed: Move, Browse: Browse{Queue: "a"}, To: "b"}, Transfer{Deed: Move, Browse: Browse{Queue: "b"}, To: "a"},
		Transfer{Deed: Delete, Browse: Browse{Queue: "a"}}, Transfer{Deed: Replay, Browse: Browse{Queue: "dead"}})
	a.From, a.Limit, a.AllowDrops = Before(StageReady), oneOf(m.rand, 1, 2, 100), m.chance(30)
	m.action, m.selected = &a, map[string]bool{}
	for _, body := range m.bodies(func(msg modelMessage) bool { return msg.queue == a.Queue }) {
		m.selected[body] = true
	}
}
