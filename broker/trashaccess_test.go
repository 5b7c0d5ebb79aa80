package broker

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/acl"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
)

const deniedByACL = "a Kafka ACL denies"

func (n *dirNode) fanout(name string, args ...table.Field) {
	n.ok(n.DeclareExchange(&ExchangeDeclare{Name: name, Type: "fanout", Durable: true, Args: args}))
}

func (n *dirNode) purgeOf(queue, words string) (id uint64) {
	n.put(queue, words)
	_, e := n.PurgeQueue(queue)
	n.ok(e)
	n.commit()
	return n.b.trash.Entries(TrashFilter{Name: queue})[0].ID
}

func (n *dirNode) browseTrash(f TrashFilter) (bodies []string, e *Error) {
	_, e = n.b.trash.Browse(n.Conn, f, &Browse{From: Before(StageReady), Limit: 1000}, func(m *Browsed, _ TrashLabel, _ int64) bool {
		bodies = append(bodies, string(m.Msg.Body()))
		return true
	})
	return bodies, e
}

// expectClosed tries each way into a selection of the trash.
func (n *dirNode) expectClosed(f TrashFilter) {
	n.test.Helper()
	before := rowsOf(n.b.trash.Entries(TrashFilter{}))
	n.same("selects something", len(n.b.trash.Entries(f)) > 0, true)
	n.same("listed", rowsOf(n.b.trash.List(n.Conn, f)), "")
	_, e := n.browseTrash(f)
	n.fails(e, deniedByACL)
	n.classic("elsewhere")
	for _, to := range []string{"", "elsewhere"} {
		_, e = n.tryUndelete(f, to)
		n.fails(e, deniedByACL)
	}
	n.b.trash.Empty(n.Conn, f)
	n.same("the trash", rowsOf(n.b.trash.Entries(TrashFilter{})), before)
}

func TestDenyCoversADeletedQueueWithoutItsRoutes(t *testing.T) {
	eachInterruption(t, func(n *dirNode, interrupt func()) {
		n.createTopic("pay", 2)
		n.fanout("mid")
		n.classic("audit")
		n.ok(n.BindExchange("mid", "pay", "0", nil))
		n.ok(n.BindQueue("audit", "mid", "", nil))
		n.publish("pay", "0", "secret")
		n.commit()
		lift := n.deny("guest", "pay", acl.Read)
		n.deleteStream("audit")
		n.ok(n.DeleteExchange("mid", false))
		interrupt()
		n.expectClosed(TrashFilter{Name: "audit"})

		n.classic("audit")
		own := n.purgeOf("audit", "mine")
		n.same("listed", rowsOf(n.b.trash.List(n.Conn, TrashFilter{})), "purged queue audit 1")
		_, e := n.tryUndelete(TrashFilter{Name: "audit", ID: own}, "")
		n.ok(e)
		n.same("restored", n.bodiesOf("audit"), "mine")
		n.expectClosed(TrashFilter{Name: "audit"})
		lift()
		n.same("restored without the Deny", n.undelete("audit", "").Done, 1)
	})
}

// routesToTap has functions that lead from the topic "pay" to the queue "tap", and return the end of that.
var routesToTap = map[string]func(n *dirNode) (cut func()){
	"binding": func(n *dirNode) func() {
		n.ok(n.BindQueue("tap", "pay", "0", nil))
		return func() { n.ok(n.UnbindQueue("tap", "pay", "0", nil)) }
	},
	"deleted topic": func(n *dirNode) func() {
		n.ok(n.BindQueue("tap", "pay", "0", nil))
		return func() { n.dropTopic("pay") }
	},
	"alternate exchange of a policy": func(n *dirNode) func() {
		n.ok(n.BindQueue("tap", "amq.fanout", "", nil))
		n.ok(n.b.PutPolicy(policyOf(n.t, "p", "^pay$", "exchanges", 0, false, table.Table{word("alternate-exchange", "amq.fanout")})))
		return func() { n.ok(n.b.DeletePolicy("/", "p", false)) }
	},
	"dead letters of a policy": func(n *dirNode) func() {
		n.classic("copy")
		n.ok(n.BindQueue("copy", "pay", "0", nil))
		n.ok(n.b.PutPolicy(policyOf(n.t, "p", "^copy$", "queues", 0, false, table.Table{word("dead-letter-exchange", "")})))
		return func() { n.ok(n.b.DeletePolicy("/", "p", false)) }
	},
	"exclusive queue": func(n *dirNode) func() {
		args := table.Table{word("x-dead-letter-exchange", ""), word("x-dead-letter-routing-key", "tap")}
		n.ok(n.BindQueue(n.declare(QueueDeclare{Exclusive: true, Args: args}), "pay", "0", nil))
		return func() {} // it ends with the run or the connection
	},
	"firehose": func(n *dirNode) func() {
		n.ok(n.BindQueue("tap", TraceExchange, "#", nil))
		return func() { n.ok(n.UnbindQueue("tap", TraceExchange, "#", nil)) }
	},
}

