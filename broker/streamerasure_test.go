package broker

import (
	"bytes"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/frames/kafka/kafkatest"
	"github.com/firemq/firemq/internal/vfs"
)

const secret = "an erased value"

// newErasureRun has a secret in the stream, and a message and a record that the journal must keep.
func newErasureRun(t *testing.T) *tableRun {
	r := newTableRun(t, vfs.NewMem())
	r.declare(QueueDeclare{Name: "idle", Durable: true})
	r.enqueue([]byte("kept"))
	_, e := r.State().Update([]byte("record"))
	r.ok(e)
	r.produceKeyed(secret)
	r.saveDefinitions()
	r.elapse(time.Second)
	r.expectSecret("before its removal", true)
	return r
}

func (r *tableRun) enqueue(body []byte) {
	persistent := &table.Properties{Has: table.HasDeliveryMode, DeliveryMode: 2}
	r.ok(r.ch.Publish(r.b.NewPublish(persistent, "", "idle", body)))
}

func (r *tableRun) produceKeyed(value string) {
	r.produce("s", kafkatest.Batch(0, kmsg.Record{Key: []byte("k"), Value: []byte(value)}))
	r.commit()
}

func (r *tableRun) supersedeSecret() {
	r.produceKeyed("new")
	r.compact(0)
}

func (r *tableRun) saveDefinitions() {
	r.saved = r.b.Snapshot()
	r.must(r.b.Commit(&r.saved))
	r.b.Saved(&r.saved)
}

func (r *tableRun) elapse(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (r *tableRun) expectSecret(when string, want bool) {
	r.test.Helper()
	if got := r.journalHas(secret); got != want {
		r.test.Errorf("%s, the journal has the value: %t", when, got)
	}
}

// journalHas also searches the spare files.
func (r *tableRun) journalHas(text string) bool {
	names, err := r.disk.List(testDir)
	r.must(err)
	for _, name := range names {
		f, err := r.disk.Open(filepath.Join(testDir, name))
		r.must(err)
		size, err := f.Size()
		r.must(err)
		content := make([]byte, size)
		f.ReadAt(content, 0)
		r.must(f.Close())
		if bytes.Contains(content, []byte(text)) {
			return true
		}
	}
	return false
}

func TestQuietJournalErasesRemovedMessages(t *testing.T) {
	for name, remove := range map[string]func(*tableRun){
		"compaction": (*tableRun).supersedeSecret,
		"trim": func(r *tableRun) {
			r.TrimStream(r.stream("s"), 1)
			r.commit()
		},
		"deletion": func(r *tableRun) {
			_, e := r.DeleteQueue("s", false, false)
			r.ok(e)
			r.end()
			r.saveDefinitions()
		},
		"restart": func(r *tableRun) {
			r.supersedeSecret()
			r.stop()
			r.boot()
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newErasureRun(t)
				remove(r)
				r.elapse(time.Hour + time.Minute)
				r.expectSecret("after an hour", false)
				appended := r.b.store.Journal().Stats().Appended
				r.elapse(2 * time.Hour)
				if more := r.b.store.Journal().Stats().Appended - appended; more > 0 {
					t.Errorf("%d bytes were appended without another removal", more)
				}
			})
		})
	}
}

func TestErasureWaitsForDiskSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newErasureRun(t)
		r.supersedeSecret()
		r.b.store.SetAffordable(func(bytes int64) bool { return bytes < 1<<20 })
		r.b.EraseRemoved(t.Context())
		r.expectSecret("without space", true)
		r.b.store.SetAffordable(nil)
		r.b.EraseRemoved(t.Context())
		r.expectSecret("with space", false)
	})
}

func TestErasureDoesNotCopyALargeBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newErasureRun(t)
		for range 65 {
			r.enqueue(make([]byte, 1<<20))
			r.commit()
		}
		r.supersedeSecret()
		r.b.EraseRemoved(t.Context())
		synctest.Wait()
		// Ordinary compaction may copy the two small records, whose segment is nearly empty.
		if copied := r.b.store.Copied(); copied > 2 {
			t.Errorf("%d records were copied, which includes the backlog", copied)
		}
	})
}

