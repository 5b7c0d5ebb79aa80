package points

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/definitions"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/backup"
	"github.com/firemq/firemq/internal/bucket/buckettest"
	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/offload"
	"github.com/firemq/firemq/internal/vfs"
)

// tieredBroker is a simBroker with a Writer, and with a stream "history" that keeps all messages.
type tieredBroker struct {
	*simBroker
	*link
	writer   *Writer
	shortage atomic.Int64
}

func startTiered(t *testing.T, disk vfs.FS, store *buckettest.Memory) *tieredBroker {
	b := &tieredBroker{link: &link{t: t, store: store}}
	b.simBroker = openWithBucket(t, disk, b.link)
	arguments := map[string]any{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 30_000, "x-local-retention-bytes": 0}
	_, e := b.conn.DeclareQueue(&broker.QueueDeclare{Name: "history", Durable: true, Args: must.Get(table.FromMap(arguments))(t)})
	b.ok(e)
	b.ok(b.conn.BindQueue("history", "amq.fanout", "", nil))
	o := b.options(b.link)
	o.Interval, o.Shortage = testInterval, b.shortage.Load
	b.writer = Start(*o)
	t.Cleanup(b.stop)
	synctest.Wait()
	return b
}

func (b *tieredBroker) stop() {
	if b.writer != nil {
		b.writer.Stop()
		b.writer = nil
		b.close()
	}
}

// grow adds two segments to the history, and returns how many are offloaded some points later.
func (b *tieredBroker) grow() int {
	b.transact(40_000)
	b.transact(40_000)
	elapse(3 * testInterval)
	return b.offloaded()
}

func (b *tieredBroker) offloaded() int {
	q, _ := b.b.Queue("/", "history")
	return q.Stream().Log.Stats().OffloadedSegments
}

func (b *tieredBroker) wantHistory(t *testing.T) {
	t.Helper()
	want(t, "messages of the history", len(b.numbers("history")), b.last)
	must.Succeed(t, b.dir.Tier.Status().Paused)
}

func formatOf(t *testing.T, disk vfs.FS) int {
	return must.Get(definitions.ReadFormat(disk, filepath.Join(testDir, backup.FormatFile)))(t)
}

func TestOffloadingWaitsForOlderNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var readable atomic.Int64
		readable.Store(dataformat.Current)
		disk := newSimLog(t, nil).fs
		disk.Format = func() int { return int(readable.Load()) }
		b := startTiered(t, prepare(t, disk), new(buckettest.Memory))
		want(t, "offloaded, and format", fmt.Sprint(b.grow(), formatOf(t, disk)), "0 10")
		wantError(t, b.dir.Tier.Status().Paused, "upgrade")
		readable.Store(dataformat.Newest)
		want(t, "offloaded, and format", fmt.Sprint(b.grow(), formatOf(t, disk)), "3 11")
		b.wantHistory(t)
		// Those of the first segment were packed, with the messages of queues.
		for f := range b.dir.Tier.Index.Listing().Files() {
			for _, e := range f.Extents {
				want(t, "size of "+e.Object, int64(len(b.store.Objects()[e.Object])), e.Length)
			}
		}
	})
}

func TestSegmentsStayUnlessTheBucketCanReturnThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startTiered(t, prepare(t, vfs.NewMem()), new(buckettest.Memory))
		for op, result := range map[string]error{"get": errors.New("permission denied"), "put": nil} {
			b.intercept(func(c call) error {
				if c.op == op && strings.HasPrefix(c.key, dataDir) {
					return result
				}
				return c.apply(b.store)
			})
			want(t, "offloaded without "+op, b.grow(), 0)
			want(t, "paused", b.dir.Tier.Status().Paused != nil, true)
		}
		b.hook.Store(nil)
		want(t, "offloaded", b.grow(), 5)
		b.wantHistory(t)
	})
}

