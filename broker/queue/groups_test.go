package queue

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"maps"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/internal/seeded"
)

func grouped(c *Config) { c.Grouped = true }

func groupOf(key string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(key))
	return h.Sum64()
}

// send publishes a transient message for each letter, with that letter as its key. A dash has no key.
func (r *rig) send(keys string) {
	for _, key := range keys {
		group := groupOf(string(key))
		if key == '-' {
			group = NoKey
		}
		r.q.PublishTo(group, sent{}.message(), false, r.now, &r.out)
		r.ok()
	}
}

// served dispatches, and checks the Seq of the deliveries.
func (r *rig) served(want string) []Delivery {
	r.Helper()
	r.out.Reset()
	r.dispatch()
	var got []uint64
	for _, d := range r.out.Deliver {
		got = append(got, d.Entry.Seq)
	}
	if fmt.Sprint(got) != want {
		r.Fatalf("delivered %v, want %s", got, want)
	}
	return slices.Clone(r.out.Deliver)
}

func TestGroupsAreServedInTurn(t *testing.T) {
	r := newRig(t, grouped)
	r.send("aaaabb--c")
	r.consumer(nil)
	first := r.served("[1 5 7 9 8]")
	r.ack(first[1], first[0])
	r.served("[6 2]")
	r.q.SetLimits(Limits{GroupConcurrency: 3}, 0)
	r.served("[3 4]")
}

func TestUncommittedHeadDoesNotStopOtherGroups(t *testing.T) {
	r := newRig(t, grouped)
	r.q.SetLimits(Limits{GroupConcurrency: 10}, 0)
	m := sent{}.message()
	r.q.PublishTo(groupOf("new"), m, true, r.now, &r.out)
	r.send("aaa")
	r.consumer(nil)
	r.served("[2 3 4]")
	if !r.q.Waiting(r.committed) {
		t.Fatal("the queue does not wait for the commit")
	}
	m.SetPosition(r.committed)
	r.committed++
	r.served("[1]")
}

func TestBlockedGroupDoesNotEscapeTheLimits(t *testing.T) {
	r := newRig(t, func(c *Config) { c.Grouped, c.MaxLength, c.Overflow = true, 2, RejectPublish })
	r.consumer(nil)
	r.send("abcd") // in transit, beyond the limit
	r.served("[1 2 3 4]")
	r.send("aaaa")
	list, groups, messages := r.q.BlockedGroups(1)
	if r.q.Len() != 2 || groups != 1 || messages != 2 || list[0].Head.Seq != 5 || list[0].InProgress != 1 || r.q.Restraint() != ByGroups {
		t.Errorf("%d ready, blocked: %+v", r.q.Len(), list)
	}
}

func TestBlockedGroupsListsTheLongestAndTheOldest(t *testing.T) {
	r := newRig(t, grouped)
	r.send("abcdabbccccddd")
	r.consumer(nil)
	r.dispatch()
	list, groups, messages := r.q.BlockedGroups(1)
	if len(list) != 2 || list[0].Ready != 4 || list[1].Head.Seq != 5 || groups != 4 || messages != 10 {
		t.Errorf("%d groups with %d messages: %+v", groups, messages, list)
	}
}

func TestRankBeyondTheLargestLag(t *testing.T) {
	r := newRig(t, grouped)
	r.q.PublishTo(groupOf("a"), sent{delay: 5}.message(), false, r.now, &r.out)
	r.q.SetNextSeq(1 + math.MaxUint32)
	r.send("aa")
	r.now += 5
	r.q.SetLimits(Limits{GroupConcurrency: 3}, 0)
	r.consumer(nil)
	r.served(fmt.Sprint([]uint64{1 + math.MaxUint32, 1, 2 + math.MaxUint32}))
}

// groupModel checks a queue with groups against the order in which its messages became ready.
type groupModel struct {
	*rig
	random      *rand.Rand
	keys        int
	concurrency int
	consumers   []*Consumer
	nextPos     uint64
	unappended  map[uint64]*message.Message // by Seq

	present  map[uint64]uint64   // the group of each message, by Seq
	order    map[uint64][]uint64 // by group: its messages that have joined it and not left
	retrying map[uint64]int64    // due times by Seq
	unacked  []Delivery

	// By Seq, in ticks of clock. A message's place in its group is when it joined, or after a delayed
	// retry when it was published.
	published, place map[uint64]int
	clock            int
}

