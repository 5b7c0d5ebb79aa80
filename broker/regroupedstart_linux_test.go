package broker

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"syscall"
	"testing"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/internal/testuser"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/journal"
)

// BenchmarkStartAfterRegrouping compares two starts without a checkpoint. One replays a queue with
// 100 priorities in publish order, and the other after compaction has sorted it by priority. The
// target is a ratio of at most 2. It reports the lowest CPU times, so that other load matters little.
func BenchmarkStartAfterRegrouping(b *testing.B) {
	for _, messages := range []int{110_000, 1_100_000} {
		b.Run(fmt.Sprint(messages), func(b *testing.B) {
			published, _ := storePriorityQueue(b, messages, false)
			regrouped, copies := storePriorityQueue(b, messages, true)
			before, after := math.Inf(1), math.Inf(1)
			for b.Loop() {
				before = min(before, startMillis(b, published, messages))
				after = min(after, startMillis(b, regrouped, messages))
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(before, "cpu-ms-before")
			b.ReportMetric(after, "cpu-ms-after")
			b.ReportMetric(after/before, "ratio")
			b.ReportMetric(float64(copies), "copies")
		})
	}
}

// storePriorityQueue returns the options that open a new journal with one queue.
func storePriorityQueue(t testing.TB, messages int, regroup bool) (o Options, copies int64) {
	o = Options{
		FS: vfs.OS{}, JournalDir: t.TempDir(), Start: Snapshot{VHosts: []string{"/"}},
		Codecs: map[message.Encoding]message.Codec{message.AMQP: plainCodec{}},
	}
	b, _, err := Open(o)
	must.Succeed(t, err)
	must.Succeed(t, testuser.AddGuest(b))
	c := connect(t, b)
	c.declare(QueueDeclare{Name: "q", Durable: true, Args: table.Table{number("x-max-priority", 99)}})
	o.Start = b.Snapshot()
	must.Succeed(t, b.Commit(&o.Start))
	b.Saved(&o.Start)
	rng := seeded.Rand(t)
	b.store.Maintenance.Lock() // a slow machine must not regroup early
	for i := 1; i <= messages; i++ {
		a := message.Attributes{Encoding: message.AMQP, Expiration: -1, Persistent: true, Priority: uint8(rng.IntN(100))}
		c.ok(c.ch.Publish(&Publish{Msg: message.New(a, nil, []byte("q"), nil, 250)}))
		if i%5000 == 0 {
			c.end()
			must.Succeed(t, b.store.Sync(b.store.Barrier()))
		}
	}
	b.store.Maintenance.Unlock()
	c.Close()
	for regroup && b.store.Copied() < int64(messages)*85/100 { // the newest segment stays
		copied := b.store.Copied()
		must.Eventually(t, "the next copies", func() bool {
			b.upkeep.tick()
			return b.store.Copied() > copied
		})
	}
	must.Eventually(t, "the removal of the originals", func() bool {
		if regroup {
			b.upkeep.tick()
		}
		return !slices.ContainsFunc(b.store.Journal().Usage(nil), func(u journal.SegmentUsage) bool {
			return u.Sealed && u.Records > 1<<20 && u.Live < u.Records/2
		})
	})
	must.Succeed(t, b.Close())
	return o, b.store.Copied()
}

func startMillis(t testing.TB, o Options, messages int) float64 {
	must.Succeed(t, os.Remove(filepath.Join(o.JournalDir, "checkpoint")))
	runtime.GC()
	began := processCPUMillis(t)
	b, recovered, err := Open(o)
	took := processCPUMillis(t) - began
	must.Succeed(t, err)
	must.Succeed(t, b.Close())
	if recovered.Messages != messages {
		t.Fatalf("recovered %d of %d messages", recovered.Messages, messages)
	}
	return took
}

func processCPUMillis(t testing.TB) float64 {
	var u syscall.Rusage
	must.Succeed(t, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return float64(u.Utime.Nano()+u.Stime.Nano()) / 1e6
}
