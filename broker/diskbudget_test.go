package broker

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/journal"
)

const retryHour = 3_600_000

// budgetModel knows which queues hold which messages, and thus the true live bytes of the journal.
type budgetModel struct {
	*testNode
	bound   map[string][]string         // the queues of each exchange
	payload []int                       // bytes, by message number
	held    map[string]map[int]struct{} // message numbers, by queue
}

func newBudgetModel(t *testing.T) *budgetModel {
	n := newTestNode(t)
	n.capacity.Store(1 << 40)
	n.restart()
	return &budgetModel{testNode: n, bound: map[string][]string{}, held: map[string]map[int]struct{}{}}
}

// fanout declares an exchange with its own queues, which are named after it and numbered from 0.
func (m *budgetModel) fanout(exchange string, width int, args ...table.Field) {
	m.ok(m.DeclareExchange(&ExchangeDeclare{Name: exchange, Type: "fanout", Durable: true}))
	for i := range width {
		name := fmt.Sprint(exchange, i)
		m.classic(name, args...)
		m.ok(m.BindQueue(name, exchange, "", nil))
		m.bound[exchange] = append(m.bound[exchange], name)
		m.held[name] = map[int]struct{}{}
	}
	m.save()
}

func (m *budgetModel) send(exchange string, bodySize, headerSize int, priority uint8) {
	const recordHead = 32
	number := len(m.payload)
	body := fmt.Sprint(number, " ", strings.Repeat("x", bodySize))
	props := table.Append(nil, table.Table{word("h", strings.Repeat("x", headerSize))})
	a := message.Attributes{Encoding: message.AMQP, Expiration: -1, Persistent: true, Priority: priority}
	msg := message.New(a, []byte(exchange), nil, props, len(body))
	copy(msg.Body(), body)
	m.payload = append(m.payload, recordHead+len(msg.Bytes()))
	m.ok(m.ch.Publish(&Publish{Msg: msg}))
	m.end()
	for _, name := range m.bound[exchange] {
		m.held[name][number] = struct{}{}
	}
}

// take acknowledges up to limit messages, or makes them wait for a retry.
func (m *budgetModel) take(name string, limit int, retry bool) {
	m.commit()
	for range min(limit, counts(m.b, name).Ready) {
		body, tag, _ := m.fetch(name)
		var number int
		must.Get(fmt.Sscan(body, &number))(m.test)
		if _, ok := m.held[name][number]; !ok {
			m.t.Fatalf("queue %s delivered the removed message %d", name, number)
		}
		if retry {
			m.ok(m.ch.Nack(tag, false, true))
		} else {
			m.ok(m.ch.Ack(tag, false))
			delete(m.held[name], number)
		}
	}
	m.commit()
}

func (m *budgetModel) purge(name string) {
	m.commit()
	_, e := m.PurgeQueue(name)
	m.ok(e)
	m.end()
	<-m.Purged() // like a client: until then, a crash can undo the rest of a large purge
	m.commit()
	clear(m.held[name])
}

func (m *budgetModel) truth() (targets, bytes int64) {
	queues := map[int]int{}
	for _, numbers := range m.held {
		for number := range numbers {
			queues[number]++
			targets++
		}
	}
	for name := range m.held {
		for _, body := range m.trashedBodies(TrashFilter{Name: name}) {
			var number int
			must.Get(fmt.Sscan(body, &number))(m.test)
			queues[number]++
			targets++
		}
	}
	for number, n := range queues {
		bytes += journal.MessageSize(n, m.payload[number])
	}
	return targets, bytes
}

// fillDisk lets another program take all but some of the free space.
func (m *budgetModel) fillDisk(free int64) {
	m.commit()
	m.capacity.Store(m.disk.Used() + free)
}

// rest runs the background work until the broker has stopped writing and has met its disk budget.
// Unless free is 0, the disk never has more than that many free bytes.
func (m *budgetModel) rest(free int64) (stats journal.Stats) {
	m.test.Helper()
	const quietTicks = 300 // longer than any delay of the policy
	if free != 0 {
		m.fillDisk(free)
	}
	m.b.trash.enforce()
	if kept := m.b.Trash().Stats().Messages; free != 0 && kept > 0 {
		m.test.Fatalf("the trash keeps %d messages on a full disk", kept)
	}
	var targets, live int64
	limit := m.written.Load() + 4*m.disk.Used()
	defer func() { m.test.Logf("%d live bytes, reported as %d; %d on disk", live, stats.LiveSize, m.disk.Used()) }()
	must.Eventually(m.test, "the broker to rest within its disk budget", func() bool {
		m.save() // as the server does, because the records of evictions keep their segments until then
		before := m.written.Load()
		for range quietTicks {
			if free != 0 {
				m.fillDisk(free)
			}
			m.b.upkeep.tick()
			m.commit()
			if m.written.Load() > limit {
				m.test.Fatal("the idle broker keeps rewriting its journal")
			}
		}
		targets, live = m.truth() // the trash's own goroutine may have evicted more
		stats, _ = m.b.JournalStats()
		if m.written.Load() != before || stats.Live != targets {
			return false
		}
		if stats.LiveSize < live*9/10 || stats.LiveSize > live*11/10 {
			m.test.Fatalf("the journal reports %d live bytes, but has %d", stats.LiveSize, live)
		}
		// The other two segments of the budget are the next one and the reserve.
		return stats.Bytes <= 2*live+3*testSegment
	})
	return stats
}