func TestSimulationOfGroups(t *testing.T) {
	seeded.Each(t, 12, 300, func(t *testing.T, seed uint64) {
		random := rand.New(rand.NewPCG(seed, 0))
		m := &groupModel{
			rig: newRig(t, func(c *Config) {
				c.Grouped, c.Quorum, c.DeliveryLimit = true, seed%2 == 0, 5
				c.MaxLength, c.Overflow = []int64{None, None, 40, 600}[random.IntN(4)], Overflow(random.IntN(2))
			}),
			random: random, keys: []int{2, 10, 200}[seed%3], concurrency: 1, nextPos: 1, unappended: map[uint64]*message.Message{},
			present: map[uint64]uint64{}, order: map[uint64][]uint64{}, retrying: map[uint64]int64{},
			published: map[uint64]int{}, place: map[uint64]int{},
		}
		m.connect()
		steps := []func(){
			m.publish, m.publish, m.publish, m.settle, m.settle, m.settle, m.settle, m.commit, m.commit,
			m.get, m.page, m.elapse, m.withdraw, m.relocate, m.rare,
		}
		for range 600 {
			steps[random.IntN(len(steps))]()
			m.observe()
			m.dispatchAll()
		}
		m.drain()
	})
}

func (m *groupModel) connect() {
	m.q.SetLimits(Limits{GroupConcurrency: int64(m.concurrency)}, 0)
	m.consumers = []*Consumer{m.consumer(prefetch(1)), m.consumer(prefetch(uint32(1 + m.random.IntN(30))))}
}

func (m *groupModel) publish() {
	for range 1 + m.random.IntN(40) {
		var s sent
		if m.random.IntN(10) == 0 {
			s.expiration = 1 + m.random.Int64N(300)
		}
		if m.random.IntN(10) == 0 {
			s.delay = 1 + m.random.Int64N(100)
		}
		group := NoKey + uint64(m.random.IntN(m.keys)*m.random.IntN(2)+m.random.IntN(2)) // two hot groups
		msg := s.message()
		msg.Persistent = true
		e, ok := m.q.PublishTo(group, msg, true, m.now, &m.out)
		m.join()
		if ok {
			m.present[e.Seq] = group
			m.unappended[e.Seq] = msg
			m.published[e.Seq] = m.tick()
		}
		if ok && s.delay == 0 {
			m.insert(e, m.published[e.Seq])
		}
	}
}

func (m *groupModel) commit() {
	for _, seq := range slices.Sorted(maps.Keys(m.unappended)) {
		m.unappended[seq].SetPosition(m.nextPos)
		m.nextPos++
	}
	clear(m.unappended)
	m.committed = m.nextPos
}

func (m *groupModel) join() {
	for _, e := range m.out.Joined {
		m.insert(e, m.tick())
	}
	m.out.Joined = nil
}

func (m *groupModel) tick() int {
	m.clock++
	return m.clock
}

// insert adds a message to its group, or moves it there.
func (m *groupModel) insert(e Entry, place int) {
	order := slices.DeleteFunc(m.order[e.Group], func(seq uint64) bool { return seq == e.Seq })
	i, _ := slices.BinarySearchFunc(order, place, func(seq uint64, place int) int { return m.place[seq] - place })
	m.order[e.Group] = slices.Insert(order, i, e.Seq)
	m.place[e.Seq] = place
}

func (m *groupModel) forget(e Entry) {
	if m.present[e.Seq] != e.Group {
		m.Fatalf("%+v is not a message of its group", e)
	}
	delete(m.present, e.Seq)
	delete(m.retrying, e.Seq)
	m.order[e.Group] = slices.DeleteFunc(m.order[e.Group], func(seq uint64) bool { return seq == e.Seq })
}

// next returns a group's first waiting message, or 0, and the number of its slots in use.
func (m *groupModel) next(group uint64) (seq uint64, busy int) {
	for _, s := range m.order[group] {
		_, retries := m.retrying[s]
		if retries || slices.ContainsFunc(m.unacked, func(d Delivery) bool { return d.Entry.Seq == s }) {
			busy++
		} else if seq == 0 {
			seq = s
		}
	}
	return seq, busy
}

