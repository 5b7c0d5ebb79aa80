package broker

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/testuser"
	"github.com/firemq/firemq/internal/tier"
	"github.com/firemq/firemq/internal/vfs"
)

// tick runs the background work of one upkeepTick.
func (u *upkeep) tick() {
	u.work()
	u.b.store.Compact(true)
}

const idleBacklog = 6000

// wastefulBroker has idleBacklog messages in the queue "idle", mixed with a large backlog in
// "bulk". Purging "bulk" starts compaction.
func wastefulBroker(t *testing.T, check func(vfs.Op) error) (*Broker, *client) {
	t.Helper()
	b, _, err := Open(Options{
		FS: &vfs.Faults{FS: vfs.NewMem(), Check: check}, JournalDir: testDir,
		Start:  Snapshot{VHosts: []string{"/"}},
		Codecs: map[message.Encoding]message.Codec{message.AMQP: plainCodec{}},
		tuning: tuning{segmentBytes: 1 << 20},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() })
	if err := testuser.AddGuest(b); err != nil {
		t.Fatal(err)
	}
	c := connect(t, b)
	c.declare(QueueDeclare{Name: "idle", Durable: true})
	c.declare(QueueDeclare{Name: "bulk", Durable: true})
	for i := range idleBacklog {
		c.publish("", "idle", "waiting")
		if i%12 == 0 {
			c.publish("", "bulk", strings.Repeat("x", 10_000))
		}
	}
	c.end()
	b.sync(t)
	snap := b.Snapshot()
	b.Saved(&snap)
	return b, c
}

func purgeBulk(c *client) {
	_, e := c.PurgeQueue("bulk")
	c.ok(e)
	c.end()
}

func awaitCompaction(t *testing.T, b *Broker) {
	t.Helper()
	must.Eventually(t, "compaction", func() bool {
		b.upkeep.tick()
		st, _ := b.JournalStats()
		return st.Reclaimable <= 1<<20+st.LiveSize && st.Live == idleBacklog
	})
}

func TestCompactionSharesSyncs(t *testing.T) {
	b, c := wastefulBroker(t, func(vfs.Op) error { return nil })
	before, _ := b.JournalStats()
	purgeBulk(c)
	awaitCompaction(t, b)
	if after, _ := b.JournalStats(); after.Syncs-before.Syncs > idleBacklog/256 {
		t.Errorf("%d syncs to copy %d messages", after.Syncs-before.Syncs, idleBacklog)
	}
}

func TestDeadLettersDoNotWaitForCompaction(t *testing.T) {
	tier.System(t)
	var gate vfs.Gate
	var copying atomic.Bool
	b, c := wastefulBroker(t, func(o vfs.Op) error {
		if o.Kind != vfs.OpSync || !strings.HasSuffix(o.Name, ".seg.tmp") {
			return nil
		}
		copying.Store(true)
		return gate.Check(o)
	})
	other := connect(t, b)
	other.declare(QueueDeclare{Name: "dead"})
	other.declare(QueueDeclare{Name: "source", Args: table.Table{
		{Name: "x-dead-letter-exchange", Value: table.StringValue("")},
		{Name: "x-dead-letter-routing-key", Value: table.StringValue("dead")},
	}})
	const rejected = 6000
	for range rejected {
		other.publish("", "source", "rejected")
		other.end()
		if ok, e := other.ch.Get("source", false, func(*Delivery, int) {}); !ok || e != nil {
			t.Fatal(ok, e)
		}
	}
	gate.Shut()
	defer gate.Open()
	purgeBulk(c)
	must.Eventually(t, "compaction to wait for the disk", copying.Load)
	other.ok(other.ch.Nack(rejected, true, false))
	other.end()
	dead, _ := b.Queue("/", "dead")
	must.Eventually(t, "the dead letters", func() bool { return dead.View().Ready == rejected })
}

func TestCompactionRetriesAfterReadError(t *testing.T) {
	var reads atomic.Int64
	b, c := wastefulBroker(t, func(o vfs.Op) error {
		if o.Kind == vfs.OpRead && reads.Add(1) == 3000 {
			return syscall.EIO
		}
		return nil
	})
	purgeBulk(c)
	awaitCompaction(t, b)
	if reads.Load() < 3000 {
		t.Fatal("no read failed")
	}
	if bodies, _ := c.drain("idle"); len(bodies) != idleBacklog {
		t.Errorf("%d messages, want %d", len(bodies), idleBacklog)
	}
}

// After a crash, a copy replaces its original, whose segment the start then frees with the old states. Only
// a second crash would show a state that the copy lacks, so the test removes that segment itself.
func TestCopiesHaveTheirStatesAfterACrashDuringCompaction(t *testing.T) {
	for name, messages := range map[string]int{"copies at the end": 11, "copy segment": 100} {
		t.Run(name, func(t *testing.T) {
			n := newTestNode(t)
			n.classic("churn")
			retry := func(queue string, count int) {
				n.classic(queue, word("x-delayed-retry-type", "failed"), number("x-delayed-retry-min", 60_000))
				n.save()
				bodies := strings.TrimSpace(strings.Repeat("retried ", count))
				n.put(queue, bodies)
				for _, tag := range n.takeHeads(queue, bodies) {
					n.ok(n.ch.Reject(tag, true))
				}
				n.commit()
			}
			retry("first", 1) // the first retry begins a new segment
			retry("q", messages)
			originals := n.b.store.Committed() - 1
			file := fmt.Sprintf("%s/%010d.seg", testDir, n.b.store.Journal().SegmentOf(originals))

			var mu sync.Mutex
			var crashes []*vfs.Mem
			disk, saved := n.disk, n.saved
			n.onChange.Store(new(func() {
				mu.Lock()
				defer mu.Unlock()
				for range 6 { // each seed tears the unsynced writes differently
					crashes = append(crashes, disk.Crash(uint64(len(crashes))))
				}
			}))
			n.churnUntil(func(uint64) bool { return !n.b.store.Journal().Holds(originals) })
			n.onChange.Store(nil)
			n.restart() // no goroutine adds a crash afterwards

			copied := 0
			for i, crashed := range crashes {
				if crashed.Remove(file) != nil {
					continue // the broker had freed it
				}
				n.stop()
				n.disk, n.saved = crashed, saved
				n.start()
				if ready := n.queueNamed("q").View().Ready; ready > 0 {
					t.Fatalf("after crash %d, %d copies do not wait for their retry", i, ready)
				}
				waiting, _ := n.queueNamed("q").sm.Retries()
				copied = max(copied, waiting)
			}
			if copied != messages {
				t.Errorf("the crashes had at most %d of %d copies", copied, messages)
			}
		})
	}
}
