package broker

import (
	"fmt"
	"net"
	"runtime"
	"slices"
	"testing"

	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/tier"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/route"
)

const manyObjects = 4 * cascadeStep

// bystanderPeer counts the queues that are deleted outside the event loop.
type bystanderPeer struct {
	testPeer
	b       *Broker
	allowed bool
	aside   uint64
}

func (p *bystanderPeer) AllowAside() { p.allowed = true }

func (p *bystanderPeer) Aside(work func()) {
	before := p.b.counters.QueuesDeleted.Load()
	work()
	if p.allowed {
		p.aside += p.b.counters.QueuesDeleted.Load() - before
	}
}

func connectBystander(t *testing.T, b *Broker) (*client, *bystanderPeer) {
	info := &ConnInfo{Protocol: "test", Name: "test", VHost: "/", Remote: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}}
	peer := &bystanderPeer{b: b}
	c := &client{t: t, peer: &peer.testPeer, sink: &testSink{peer: &peer.testPeer, t: t}}
	user, e := b.Login("guest", "guest", info)
	c.ok(e)
	c.Conn, e = b.Connect(user, peer, info)
	c.ok(e)
	c.ch, e = c.Open(1, c.sink)
	c.ok(e)
	t.Cleanup(c.Close)
	return c, peer
}

func TestClosingDeletesManyQueuesOutsideTheLoop(t *testing.T) {
	for _, n := range []int{10, manyObjects} {
		for _, exclusive := range []bool{true, false} {
			b := memoryBroker(t, Options{})
			c, peer := connectBystander(t, b)
			for i := range n {
				name := c.declare(QueueDeclare{Name: fmt.Sprint(i), Exclusive: exclusive, AutoDelete: !exclusive})
				if !exclusive {
					c.consume(ConsumeArgs{Queue: name})
				}
			}
			if exclusive {
				c.Quiesce()
			} else {
				c.ch.Close()
			}
			want := uint64(0)
			if n > cascadeStep {
				want = uint64(n)
			}
			if left := b.Objects().Queues; left != 0 || peer.aside != want {
				t.Errorf("%d queues, exclusive %t: %d are left, %d were deleted aside", n, exclusive, left, peer.aside)
			}
		}
	}
}

