package broker

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/internal/testuser"
	"github.com/firemq/firemq/internal/vfs"
)

// streamRun is one life of a broker with a queue and two streams, until its power fails.
type streamRun struct {
	*client
	found Recovery
	saved Snapshot

	mu        sync.Mutex
	rng       *rand.Rand // of the disk; guarded by mu, like countdown
	countdown int        // operations until the power fails; 0: never
	image     atomic.Pointer[vfs.Mem]
	full      atomic.Bool // stream segments find no space
}

var simulatedQueues = []string{"q", "s0", "s1"}

func startStreamRun(t *testing.T, disk *vfs.Mem, saved Snapshot, seed uint64) *streamRun {
	r := &streamRun{rng: rand.New(rand.NewPCG(seed, 2))}
	r.full.Store(seed%3 == 0) // a start needs no space for streams
	b, found, err := Open(Options{
		JournalDir: testDir, Start: saved, tuning: tuning{segmentBytes: 32 << 10, checkpointBytes: 100 << 10},
		Codecs: map[message.Encoding]message.Codec{message.AMQP: plainCodec{}},
		FS: &vfs.Faults{FS: disk, Check: func(op vfs.Op) error {
			r.mu.Lock()
			defer r.mu.Unlock()
			if r.countdown > 0 && op.Changes() {
				r.countdown--
				if r.countdown == 0 {
					r.image.Store(disk.Crash(r.rng.Uint64()))
				}
			}
			if op.Kind == vfs.OpWrite && r.full.Load() && strings.HasPrefix(op.Name, StreamDir) {
				return &vfs.Short{N: r.rng.IntN(op.Len), Err: syscall.ENOSPC}
			}
			return nil
		}},
	})
	if err == nil && len(b.Users().Users()) == 0 {
		err = testuser.AddGuest(b)
	}
	if err != nil {
		t.Fatal(err)
	}
	r.client, r.found = connect(t, b), found
	r.declare(QueueDeclare{Name: "q", Durable: true})
	for i, size := range []int64{3000, 300_000} {
		args := table.Table{streamType, number("x-stream-max-segment-size-bytes", size)}
		r.declare(QueueDeclare{Name: simulatedQueues[i+1], Durable: true, Args: args})
	}
	r.saved = b.Snapshot()
	if err := b.Commit(&r.saved); err != nil {
		t.Fatal(err)
	}
	b.Saved(&r.saved)
	return r
}

func (r *streamRun) stop() {
	r.full.Store(false)
	r.Close()
	if err := r.b.Close(); err != nil {
		r.t.Error(err)
	}
}

// transact commits transactions until the power fails. Each has one number for every queue. It
// returns the numbers whose commit was confirmed before.
func (r *streamRun) transact(rng *rand.Rand, from int) (confirmed []string) {
	r.ok(r.ch.TxSelect())
	r.mu.Lock()
	r.countdown = 1 + rng.IntN(150)
	r.mu.Unlock()
	for id := from; ; id++ {
		size := []int{10, 10, 1000, 5000, 70_000}[rng.IntN(5)]
		r.full.Store(size < 70_000 && rng.IntN(4) == 0) // a direct write would wait for space
		for _, i := range rng.Perm(len(simulatedQueues)) {
			r.publishKey(simulatedQueues[i], fmt.Sprintf("%d:%s", id, strings.Repeat("x", size)), true)
		}
		r.ok(r.ch.TxCommit())
		r.end()
		if err := r.b.store.Sync(r.b.store.Barrier()); err != nil {
			r.t.Fatal(err)
		}
		if r.image.Load() != nil {
			return confirmed
		}
		confirmed = append(confirmed, strconv.Itoa(id))
		switch rng.IntN(6) {
		case 0:
			r.b.streams.FlushAll()
		case 1:
			r.b.store.Compact(true)
		}
	}
}

func transactionNumbers(bodies []string) (numbers []string) {
	for _, body := range bodies {
		number, _, _ := strings.Cut(body, ":")
		numbers = append(numbers, number)
	}
	return numbers
}