// observe checks the effects of the last calls.
func (m *groupModel) observe() {
	m.join()
	for _, d := range m.out.Dead {
		if d.Reason == Expired && d.Entry.Expiry > m.now || d.Reason == MaxLen && m.q.cfg.Overflow != DropHead {
			m.Fatalf("%+v has no reason", d)
		}
		m.forget(d.Entry)
	}
	if n, _ := m.q.Retries(); n < len(m.retrying) {
		maps.DeleteFunc(m.retrying, func(_ uint64, due int64) bool { return due <= m.now })
	}
	for _, d := range m.out.Deliver {
		e := d.Entry
		seq, busy := m.next(e.Group)
		if seq != e.Seq || e.Group != NoKey && busy >= m.concurrency {
			m.Fatalf("%+v is delivered, but its group has %d slots in use and the order %v", e, busy, m.order[e.Group])
		}
		m.unacked = append(m.unacked, d)
	}
	m.out.Reset()
	if n := m.q.Len() + m.q.Delayed() + m.q.Unacked(); n != len(m.present) {
		m.Fatalf("the queue has %d messages, want %d", n, len(m.present))
	}
}

func (m *groupModel) dispatchAll() {
	for more := true; more; {
		more = m.q.Dispatch(m.now, m.committed, 7, &m.out)
		m.observe()
	}
	m.ok()
	if !slices.ContainsFunc(m.consumers, func(c *Consumer) bool { return c.Allowance() > 0 }) {
		return
	}
	for group := range m.order {
		seq, busy := m.next(group)
		if seq != 0 && m.unappended[seq] == nil && (busy < m.concurrency || group == NoKey) {
			m.Fatalf("a consumer is idle, but message %d could be delivered", seq)
		}
	}
}

func (m *groupModel) settle() {
	for range min(len(m.unacked), 1+m.random.IntN(20)) {
		i := m.random.IntN(len(m.unacked))
		d := m.unacked[i]
		m.unacked = slices.Delete(m.unacked, i, i+1)
		switch m.random.IntN(6) {
		case 0:
			m.q.RequeueAs(d.Consumer, d.Entry, m.random.IntN(2) == 0, m.now, &m.out)
		case 1:
			m.retrying[d.Entry.Seq] = m.now + 1 + m.random.Int64N(50)
			m.insert(d.Entry, m.published[d.Entry.Seq])
			m.q.RequeueFor(d.Consumer, d.Entry, Cause{Nacked: true, RetryAt: m.retrying[d.Entry.Seq]}, m.now, &m.out)
		default:
			m.q.Ack(d.Consumer, &d.Entry)
			m.forget(d.Entry)
		}
	}
	m.q.Requeued(&m.out)
}

func (m *groupModel) get() {
	if e, ok, _ := m.q.GetCommitted(m.now, m.committed, &m.out); ok {
		m.out.Deliver = append(m.out.Deliver, Delivery{Entry: e})
	}
}

func (m *groupModel) elapse() {
	m.q.Dispatch(m.now, m.committed, 0, &m.out) // retries can become due only after a dispatch
	m.now += m.random.Int64N(40)
	m.q.Expire(m.now, &m.out)
}

func (m *groupModel) page() {
	m.q.PageOut(m.random.Int64N(2000), m.committed, 1+m.random.IntN(300), new([]*message.Message))
	left := m.random.IntN(100)
	m.q.Evict(func(e *Entry) bool {
		if !waits(e, m.committed) {
			e.Pos, e.Msg = e.Position(), nil
		}
		left--
		return left > 0
	})
}

func (m *groupModel) browse(delayed bool) (all []Entry) {
	at := Before(delayed)
	for m.q.Browse(&at, 1+m.random.IntN(100), &all) {
	}
	return all
}

// withdraw removes some messages from the middle, and returns others.
func (m *groupModel) withdraw() {
	delayed, share := m.random.IntN(3) == 0, 1+m.random.IntN(20)
	var places []Place
	for i, e := range m.browse(delayed) {
		if i > 0 && m.random.IntN(share) == 0 {
			places = append(places, m.q.PlaceOf(&e, delayed))
		}
	}
	var taken []Entry
	m.q.Withdraw(places, &taken)
	if len(taken) != len(places) {
		m.Fatalf("withdrew %d of %d messages", len(taken), len(places))
	}
	m.ok()
	for _, e := range taken {
		switch {
		case m.random.IntN(3) == 0:
			m.forget(e)
		case delayed:
			m.q.ReturnDelayed(e)
		default:
			m.q.Return(e)
		}
	}
}

func (m *groupModel) relocate() {
	m.commit()
	var moves []Move
	for _, e := range m.browse(false) {
		if m.random.IntN(5) == 0 {
			moves = append(moves, Move{Seq: e.Seq, From: e.Position(), To: m.nextPos})
			m.nextPos++
		}
	}
	m.committed = m.nextPos
	slices.SortFunc(moves, func(a, b Move) int { return cmp.Compare(a.Seq, b.Seq) })
	for _, relocate := range []bool{true, false} {
		m.q.Find(moves, relocate)
		for i, move := range moves {
			if !move.Found {
				m.Fatalf("%+v is not found", move)
			}
			moves[i].From, moves[i].Found = move.To, false
		}
	}
}