// verify consumes all messages after a crash.
func (m *budgetModel) verify() {
	m.capacity.Store(1 << 40)
	m.crash()
	m.expectNoDamage()
	m.elapse(retryHour)
	for name, numbers := range m.held {
		must.Eventually(m.test, "the messages of "+name, func() bool { return counts(m.b, name).Ready == len(numbers) })
		m.take(name, len(numbers), false)
	}
}

// eachHistory tests a journal that was filled while the broker ran, and one that it finds at its start.
func eachHistory(t *testing.T, fill, check func(*budgetModel)) {
	for _, name := range []string{"running", "checkpoint", "replay"} {
		t.Run(name, func(t *testing.T) {
			m := newBudgetModel(t)
			m.b.store.Maintenance.Lock()
			fill(m)
			m.commit()
			image := withoutCheckpoint(m.disk)
			m.b.store.Maintenance.Unlock()
			switch name {
			case "checkpoint":
				m.restart()
			case "replay":
				m.startFrom(image)
			}
			check(m)
			m.verify()
		})
	}
}

func TestWideFanoutDoesNotHideConsumedMessages(t *testing.T) {
	eachHistory(t, func(m *budgetModel) {
		m.fanout("wide", 50)
		m.fanout("busy", 1)
		for range 40 {
			m.send("wide", 3000, 0, 0)
			m.send("busy", 24_000, 0, 0)
		}
		m.purge("busy0")
	}, func(m *budgetModel) { m.rest(0) })
}

func TestLargeHeadersDoNotHideConsumedMessages(t *testing.T) {
	eachHistory(t, func(m *budgetModel) {
		m.fanout("old", 1)
		m.fanout("busy", 1)
		for range 40 {
			m.send("old", 3000, 0, 0)
			m.send("busy", 0, 24_000, 0)
		}
		m.purge("busy0")
	}, func(m *budgetModel) { m.rest(0) })
}

func TestRetriesAreNotCopiedForEverOnAFullDisk(t *testing.T) {
	eachHistory(t, func(m *budgetModel) {
		m.fanout("retry", 1, retryAfter("all", retryHour)...)
		m.fanout("other", 1)
		for i := range 2500 {
			m.send("retry", 20, 0, 0)
			if i%4 == 0 {
				m.send("other", 100, 0, 0)
			}
		}
		m.take("retry0", 2500, true)
		m.fillDisk(1)
		m.purge("other0")
	}, func(m *budgetModel) { m.rest(1) })
}

func TestLargeMessagesLeaveNoUnusedSpaceOnAFullDisk(t *testing.T) {
	eachHistory(t, func(m *budgetModel) {
		m.fanout("large", 1)
		// The current segment can have enough obsolete records of the setup to be worth a copy. A consumed
		// message fills it, so that each of the others has a segment without such records.
		m.send("large", testSegment/2, 0, 0)
		m.take("large0", 1, false)
		for range 20 {
			m.send("large", testSegment/2, 0, 0)
			m.commit()
		}
		m.fillDisk(1)
	}, func(m *budgetModel) {
		if stats := m.rest(1); stats.Reclaimable > testSegment/8 {
			m.t.Errorf("%d bytes remain reclaimable", stats.Reclaimable)
		}
		if copied := m.b.store.Copied(); copied > 0 {
			m.t.Errorf("%d messages were copied", copied)
		}
	})
}

func TestDiskBudgetHoldsForAnyBacklog(t *testing.T) {
	seeded.Each(t, 12, 200, func(t *testing.T, seed uint64) {
		rng := rand.New(rand.NewPCG(seed, 0))
		pick := func(values ...int) int { return values[rng.IntN(len(values))] }
		m := newBudgetModel(t)
		if seed%2 == 1 { // the purges overfill it
			m.useTrash(TrashOptions{Limits: func() (bytes, memory, margin int64) { return 4 * testSegment, 1 << 30, 1 << 40 }})
		}
		type source struct {
			name                     string
			body, header, priorities int
		}
		var sources []source
		for _, name := range []string{"a", "b", "c", "d"}[:pick(2, 3, 4)] {
			s := source{name, pick(1, 200, 200, 3000, 40_000, 100_000), pick(1, 1, 100, 5000), pick(1, 1, 10, 100)}
			kind := word("x-queue-type", []string{"classic", "quorum"}[pick(0, 1)])
			if s.priorities > 1 {
				kind = number("x-max-priority", int64(s.priorities))
			}
			m.fanout(name, pick(1, 1, 2, 5, 40), retryAfter("all", retryHour, kind)...)
			sources = append(sources, s)
		}
		for range 2 {
			m.capacity.Store(1 << 40)
			m.b.disk.renew()
			m.b.trash.enforce()
			for bytes := 0; bytes < 12*testSegment; {
				s := sources[rng.IntN(len(sources))]
				m.send(s.name, rng.IntN(s.body), rng.IntN(s.header), uint8(rng.IntN(s.priorities)))
				bytes += m.payload[len(m.payload)-1] + 100*len(m.bound[s.name])
			}
			free := int64(pick(0, 0, 1, 2*testSegment, 5*testSegment))
			for _, s := range sources {
				purged, consumed, retried := pick(0, 0, 90, 100), pick(0, 10, 90), pick(0, 0, 50, 100)
				for _, name := range m.bound[s.name] {
					if rng.IntN(100) < purged {
						m.purge(name)
					}
					m.take(name, len(m.held[name])*consumed/100, false)
					m.take(name, len(m.held[name])*retried/100, true)
				}
			}
			[]func(){m.commit, m.commit, m.restart, m.crash}[rng.IntN(4)]()
			m.rest(free)
		}
		m.verify()
	})
}