func TestLaterDenyCoversAPurgeWithoutItsRoutes(t *testing.T) {
	for name, connect := range routesToTap {
		t.Run(name, func(t *testing.T) {
			eachInterruption(t, func(n *dirNode, interrupt func()) {
				n.createTopic("pay", 2)
				n.classic("tap")
				cut := connect(n)
				secret := n.purgeOf("tap", "secret")
				cut()
				interrupt()
				n.reconnect()
				own := n.purgeOf("tap", "mine")
				interrupt()
				n.deny("guest", "pay", acl.Read)
				n.expectClosed(TrashFilter{Name: "tap", ID: secret})
				bodies, e := n.browseTrash(TrashFilter{Name: "tap"})
				n.ok(e)
				n.same("browsed", bodies, "[mine]")
				n.same("listed", n.b.trash.List(n.Conn, TrashFilter{Name: "tap"})[0].ID, own)
				n.same("restored", n.undelete("tap", "").Done, 1)
				n.same("messages", n.bodiesOf("tap"), "mine")
			})
		})
	}
}

func TestDenyOnAnotherTopicLeavesTheTrashOpen(t *testing.T) {
	n := newDirNode(t)
	n.createTopic("pay", 2)
	n.createTopic("logs", 2)
	n.classic("tap")
	n.deny("guest", "pay", acl.Read)
	n.ok(n.BindQueue("tap", "logs", "0", nil))
	n.purgeOf("tap", "a")
	n.ok(n.UnbindQueue("tap", "logs", "0", nil))
	n.kill()
	n.same("restored", n.undelete("tap", "").Done, 1)
}

func TestRemovalAmongManyRoutesEndsBeforeTheNextCheck(t *testing.T) {
	n := newDirNode(t)
	n.createTopic("pay", 2)
	for i := range 500 {
		n.classic(fmt.Sprint("q", i))
		n.ok(n.BindQueue(fmt.Sprint("q", i), "pay", "0", nil))
	}
	secret := n.purgeOf("q0", "secret")
	n.ok(n.UnbindQueue("q0", "pay", "0", nil))
	n.same("settled", n.vhost.copies.Settled(), false)
	n.purgeOf("q0", "mine")
	n.deny("guest", "pay", acl.Read)
	n.expectClosed(TrashFilter{Name: "q0", ID: secret})
	n.kill()
	n.same("restored", n.undelete("q0", "").Done, 1)
}

func TestDenyCoversHeldMessagesStreamsAndRestoredVHosts(t *testing.T) {
	eachInterruption(t, func(n *dirNode, interrupt func()) {
		n.createTopic("pay", 2)
		n.declareDelayed(routeWhenDue)
		n.fanout("mid")
		n.classic("log", streamType)
		n.ok(n.BindExchange("mid", "pay", "0", nil))
		n.ok(n.BindExchange("later", "mid", "", nil))
		n.ok(n.BindQueue("log", "mid", "", nil))
		n.putDelayed("pay", "0", "secret")
		_, e := n.PurgeHeld("later")
		n.ok(e)
		n.deleteStream("log")
		n.ok(n.DeleteExchange("mid", false))
		n.deleteVHost()
		interrupt()
		n.undeleteVHost(0)
		n.deny("guest", "pay", acl.Read)
		n.expectClosed(TrashFilter{Name: "later", Held: true})
		n.expectClosed(TrashFilter{Name: "log"})
	})
}