func TestOffloadingContinuesInAConflict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := prepare(t, vfs.NewMem())
		b := startTiered(t, disk, new(buckettest.Memory))
		want(t, "offloaded", b.grow(), 1)
		b.save()
		clone := startTiered(t, disk.Synced(), b.store)
		want(t, "offloaded by both", fmt.Sprint(b.grow(), clone.grow()), "3 3")
		clone.wantHistory(t)
		clone.stop()
		wantError(t, b.writer.TakeOver(t.Context(), Overrides{}), `stream "history" in vhost "/" (0.1 MiB)`)
		must.Succeed(t, b.writer.TakeOver(t.Context(), Overrides{DiscardOffloaded: true}))
		b.wantHistory(t)
	})
}

func TestDamagedObjectIsReplacedBeforeItsSegmentLeaves(t *testing.T) {
	for _, probeOnly := range []bool{false, true} {
		play(t, func(t *testing.T, plain *node) {
			text := strings.Repeat("m", packBelow)
			plain.set(segmentPath(coldName), text)
			elapse(testInterval)
			plain.writer.Stop()
			plain.store.Set(plain.keysWith("mmm")[0], []byte("x"+text[1:]))
			plain.offloading.ProbeOnly = probeOnly
			n := plain.startIndexed()
			want(t, "the local file remains at first", n.content()[segmentPath(coldName)] == text, !probeOnly)
			if !probeOnly {
				n.addCold(coldName, text)
				n.wantDownloaded(text)
			}
		})
	}
}

func TestWrongBucketChangesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, store := prepare(t, vfs.NewMem()), new(buckettest.Memory)
		b := startTiered(t, disk, store)
		b.grow()
		b.stop()

		without := openSimBroker(t, disk)
		without.close()
		wantError(t, without.dir.Tier.Status().BucketError, "set --bucket")

		b = startTiered(t, disk, new(buckettest.Memory))
		want(t, "offloaded", b.grow(), 1)
		wantError(t, b.dir.Tier.Status().BucketError, "does not have the offloaded")
		_, e := b.conn.Browse(&broker.Browse{Queue: "history", Limit: 1, From: broker.Before(broker.StageStored)}, nil)
		want(t, "the browser fails", e != nil, true)
		want(t, "acknowledged", must.Get(b.dir.Tier.Acknowledge())(t), 0)
		want(t, "changes of the bucket", b.puts.Load()+b.deletes.Load(), 0)
		b.stop()

		b = startTiered(t, disk, store)
		want(t, "offloaded", b.grow(), 5)
		b.wantHistory(t)
	})
}

func TestRunningBrokerReplacesALostIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := prepare(t, vfs.NewMem())
		b := startTiered(t, disk, new(buckettest.Memory))
		b.grow()
		head, _ := b.dir.Tier.Index.Head()
		must.Succeed(t, disk.Remove(filepath.Join(testDir, offload.Dir, head.Log)))
		want(t, "offloaded", b.grow(), 3)
		b.stop()
		startTiered(t, disk, b.store).wantHistory(t)
	})
}

// Another program takes all space, except for a moment after the reserve has shrunk.
func TestOffloadingFreesAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var full, released atomic.Bool
		disk := &vfs.Faults{FS: prepare(t, vfs.NewMem()), Check: func(op vfs.Op) error {
			switch {
			case op.Kind == vfs.OpTruncate && op.Name == filepath.Join(testDir, offload.Dir, offload.ReserveFile):
				released.Store(true)
			case op.Kind == vfs.OpWrite && full.Load() && (op.Len > 4096 || strings.HasSuffix(op.Name, ".seg") || !released.Swap(false)):
				return syscall.ENOSPC
			}
			return nil
		}}
		b := startTiered(t, disk, new(buckettest.Memory))
		defer full.Store(false)
		b.intercept(func(call) error { return errUnavailable })
		want(t, "offloaded during the outage", b.grow(), 0)
		full.Store(true)
		confirmed := make(chan struct{})
		go func() {
			defer close(confirmed)
			b.transact(100_000)
		}()
		synctest.Wait()
		b.hook.Store(nil)
		must.Succeed(t, b.writer.Sync(t.Context()))
		want(t, "offloaded while the journal waits", b.offloaded(), 1)
		full.Store(false)
		<-confirmed

		b.shortage.Store(1)
		elapse(4 * time.Second)
		want(t, "offloaded before the next regular point", b.offloaded(), 2)
		b.wantHistory(t)
	})
}
