package broker

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
)

// TestSimulationOfLosses runs random operations on queues with random settings. It browses all queues
// after each one, and requires a reason for every confirmed message that has left its queue. The
// operations are in lossmodel_steps_test.go.
func TestSimulationOfLosses(t *testing.T) {
	seeded.Each(t, 12, 200, func(t *testing.T, seed uint64) {
		m := newLossModel(t, seed)
		m.switchTo(oneOf(m.rand, policy.RabbitMQ42, policy.RabbitMQ43))
		m.log("series %s", m.series)
		m.connected()
		for _, name := range modelQueues {
			m.declareRandom(name)
		}
		if seed%2 == 0 {
			m.ok(m.b.ReplaceVHostLimits("/", Limits{"max-bytes": 500, "max-bytes:dead": 1 << 30}))
		}
		m.messages = m.survey()
		for range 150 {
			m.run(m.randomStep())
			m.checkTrash()
			m.checkUsage()
		}
		m.checkRestore()
	})
}

// The first two can dead-letter to the third.
var modelQueues = []string{"a", "b", "dead"}

type lossModel struct {
	*testNode
	*modelLedger
	rand     *rand.Rand
	queues   []string
	serial   int
	messages map[string]modelMessage // by body, which is unique
	prefetch map[string]int          // of each queue's consumer

	action   *Transfer       // has further requests
	selected map[string]bool // the messages that existed at its first request
}

func newLossModel(t *testing.T, seed uint64) *lossModel {
	n := newTestNode(t).useTrash(TrashOptions{})
	return &lossModel{testNode: n, modelLedger: newModelLedger(t), rand: rand.New(rand.NewPCG(seed, 0)), queues: modelQueues}
}

type modelMessage struct {
	queue  string
	stage  Stage
	expiry int64
	tag    uint64 // of an unacked message
	byGet  bool
	origin string // of a dead letter
}

// modelStep is what an operation has done.
type modelStep struct {
	deleted  map[string]bool   // must be gone
	rejected string            // must be dead-lettered or dropped
	mayMove  map[string]string // the destinations; "" for a deletion
	moved    int
	requeued bool
	lossless bool    // every message must remain in some queue
	preview  *[2]int // the lowest and the highest loss that was shown
	renewed  bool    // counters have begun again
	refilled bool    // the destination may have dead-lettered into the source
	// getsFirst has queues whose consumer was busy when a basic.get returned. As in RabbitMQ, a nack
	// of many deliveries returns those of gets first, and the limit applies in between.
	getsFirst []string
}

func (m *lossModel) find(name string) *Queue {
	q, _ := m.b.Queue(m.VHost(), name)
	return q
}

// settle returns when nothing more happens without a client or the clock.
func (m *lossModel) settle() {
	var last string
	must.Eventually(m.test, "the broker to be idle", func() bool {
		m.elapse(0)
		m.commit()
		previous, busy := last, false
		last = fmt.Sprint(m.b.Removed())
		for _, q := range m.b.queuesOf("/") {
			q.mu.Lock()
			busy = busy || q.limbo > 0 || q.waiting
			if at := q.sm.NextExpiry(); at != 0 && at <= m.clock.Load() { // the timer may be set 1 ms ahead
				m.b.timers.expiry(q, at)
				busy = true
			}
			last += fmt.Sprint(q.sm.Len(), q.sm.Unacked(), q.sm.Delayed())
			q.mu.Unlock()
		}
		return !busy && last == previous
	})
}

// survey browses all queues, and compares the result with their inventories.
func (m *lossModel) survey() map[string]modelMessage {
	found := map[string]modelMessage{}
	for _, name := range m.queues {
		if m.find(name).IsStream() {
			_, bodies := m.browseAll(name, StageReady, 1000)
			for _, body := range bodies {
				m.require(found[body].queue == "", "%s is in %s twice", body, name)
				found[body] = modelMessage{queue: name, stage: StageReady}
			}
			continue
		}
		strict := m.find(name).settings.Load().Config.StrictPriorities
		counts, levels := map[string]int{}, map[int]bool{}
		for stage, state := range map[Stage]string{
			StageReady: "ready", StageUnacked: "unacknowledged", StageDelayed: "delayed", StageRetained: "dead_letters",
		} {
			_, e := m.Browse(&Browse{Queue: name, From: Before(stage)}, func(b *Browsed) bool {
				body, msg := string(b.Msg.Body()), modelMessage{queue: name, stage: stage, expiry: b.Expiry}
				if b.Holder != nil {
					msg.tag, msg.byGet = b.Holder.Tag, b.Holder.Consumer == ""
				}
				if origin, e := m.find(name).browser().Origin(b); e == nil {
					msg.origin = strings.Clone(origin.Queue)
				}
				m.require(body == "" || found[body].queue == "", "%s is in %s and in %s", body, name, found[body].queue)
				found[body] = msg
				if stage == StageDelayed && b.Deliveries > 0 {
					counts["retrying"]++
				} else {
					counts[state]++
				}
				level := -1
				if strict && b.Priority < 2 { // not requeued
					level = int(b.Msg.Priority)
				}
				if stage == StageReady && strict && !levels[level] {
					levels[level] = true
					m.require(!m.expired(msg), "%s has expired at the head of its priority", body)
				}
				return true
			})
			m.ok(e)
		}
		m.checkInventory(name, counts)
	}
	return found
}