func TestAnyDenyCoversTheEntriesOfAnEarlierRelease(t *testing.T) {
	for name, runEarlierRelease := range map[string]func(*dirNode){
		"saved definitions": func(n *dirNode) {
			n.Close()
			s := n.b.Snapshot()
			s.Provenance = nil
			n.must(n.b.Commit(&s))
			n.must(n.files.Save(&s))
			n.must(n.b.Close())
			n.open()
		},
		"topology record": func(n *dirNode) {
			record := must.Get((&change{Op: catalog.OpVHostMeta, VHost: "/", Meta: new(VHostMeta)}).Encode())(n.t)
			n.must(n.b.store.Sync(n.b.store.AppendTopology(record)))
			n.kill()
		},
	} {
		t.Run(name, func(t *testing.T) {
			eachInterruption(t, func(n *dirNode, interrupt func()) {
				n.classic("q")
				old := n.purgeOf("q", "old")
				runEarlierRelease(n)
				n.purgeOf("q", "new")
				interrupt()
				lift := n.deny("guest", "any", acl.Read)
				n.expectClosed(TrashFilter{Name: "q", ID: old})
				n.same("restored", n.undelete("q", "").Done, 1)
				lift()
				n.deny("guest", "any", acl.Create)
				n.same("restored", n.undelete("q", "").Done, 1)
				n.same("messages", n.bodiesOf("q"), "new old")
			})
		})
	}
}

func TestSourcesEndWithTheirQueues(t *testing.T) {
	n := newDirNode(t)
	n.createTopic("pay", 2)
	for _, name := range []string{"a", "b"} {
		n.classic(name)
		n.ok(n.BindQueue(name, "pay", "0", nil))
	}
	n.same("queues with sources", len(n.b.Snapshot().Provenance.Queues), 2)
	n.deleteStream("a")
	n.b.trash.Empty(n.Conn, TrashFilter{})
	n.ok(n.b.DeleteVHostWithReview("/", &Review{Permanent: true}))
	for range 2 {
		n.same("sources", n.b.Snapshot().Provenance.Queues, "map[]")
		n.kill()
	}
}

// accessModel changes routes and removes messages at random.
type accessModel struct {
	*dirNode
	r        *rand.Rand
	unbind   []func()
	serial   int
	readable map[string][]string // by body, the topics whose Deny left its queue open at its removal
}

var (
	routedTopics    = []string{"t0", "t1"}
	routedExchanges = []string{"x0", "x1", "x2"}
	routedQueues    = []string{"q0", "q1", "q2", "q3"}
)

func (m *accessModel) pick(lists ...[]string) string {
	all := slices.Concat(lists...)
	return all[m.r.IntN(len(all))]
}

// withDeny runs f while the user has a Deny on a topic.
func (m *accessModel) withDeny(topic string, f func()) {
	defer m.deny("guest", topic, acl.Read)()
	f()
}

func (m *accessModel) deadLetterKeys(prefix string) (keys table.Table) {
	if m.r.IntN(2) == 0 {
		return nil
	}
	keys = table.Table{word(prefix+"dead-letter-exchange", m.pick(routedExchanges, []string{""}))}
	if m.r.IntN(4) > 0 {
		keys = append(keys, word(prefix+"dead-letter-routing-key", m.pick(routedQueues)))
	}
	return keys
}

func (m *accessModel) declareMissing() {
	for _, name := range routedTopics {
		if m.KafkaTopic(name) == nil {
			m.createTopic(name, 2)
		}
	}
	for _, name := range routedExchanges {
		if _, exists := m.b.Exchange("/", name); !exists {
			var args table.Table
			if m.r.IntN(4) == 0 {
				args = table.Table{word("alternate-exchange", m.pick(routedExchanges))}
			}
			m.ok(m.DeclareExchange(&ExchangeDeclare{Name: name, Type: "direct", Durable: true, Args: args}))
		}
	}
	for _, name := range routedQueues {
		if _, exists := m.b.Queue("/", name); !exists {
			m.declare(QueueDeclare{Name: name, Durable: true, Args: m.deadLetterKeys("x-")})
		}
	}
}