// damageSegment removes or shortens a file of the stream s0.
func damageSegment(t *testing.T, disk *vfs.Mem, rng *rand.Rand) {
	names, _ := disk.List(StreamDir)
	names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, "2-") })
	if len(names) == 0 {
		return
	}
	name := filepath.Join(StreamDir, names[rng.IntN(len(names))])
	content, err := vfs.ReadFile(disk, name, 1<<30)
	if err == nil && rng.IntN(2) == 0 {
		err = vfs.WriteFile(disk, name, content[:rng.IntN(len(content)+1)])
	} else if err == nil {
		err = disk.Remove(name)
	}
	if err != nil || disk.SyncDir(StreamDir) != nil {
		t.Fatal(err)
	}
}

// Transactions over a queue and two streams meet power failures, a full disk and damaged segments.
// A transaction must be in all three or in none, unless the start reports damage. The number of
// offsets must always equal the number of transactions.
func TestSimulationOfStreamTransactions(t *testing.T) {
	seeded.Each(t, 8, 30, func(t *testing.T, seed uint64) {
		rng, disk, saved := rand.New(rand.NewPCG(seed, 1)), vfs.NewMem(), Snapshot{VHosts: []string{"/"}}
		var confirmed, lost []string
		for run, damaged := 0, false; run < 4; run++ {
			r := startStreamRun(t, disk, saved, rng.Uint64())
			defer r.stop()
			stored := transactionNumbers(strings.Fields(r.replay("s1")))
			missing := func(from []string) []string {
				return slices.DeleteFunc(slices.Clone(from), func(id string) bool { return slices.Contains(stored, id) })
			}
			if len(missing(confirmed)) > 0 || counts(r.b, "q").Ready != len(stored) {
				t.Fatalf("s1 has %v and q has %d messages; confirmed: %v", stored, counts(r.b, "q").Ready, confirmed)
			}
			all := stored
			stored = transactionNumbers(strings.Fields(r.replay("s0")))
			reported := len(r.found.Damaged) > 0
			if reported && !damaged || !reported && !slices.Equal(missing(all), lost) {
				t.Fatalf("s0 lacks %v, and lacked %v before; reports: %v", missing(all), lost, r.found.Damaged)
			}
			lost = missing(all)
			if s := counts(r.b, "s0").Stream; s.Next != uint64(len(all)) || len(stored)+len(lost) != len(all) {
				t.Fatalf("s0 has %v and the next offset %d; s1 has %v", stored, s.Next, all)
			}
			confirmed = append(confirmed, r.transact(rng, 1000*run)...)
			disk, saved, damaged = r.image.Load(), r.saved, rng.IntN(3) == 0
			if damaged {
				damageSegment(t, disk, rng)
			}
		}
	})
}

func TestStreamRecordsDoNotKeepTheJournal(t *testing.T) {
	n := newTestNode(t)
	n.classic("s", streamType)
	n.save()
	bodies := repeated(strings.Repeat("x", 10_000), 200)
	n.putEach("s", bodies)
	must.Eventually(t, "the release of the segments", func() bool {
		n.b.store.Compact(true)
		stats, _ := n.b.JournalStats()
		return stats.Segments <= 10
	})
	n.crash()
	n.expectStream("s", strings.TrimSpace(bodies))
}

func TestCompactionWaitsForSpace(t *testing.T) {
	n := newTestNode(t)
	n.classic("idle")
	n.classic("busy")
	n.save()
	n.b.store.SetAffordable(func(int64) bool { return false })
	for range 10 {
		n.put("idle", "a")
		n.put("busy", repeated(strings.Repeat("x", 10_000), 10))
	}
	n.drain("busy")
	n.commit()
	for range 3 { // consumers get a tick to empty a segment
		n.b.store.Compact(true)
	}
	if copied := n.b.store.Copied(); copied > 0 {
		t.Fatalf("%d records were copied without space", copied)
	}
	n.b.store.SetAffordable(nil)
	must.Eventually(t, "compaction to continue", func() bool {
		n.b.store.Compact(true)
		return n.b.store.Copied() > 0
	})
}