// A checkpoint must take over the keys of a de-duplicating queue before their segment can go.
func TestErasureWritesANeededCheckpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newErasureRun(t)
		r.b.store.Journal().Keep(r.b.store.Committed() - 1)
		r.supersedeSecret()
		r.b.EraseRemoved(t.Context())
		r.expectSecret("after the erasure", false)
	})
}

func TestPinnedJournalIsSealedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newErasureRun(t)
		_, release := r.b.PinJournal()
		var segments []int
		for range 2 {
			r.supersedeSecret()
			r.b.EraseRemoved(t.Context())
			segments = append(segments, r.b.store.Journal().Stats().Segments)
		}
		eq(t, "segments after the second attempt", segments[1:], segments[:1])
		release()
		synctest.Wait()
		r.expectSecret("after the release", false)
	})
}

func TestErasureSurvivesACrashAtEveryWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newErasureRun(t)
		r.supersedeSecret()
		r.produceKeyed("only in the journal")
		var mu sync.Mutex // guards images
		var images []*vfs.Mem
		capture := func(vfs.Op) error {
			mu.Lock()
			defer mu.Unlock()
			images = append(images, r.disk.Crash(uint64(len(images))))
			return nil
		}
		r.fault.Store(&capture)
		r.b.EraseRemoved(t.Context())
		capture(vfs.Op{})
		r.expectSecret("after the erasure", false)
		r.stop()
		for _, image := range images {
			f := r.fork(image)
			f.bootIntact()
			eq(t, "stream", f.fetchValues("s", 0, 1<<20), []string{"new", "only in the journal"})
			bodies, _ := f.drain("idle")
			eq(t, "queue", bodies, []string{"kept"})
			if records := f.State().Records(); len(records) != 1 {
				t.Errorf("the protocol state has the records %v", records)
			}
			f.stop()
		}
	})
}

// An erasure copies all live messages to the end of the journal. A copy that is larger than a segment has
// its states in the segments before and after its own, and a crash can leave only the first.
func TestALargeCopyKeepsItsStateAcrossTwoCrashes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTableRun(t, vfs.NewMem()) // without another message, whose copy would keep the first segment
		r.declare(QueueDeclare{Name: "q", Durable: true, Args: retryAfter("all", retryHour)})
		r.produceKeyed(secret)
		r.saveDefinitions()
		persistent := &table.Properties{Has: table.HasDeliveryMode, DeliveryMode: 2}
		r.ok(r.ch.Publish(r.b.NewPublish(persistent, "", "q", make([]byte, r.b.store.Journal().SegmentBytes()))))
		r.commit()
		var tag uint64
		_, e := r.ch.Get("q", false, func(d *Delivery, _ int) { tag = d.Tag })
		r.ok(e)
		r.ok(r.ch.Reject(tag, true))
		r.supersedeSecret()

		var mu sync.Mutex
		var crashes []*vfs.Mem
		r.fault.Store(new(func(op vfs.Op) error {
			mu.Lock()
			defer mu.Unlock()
			if op.Changes() {
				crashes = append(crashes, r.disk.Synced())
			}
			return nil
		}))
		r.b.EraseRemoved(t.Context())
		r.fault.Store(nil)
		synctest.Wait()
		r.expectSecret("after the erasure", false)

		n := newTestNode(t)
		for i, crashed := range crashes {
			n.stop()
			n.disk, n.saved = crashed, r.saved
			n.start()
			n.commit()
			synctest.Wait() // until the unused segments are freed
			n.powerCut()
			if waiting, _ := n.queueNamed("q").sm.Retries(); waiting != 1 {
				t.Fatalf("after crash %d, the message does not wait for its retry", i)
			}
		}
	})
}