func (m *accessModel) remove(queue string, deletes bool) {
	m.serial++
	body := fmt.Sprint(queue, "-", m.serial)
	m.put(queue, body)
	for _, topic := range routedTopics {
		m.withDeny(topic, func() {
			if m.rights.AllowQueue(rightRead, queue) == nil {
				m.readable[body] = append(m.readable[body], topic)
			}
		})
	}
	if deletes {
		m.deleteStream(queue)
	} else {
		m.PurgeQueue(queue)
	}
	m.commit()
	for _, topic := range m.readable[body] {
		m.withDeny(topic, func() {
			bodies, _ := m.browseTrash(TrashFilter{Name: queue})
			m.same(body+" is open with a Deny on "+topic, slices.Contains(bodies, body), true)
		})
	}
}

func (m *accessModel) step() {
	source, key := m.pick(routedTopics, routedExchanges), m.pick(routedQueues)
	switch queue, exchange := m.pick(routedQueues), m.pick(routedExchanges); m.r.IntN(14) {
	case 0, 1:
		m.ok(m.BindQueue(queue, source, key, nil))
		m.unbind = append(m.unbind, func() { m.UnbindQueue(queue, source, key, nil) })
	case 2:
		m.ok(m.BindExchange(exchange, source, key, nil))
		m.unbind = append(m.unbind, func() { m.UnbindExchange(exchange, source, key, nil) })
	case 3, 4:
		if len(m.unbind) > 0 {
			i := m.r.IntN(len(m.unbind))
			m.unbind[i]()
			m.unbind = slices.Delete(m.unbind, i, i+1)
		}
	case 5:
		m.ok(m.DeleteExchange(exchange, false))
	case 6:
		m.dropTopic(m.pick(routedTopics))
	case 7:
		keys := append(m.deadLetterKeys(""), number("max-length", 100))
		m.ok(m.b.PutPolicy(policyOf(m.t, "queues", "^"+queue+"$", "queues", 0, false, keys)))
	case 8:
		keys := table.Table{word("alternate-exchange", exchange)}
		m.ok(m.b.PutPolicy(policyOf(m.t, "exchanges", "^"+m.pick([]string{source, "none"})+"$", "exchanges", 0, false, keys)))
	case 9:
		exclusive := m.declare(QueueDeclare{Exclusive: true, Args: m.deadLetterKeys("x-")})
		m.ok(m.BindQueue(exclusive, source, key, nil))
	case 10:
		[]func(){m.kill, m.reconnect, func() { m.reopen(func() {}) }}[m.r.IntN(3)]()
	default:
		m.remove(queue, m.r.IntN(3) == 0)
	}
	m.declareMissing()
}

func (m *accessModel) check() {
	for _, topic := range routedTopics {
		m.withDeny(topic, func() {
			for _, queue := range routedQueues {
				bodies, _ := m.browseTrash(TrashFilter{Name: queue})
				for _, body := range bodies {
					m.same(body+" was readable with a Deny on "+topic, slices.Contains(m.readable[body], topic), true)
				}
			}
			for _, e := range m.b.trash.List(m.Conn, TrashFilter{}) {
				m.same(e.Name+" is listed with a Deny on "+topic, strings.HasPrefix(e.Name, topic), false)
			}
		})
	}
}

func TestNoChangeOfRoutesOpensTheTrash(t *testing.T) {
	seeded.Each(t, 8, 60, func(t *testing.T, seed uint64) {
		m := &accessModel{dirNode: newDirNode(t), r: rand.New(rand.NewPCG(seed, 0)), readable: map[string][]string{}}
		m.declareMissing()
		for range 120 {
			m.step()
			m.check()
		}
	})
}