func (m *lossModel) checkInventory(name string, browsed map[string]int) {
	counted := m.find(name).Contents().Messages.ByName()
	m.require(maps.Equal(counted, browsed), "the inventory of %s is %v, but it has %v", name, counted, browsed)
}

func (m *lossModel) expired(msg modelMessage) bool {
	return msg.expiry != 0 && msg.expiry <= m.b.Now()
}

// bodies lists messages in a reproducible order.
func (m *lossModel) bodies(match func(modelMessage) bool) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(m.messages)), func(body string) bool { return !match(m.messages[body]) })
}

// hasIdleConsumer reports whether a queue could deliver a message now.
func (m *lossModel) hasIdleConsumer(name string) bool {
	held := m.bodies(func(msg modelMessage) bool { return msg.queue == name && msg.stage == StageUnacked && !msg.byGet })
	return len(held) < m.prefetch[name] && !m.find(name).Paused()
}

// balance returns the counted arrivals minus the counted removals.
func (m *lossModel) balance() (n int) {
	for _, name := range modelQueues {
		n += int(m.find(name).Counts().Stats.Publish)
	}
	for _, removed := range m.b.Removed() {
		n -= int(removed)
	}
	return n
}

func (m *lossModel) run(operation func(*modelStep)) {
	uncounted := len(m.messages) - m.balance()
	s := modelStep{deleted: map[string]bool{}}
	operation(&s)
	m.settle()
	before := m.messages
	m.messages = m.survey()
	m.require(s.renewed || len(m.messages)-m.balance() == uncounted, "a removal was not counted")
	lost, moved := 0, 0
	for body, old := range before {
		now, exists := m.messages[body]
		if !exists {
			lost++
			m.require(!s.lossless || m.expired(old), "the action has lost %s", body)
		}
		if to, selected := s.mayMove[body]; selected && now.queue != old.queue {
			if m.expired(old) { // it was either moved, or removed when it became the head
				continue
			}
			if s.refilled && !exists && m.overflows(&s, before, old.queue) { // either moved or pushed out
				continue
			}
			moved++
			s.deleted[body] = to == ""
			old = modelMessage{queue: to}
		}
		switch {
		case s.deleted[body]:
			m.require(!exists, "%s was not deleted", body)
		case now.queue != old.queue:
			m.explain(&s, before, body, old)
		}
	}
	m.require(moved <= s.moved, "%d messages have left, but the action reported %d", moved, s.moved)
	m.require(s.preview == nil || s.preview[0] <= lost && lost <= s.preview[1], "%d messages are lost; the preview said %v", lost, s.preview)
}

// explain fails unless the settings allow a message to have left its queue for its present place.
func (m *lossModel) explain(s *modelStep, before map[string]modelMessage, body string, old modelMessage) {
	settings := m.find(old.queue).settings.Load()
	atDeliveryLimit := s.requeued && settings.Config.DeliveryLimit != queue.None && old.stage == StageUnacked
	allowed := body == s.rejected || old.stage == StageRetained || atDeliveryLimit ||
		m.expired(old) || settings.Config.MessageTTL == 0 || m.overflows(s, before, old.queue)
	m.require(allowed, "%s has left %s without a reason", body, old.queue)

	forwards := settings.DeadLetterKey != nil && *settings.DeadLetterKey == "dead"
	if now, exists := m.messages[body]; exists {
		m.require(forwards && now.queue == "dead", "%s has gone from %s to %s", body, old.queue, now.queue)
		return
	}
	target := m.find("dead").settings.Load().Config
	switch {
	case !forwards:
		m.require(!settings.AtLeastOnce(), "the at-least-once dead letter %s is lost", body)
	case target.Overflow != queue.DropHead && !settings.AtLeastOnce(), target.MessageTTL == 0:
	default:
		m.require(m.overflows(s, before, "dead"), "the dead letter %s is lost", body)
	}
}

// overflows reports whether the length limit of a queue may have dropped a message in this step.
func (m *lossModel) overflows(s *modelStep, before map[string]modelMessage, name string) bool {
	cfg := m.find(name).settings.Load().Config
	var n, bytes int64
	for body, old := range before {
		if old.queue == name || m.messages[body].queue != old.queue || s.mayMove[body] == name {
			n++
			bytes += int64(len(body))
		}
	}
	full := cfg.MaxLength >= 0 && n > cfg.MaxLength || cfg.MaxBytes >= 0 && bytes > cfg.MaxBytes
	trimsFirst := s.requeued && !cfg.Quorum // as RabbitMQ's classic queues do
	return cfg.Overflow == queue.DropHead && full && (trimsFirst || slices.Contains(s.getsFirst, name) || !m.hasIdleConsumer(name))
}