func TestDeletingAnEmptyQueueAllocatesLittle(t *testing.T) {
	tier.Load(t)
	c := connect(t, memoryBroker(t, Options{}))
	for i := range manyObjects {
		c.declare(QueueDeclare{Name: fmt.Sprint(i), Exclusive: true})
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	c.Close()
	runtime.ReadMemStats(&after)
	if each := (after.TotalAlloc - before.TotalAlloc) / manyObjects; each > queueMemory {
		t.Errorf("%d bytes for each queue", each)
	}
}

func TestExclusiveQueuesOfAClosingConnectionAreGone(t *testing.T) {
	b := memoryBroker(t, Options{})
	old, again := connect(t, b), connect(t, b)
	old.declare(QueueDeclare{Name: "same", Exclusive: true})
	old.declare(QueueDeclare{Name: "other", Exclusive: true})
	other, _ := b.Queue("/", "other")
	old.closing.Store(true) // as while its cascade runs

	again.publish("", "other", "late")
	again.end()
	if n := other.Counts().Ready; n != 0 {
		t.Errorf("the queue took %d messages", n)
	}
	_, e := again.DeclareQueue(&QueueDeclare{Name: "other", Passive: true})
	again.refused(e, NotFound, "no queue 'other' in vhost '/'")
	again.refused(again.BindQueue("other", "amq.direct", "", nil), NotFound, "no queue 'other' in vhost '/'")

	again.declare(QueueDeclare{Name: "same", Exclusive: true})
	again.publish("", "same", "kept")
	again.end()
	old.Close()
	if body, _ := again.get("same"); body != "kept" {
		t.Errorf("the new queue has %q", body)
	}
}

// bindMany binds the durable queue q to the durable exchange x with many keys.
func (c *client) bindMany(autoDelete bool) {
	c.ok(c.DeclareExchange(&ExchangeDeclare{Name: "x", Type: "direct", Durable: true, AutoDelete: autoDelete}))
	c.declare(QueueDeclare{Name: "q", Durable: true})
	for i := range manyObjects {
		c.ok(c.BindQueue("q", "x", fmt.Sprint(i), nil))
	}
	c.end()
}

func TestManyBindingsLeaveInTheBackground(t *testing.T) {
	for _, deletion := range []change{{Op: catalog.OpDeleteQueue, Name: "q"}, {Op: catalog.OpDeleteExchange, Name: "x"}} {
		b := memoryBroker(t, Options{})
		connect(t, b).bindMany(false)
		deletion.VHost = "/"
		b.topo.Lock()
		b.topo.mustCommit(&deletion)
		left := b.routes.Len()
		captured := slices.Collect(b.routes.Capture())
		b.routes.Bindings("/", func(r route.Binding) bool {
			captured = append(captured, r)
			return true
		})
		b.topo.Unlock()
		if left != manyObjects || len(captured) != 0 {
			t.Errorf("%s: it visited %d bindings, and lists show %d", deletion.Op, manyObjects-left, len(captured))
		}
		<-b.Settled()
		if n := b.routes.Len(); n != 0 {
			t.Errorf("%s: %d bindings are left", deletion.Op, n)
		}
	}
}

func TestResponseFollowsTheCascade(t *testing.T) {
	b := memoryBroker(t, Options{})
	c := connect(t, b)
	c.bindMany(true)
	_, e := c.DeleteQueue("q", false, false)
	c.ok(e)
	if c.ch.Answer([]byte("deleted")) {
		must.Eventually(t, "the response", func() bool { return !c.ch.Kept() })
	}
	if _, exists := b.Exchange("/", "x"); exists || b.routes.Len() != 0 {
		t.Errorf("the auto-delete exchange exists (%t) with %d bindings", exists, b.routes.Len())
	}
}

// A queue is deleted and declared again, and a federation link starts, while the old bindings leave.
func TestCascadeSparesNewObjects(t *testing.T) {
	b := memoryBroker(t, Options{})
	c := connect(t, b)
	c.bindMany(true)
	c.ok(b.PutPolicy(policyOf(t, "p", "^x$", "exchanges", 0, false, table.Table{word("federation-upstream-set", "all")})))
	var before, after int
	count := func(n *int) func(route.Binding, bool) {
		return func(_ route.Binding, added bool) {
			if added {
				*n++
			} else {
				*n--
			}
		}
	}
	defer b.Federated()[0].WatchBindings(count(&before))()
	c.declare(QueueDeclare{Name: "stays", Durable: true})
	c.ok(c.BindQueue("stays", "x", "0", nil))

	_, e := c.DeleteQueue("q", false, false)
	c.ok(e)
	defer b.Federated()[0].WatchBindings(count(&after))()
	c.declare(QueueDeclare{Name: "q", Durable: true})
	c.ok(c.BindQueue("q", "x", "1", nil))
	stored := b.Snapshot().Bindings
	<-b.Settled()
	if before != 2 || after != 2 || len(stored) != 2 || b.routes.Len() != 2 {
		t.Errorf("the links count %d and %d bindings, the snapshot %d and the table %d", before, after, len(stored), b.routes.Len())
	}
}

func TestManyConsumersOfADeletedQueueAreCancelled(t *testing.T) {
	b := memoryBroker(t, Options{})
	c := connect(t, b)
	c.declare(QueueDeclare{Name: "q"})
	for range manyObjects {
		c.consume(ConsumeArgs{Queue: "q"})
	}
	c.end()
	_, e := connect(t, b).DeleteQueue("q", false, false)
	c.ok(e)
	<-b.Settled()
	if n := len(c.sink.cancelled); n != manyObjects || b.Objects().Consumers != 0 {
		t.Errorf("%d consumers were cancelled, and %d are left", n, b.Objects().Consumers)
	}
}

// stepLock records the most queues that left the topology during one hold of the lock.
type stepLock struct {
	t          *topology
	last, most int
}

func (l *stepLock) Lock() {}

func (l *stepLock) Unlock() {
	l.most = max(l.most, l.last-len(l.t.byID))
	l.last = len(l.t.byID)
}

func TestVHostIsEmptiedInSteps(t *testing.T) {
	b, _, err := Open(Options{FS: vfs.NewMem(), JournalDir: "journal", Start: Snapshot{VHosts: []string{"/"}}})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	admin, _ := b.Administer("/")
	c := &client{Conn: admin, t: t}
	c.bindMany(false)
	for i := range manyObjects {
		c.declare(QueueDeclare{Name: fmt.Sprint(i), Durable: true})
	}
	c.Close()

	deletion := &change{Op: catalog.OpDeleteVHost, VHost: "/"}
	b.topo.Lock()
	b.topo.mustCommit(deletion)
	b.topo.Unlock()
	if s := b.Snapshot(); len(s.Queues)+len(s.Bindings)+len(b.queuesByID()) != 0 {
		t.Error("a snapshot or a checkpoint would have objects of the deleted vhost")
	}
	lock := &stepLock{t: &b.topo, last: manyObjects + 1}
	b.topo.Lock()
	b.topo.removeContents(deletion.Local.contents, &pacer{lock: lock})
	b.topo.Unlock()
	lock.Unlock()
	if lock.most > cascadeStep || lock.last != 0 || b.routes.Len() != 0 {
		t.Errorf("%d queues left in one step; %d queues and %d bindings remain", lock.most, lock.last, b.routes.Len())
	}
}

func TestPolicyReconfiguresOnlyWhatItAffects(t *testing.T) {
	b := memoryBroker(t, Options{})
	c := connect(t, b)
	names := []string{"a1", "a2", "b1"}
	settings := map[string]*effective{}
	for _, name := range names {
		c.declare(QueueDeclare{Name: name})
		c.ok(c.DeclareExchange(&ExchangeDeclare{Name: name, Type: "direct"}))
	}
	want := func(reconfigured ...string) {
		t.Helper()
		var got []string
		for _, name := range names {
			q, _ := b.Queue("/", name)
			s := q.settings.Load()
			if s != settings[name] {
				got = append(got, name)
			}
			settings[name] = s
			x, _ := b.Exchange("/", name)
			all := b.topo.vhosts["/"].governing(b, policy.Exchanges, name)
			if s.User != all.User || x.Governing.User != all.User {
				t.Errorf("%s has the policies %v and %v, want %v", name, s.User, x.Governing.User, all.User)
			}
		}
		eq(t, "reconfigured", got, reconfigured)
	}
	put := func(name, pattern string, priority int64) {
		c.ok(b.PutPolicy(policyOf(t, name, pattern, "all", priority, false, table.Table{number("max-length", 10)})))
	}
	want(names...)
	put("p", "^none", 0)
	want()
	put("p", "^a", 0)
	want("a1", "a2")
	put("higher", "1$", 1)
	want("a1", "b1")
	put("p", "^none", 0)
	want("a2")
	c.ok(b.DeletePolicy("/", "higher", false))
	want("a1", "b1")
}