func (m *groupModel) rare() {
	switch m.random.IntN(8) {
	case 0:
		var purged []Entry
		backlog := m.q.Purge()
		backlog.Take(math.MaxInt, &purged)
		for _, e := range purged {
			m.forget(e)
		}
	case 1, 2:
		m.concurrency = 1 + m.random.IntN(2)*m.random.IntN(4)
		m.q.SetLimits(Limits{GroupConcurrency: int64(m.concurrency)}, 0)
	case 3, 4, 5:
		m.crash()
	}
}

// crash restores a new queue from blocks, as from a checkpoint.
func (m *groupModel) crash() {
	m.commit()
	var entries []Entry
	add := func(block []byte) {
		var err error
		entries, _, err = DecodeBlock(entries, block)
		if err != nil {
			m.Fatal(err)
		}
	}
	for p := range m.q.Pieces() {
		for i := range p.Entries {
			add(AppendBlock(nil, p.Entries[i:i+1]))
		}
		if p.Block != nil {
			add(p.Block)
		}
	}
	for _, d := range m.unacked {
		d.Entry.Redelivered = true
		add(AppendBlock(nil, []Entry{d.Entry}))
	}
	slices.SortFunc(entries, func(a, b Entry) int { return cmp.Compare(a.Seq, b.Seq) })
	old := m.q
	m.q, m.unacked = newQueue(old.cfg), nil
	for _, e := range entries {
		if e.Retried && e.Due != 0 {
			m.retrying[e.Seq] = e.Due
		}
		m.q.Restore(e)
	}
	m.q.Restored()
	m.q.SetNextSeq(old.NextSeq())
	m.connect()
	m.q.Expire(m.now, &m.out)
}

func (m *groupModel) drain() {
	m.commit()
	for len(m.present) > 0 {
		before := len(m.present)
		m.now += 1000
		m.dispatchAll()
		for _, d := range m.unacked {
			m.q.Ack(d.Consumer, &d.Entry)
			m.forget(d.Entry)
		}
		m.unacked = nil
		if len(m.present) == before {
			m.Fatalf("%d messages are never delivered", before)
		}
	}
	if m.q.Groups() != 0 || m.q.ready.groups.list.memory != 0 {
		m.Fatalf("the empty queue has %d groups and takes %d bytes", m.q.Groups(), m.q.IndexMemory())
	}
}

func TestStragglersKeepLittleMemory(t *testing.T) {
	q, out := newQueue(Config{Grouped: true, MessageTTL: None, MaxLength: None, MaxBytes: None, DeliveryLimit: None}), Effects{}
	const total, gap = 50_000, 100
	q.HoldGroup(groupOf("blocked"))
	for i := range uint64(total) {
		group := NoKey + 1 + i
		if i%gap == 0 {
			group = groupOf("blocked")
		}
		q.Restore(Entry{Seq: 1 + i, Pos: 1 + i, Journaled: true, Group: group})
	}
	q.Restored()
	for e, ok := q.Get(0, &out); ok; e, ok = q.Get(0, &out) {
		q.Ack(nil, &e)
	}
	if q.Len() != total/gap || q.IndexMemory() > 20*total/gap+32<<10 {
		t.Errorf("%d messages take %d bytes", q.Len(), q.IndexMemory())
	}
}

// BenchmarkMillionGroups reports the memory of a group, with the entries of its paged messages.
func BenchmarkMillionGroups(b *testing.B) {
	heap := func() int64 {
		var s runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&s)
		return int64(s.HeapAlloc)
	}
	const groups = 1_000_000
	for _, each := range []uint64{1, 2, 5} {
		b.Run(fmt.Sprint("messages=", each), func(b *testing.B) {
			for b.Loop() {
				before, q := heap(), newRig(b, grouped).q
				for i := range each * groups {
					q.Restore(Entry{Seq: 1 + i, Pos: 400 * (1 + i), Size: 256, Journaled: true, Group: groupOf(fmt.Sprint(i % groups))})
				}
				q.Restored()
				used := heap() - before
				b.ReportMetric(float64(used)/groups, "bytes/group")
				b.ReportMetric(float64(used-q.ready.groups.list.memory)/groups, "without-entries/group")
				b.ReportMetric(float64(q.IndexMemory())/groups, "counted/group")
			}
		})
	}
}
