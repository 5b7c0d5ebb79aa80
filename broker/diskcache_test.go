package broker

import (
	"strings"
	"sync"
	"testing"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/vfs"
)

func diskCacheArgs(more ...table.Field) table.Table {
	return append(more, number("x-cache-size", 3), word("x-cache-persistence", "disk"))
}

// declareDiskCache binds the queue q to the non-durable exchange x, which stores three keys.
func (n *testNode) declareDiskCache(args ...table.Field) {
	n.ok(n.DeclareExchange(&ExchangeDeclare{Name: "x", Type: "x-message-deduplication", Args: diskCacheArgs(args...)}))
	n.classic("q")
	n.ok(n.BindQueue("q", "x", "", nil))
}

// expectAdmitted publishes a message for each key to x, and empties q.
func (n *testNode) expectAdmitted(keys, want string, headers ...table.Field) {
	n.t.Helper()
	for key := range strings.FieldsSeq(keys) {
		n.publishTo("x", "", key, true, append(headers, header(key))...)
	}
	n.commit()
	eq(n.t, "messages", strings.Fields(strings.ReplaceAll(n.takeAll("q"), "*", "")), strings.Fields(want))
}

func (n *testNode) expectRecords(want int) {
	n.t.Helper()
	if got := len(n.State().Records()); got != want {
		n.t.Fatalf("%d state records, want %d", got, want)
	}
}

func TestDiskCacheKeepsOrderAndTTLs(t *testing.T) {
	eachRestart(t, func(n *testNode, restart func()) {
		n.declareDiskCache(number("x-cache-ttl", 1000))
		n.expectAdmitted("a b c a", "a b c")
		n.expectAdmitted("long", "long", number("x-cache-ttl", 5000))
		n.elapse(999)
		restart()
		n.expectAdmitted("b c long a c", "a")
		n.checkpoint()
		restart()
		n.elapse(1)
		n.expectAdmitted("long a c", "c")
		n.expectRecords(1)
	})
}

func TestDiskCacheGoesWithItsExchange(t *testing.T) {
	eachRestart(t, func(n *testNode, restart func()) {
		n.declareDiskCache()
		n.expectAdmitted("a", "a")
		n.commit()
		record, err := n.State().Read(n.State().Records()[0])
		n.must(err)
		n.ok(n.DeleteExchange("x", false))
		n.expectRecords(0)

		_, e := n.State().Update(record) // as after a deletion by an earlier release
		n.ok(e)
		n.declareDiskCache()
		restart()
		n.expectRecords(0)
		n.expectAdmitted("a", "a")

		n.rules.TransientExchanges = true
		restart()
		n.declareDiskCache()
		n.expectAdmitted("a a", "a")
		n.expectRecords(0)
	})
}

func TestDiskCacheOmitsUncommittedAndRejectedMessages(t *testing.T) {
	eachRestart(t, func(n *testNode, restart func()) {
		n.declareDiskCache()
		tx := connect(n.test, n.b)
		tx.ok(tx.ch.TxSelect())
		tx.publishTo("x", "", "committed", true, header("committed"))
		tx.ok(tx.ch.TxCommit())
		tx.publishTo("x", "", "open", true, header("open"))
		tx.end()
		n.expectRecords(1)
		n.expectAdmitted("later", "committed later")
		tx.Close()
		restart()
		n.expectAdmitted("committed later open", "open")

		n.classic("full", number("x-max-length", 0), word("x-overflow", "reject-publish"))
		n.ok(n.BindQueue("full", "x", "", nil))
		n.expectAdmitted("nacked", "nacked")
		restart()
		n.expectAdmitted("nacked", "nacked")
	})
}

func TestDiskCacheStoresKeysOfRepublishedMessages(t *testing.T) {
	eachRestart(t, func(n *testNode, restart func()) {
		n.declareDiskCache()
		n.classic("source", word("x-dead-letter-exchange", "x"))
		n.publishKey("source", "dead", true, header("dead"))
		n.commit()
		n.nackHead("source", false)
		n.expectInventory("q", "1 ready")
		n.expectBodies("q", []string{"dead"})

		n.declareDelayed(routeWhenDue)
		n.ok(n.BindExchange("x", "later", "", nil))
		n.publishTo("later", "", "held", true, header("held"), number("x-delay", 4000))
		n.expectWhenDue("q", "held")
		restart()
		n.expectAdmitted("dead held new", "new")
	})
}

func TestDiskCacheAcrossPowerCuts(t *testing.T) {
	n := newTestNode(t)
	n.declareDiskCache()
	n.ok(n.ch.Confirms())
	n.commit()
	var mu sync.Mutex
	var disks []*vfs.Mem
	disk := n.disk
	n.onChange.Store(new(func() {
		mu.Lock()
		defer mu.Unlock()
		disks = append(disks, disk.Synced(), disk.Crash(1), disk.Crash(2))
	}))
	seq := n.publishTo("x", "", "a", true, header("a"))
	n.end()
	n.confirmed(seq)
	n.onChange.Store(nil)
	n.powerCut()
	n.expectAdmitted("a", "a") // the original, because its confirm covers the key

	mu.Lock()
	defer mu.Unlock()
	for _, disk := range disks {
		n.restartOn(disk)
		n.publishTo("x", "", "a", true, header("a"))
		n.commit()
		if n.takeAll("q") == "" {
			t.Fatal("the retry of a lost message was dropped")
		}
	}
}

func TestPreviewAddsNoKeysToAnExchange(t *testing.T) {
	n := newTestNode(t)
	n.declareDiskCache()
	n.classic("source", word("x-dead-letter-exchange", "x"))
	for _, key := range []string{"a", "b", "a"} {
		n.publishKey("source", key, true, header(key))
	}
	n.commit()
	u := n.policyUpdate("source", number("max-length", 0))
	for range 2 {
		n.expectPreview(u.Run,
			"Queue 'source' loses 1 message (1 ready). It dead-letters 2 messages. Policy 'p' applies.",
			"Queue 'q' loses no messages. It receives 2 messages.")
	}
	n.ok(u.Run(nil))
	n.expectInventory("q", "2 ready")
	n.expectBodies("q", []string{"a", "b"})
}
