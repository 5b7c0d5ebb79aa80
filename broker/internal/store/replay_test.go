package store

import (
	"cmp"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/firemq/firemq/broker/internal/uvarint"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/internal/dedup"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/journal"
)

const rigQueue = 1

// replayRig feeds records to the replay of a queue with 255 priorities, and to a model of it.
type replayRig struct {
	*Replay
	t       *testing.T
	q       *Backlog
	pos     Position // of the last record
	items   int      // messages, ranges and states in the records so far
	unfreed map[Position]bool

	positions map[uint64]Position // by Seq, like states
	states    map[uint64]queue.State
}

func newReplayRig(t *testing.T) *replayRig {
	r := &replayRig{
		Replay: NewReplay(nil), t: t,
		unfreed: map[Position]bool{}, positions: map[uint64]Position{}, states: map[uint64]queue.State{},
	}
	j, _, err := journal.Open(journal.Options{FS: vfs.NewMem(), Dir: "j", SegmentBytes: 8 << 10}, r.Replay)
	must.Succeed(t, err)
	t.Cleanup(func() { j.Close() })
	r.j = j
	r.pos = 1 << 40 // outside the journal's segments
	config := queue.Plain
	config.MaxPriority = math.MaxUint8
	r.q = r.Track(rigQueue, new(queue.Queue), false, dedup.Config{})
	r.q.queue.Init(config)
	r.work.free = r.freeOnce
	return r
}

func (r *replayRig) freeOnce(pos Position, _ uint32) {
	if !r.unfreed[pos] {
		r.t.Fatalf("freed position %d, which has no live record", pos)
	}
	delete(r.unfreed, pos)
}

func priorityOf(seq uint64) uint8 { return uint8(seq * seq * 0x9e3779b97f4a7c15 >> 56) }

func byPriority(a, b uint64) int {
	return cmp.Or(cmp.Compare(priorityOf(b), priorityOf(a)), cmp.Compare(a, b))
}

func ascending(n int) (seqs []uint64) {
	for seq := range uint64(n) {
		seqs = append(seqs, seq+1)
	}
	return seqs
}

func (r *replayRig) newRecord() Position {
	r.items++
	r.pos += 8
	r.unfreed[r.pos] = true
	return r.pos
}

func (r *replayRig) publish(moved bool, seqs ...uint64) {
	for _, seq := range seqs {
		head := [minHeadSize]byte{1: flagPersistent, 2: priorityOf(seq)}
		pos := r.newRecord()
		if _, err := r.Publish(pos, []Target{{Queue: rigQueue, Seq: seq}}, head[:], moved); err != nil {
			r.t.Fatal(err)
		}
		if _, known := r.positions[seq]; known && moved || !known && pos >= r.checkpointAt {
			r.positions[seq] = pos
		}
	}
}

func (r *replayRig) settle(first, last uint64) {
	r.items++
	if err := r.Settle(rigQueue, first, last); err != nil {
		r.t.Fatal(err)
	}
	for seq := first; seq <= last; seq++ {
		delete(r.positions, seq)
		delete(r.states, seq)
	}
}

func (r *replayRig) requeue(seq uint64, deliveries uint16) {
	r.items++
	s := queue.State{Deliveries: deliveries, Priority: priorityOf(seq), RetryAt: int64(deliveries%3) * 1000}
	if err := r.State(r.pos, appendMessageState(nil, messageID{rigQueue, seq}, s, true)); err != nil {
		r.t.Fatal(err)
	}
	r.states[seq] = r.states[seq].Merge(s)
}

// summarize removes the messages before a position that keep does not select.
func (r *replayRig) summarize(before Position, keep func(seq uint64) bool) {
	var live []queue.Entry
	for seq, pos := range r.positions {
		if keep(seq) {
			live = append(live, queue.Entry{Seq: seq, Pos: pos, Journaled: true})
		} else if pos < before {
			r.items++
			delete(r.positions, seq)
			delete(r.states, seq)
		}
	}
	state := QueueState{id: rigQueue, before: before}
	state.pack(live)
	e := summaryEncoder{pos: before}
	e.addQueue(&state)
	records, _ := e.finish()
	must.Succeed(r.t, r.State(before, uvarint.Append(nil, stateSummary, before, 0)))
	for _, record := range records {
		must.Succeed(r.t, r.State(before, record))
	}
}

// checkpoint stores messages in the given order, and then replays copies that precede it.
func (r *replayRig) checkpoint(seqs, copies []uint64) {
	at := r.pos + 8*uint64(len(seqs)+len(copies)+1)
	file := uvarint.Append(nil, checkpointVersion, at, 1, rigQueue, 0)
	for part := range slices.Chunk(seqs, queue.BlockEntries) {
		var entries []queue.Entry
		for _, seq := range part {
			r.positions[seq] = r.newRecord()
			entries = append(entries, queue.Entry{Seq: seq, Pos: r.pos, Priority: priorityOf(seq)})
		}
		if part[0]%4 == 0 { // the form for delayed messages, which is not sorted
			entries[0].Lag = 1
		} else {
			slices.SortFunc(entries, bySeq)
		}
		file = queue.AppendBlock(file, entries)
	}
	must.Succeed(r.t, r.Checkpoint(uvarint.Append(queue.AppendBlock(file, nil), 0)))
	r.publish(true, copies...)
}

// check compares the replay with the model.
func (r *replayRig) check() {
	r.t.Helper()
	var seqs []uint64
	for e := range r.q.all() {
		seqs = append(seqs, e.Seq)
		want := r.states[e.Seq]
		want.Priority = priorityOf(e.Seq)
		if e.Pos != r.positions[e.Seq] || e.State() != want || !r.unfreed[e.Pos] {
			r.t.Fatalf("got %+v, want the live position %d and %+v", e, r.positions[e.Seq], want)
		}
	}
	if !slices.Equal(seqs, slices.Sorted(maps.Keys(r.positions))) || len(r.unfreed) != len(seqs) {
		r.t.Fatalf("%d messages with %d records, want %d in order", len(seqs), len(r.unfreed), len(r.positions))
	}
}

func shuffle(rng *rand.Rand, seqs []uint64) {
	rng.Shuffle(len(seqs), func(a, b int) { seqs[a], seqs[b] = seqs[b], seqs[a] })
}

var recordOrders = map[string]func(*rand.Rand, []uint64){
	"ascending":  func(*rand.Rand, []uint64) {},
	"descending": func(_ *rand.Rand, seqs []uint64) { slices.Reverse(seqs) },
	"random":     shuffle,
	"priority":   func(_ *rand.Rand, seqs []uint64) { slices.SortFunc(seqs, byPriority) },
	"priority in each segment": func(_ *rand.Rand, seqs []uint64) {
		for segment := range slices.Chunk(seqs, 1000) {
			slices.SortFunc(segment, byPriority)
		}
	},
}

func TestReplayWorkDoesNotDependOnOrder(t *testing.T) {
	const messages = 8000
	for name, replay := range map[string]func(r *replayRig, seqs []uint64){
		"copies": func(r *replayRig, seqs []uint64) { r.publish(true, seqs...) },
		"originals and copies": func(r *replayRig, seqs []uint64) {
			r.publish(false, ascending(messages)...)
			r.publish(true, seqs...)
		},
		"checkpoint and copies": func(r *replayRig, seqs []uint64) { r.checkpoint(seqs, seqs) },
		"acks": func(r *replayRig, seqs []uint64) {
			r.publish(false, ascending(messages)...)
			for _, seq := range seqs {
				r.settle(seq, seq)
			}
		},
		"states": func(r *replayRig, seqs []uint64) {
			r.publish(false, ascending(messages)[messages/2:]...)
			for _, seq := range seqs {
				r.requeue(seq, 1)
			}
			r.publish(true, seqs...)
		},
		"summary": func(r *replayRig, seqs []uint64) {
			r.checkpoint(seqs, nil)
			r.summarize(r.pos, func(seq uint64) bool { return seq%200 != 0 })
		},
	} {
		for order, arrange := range recordOrders {
			t.Run(name+"/"+order, func(t *testing.T) {
				seqs := ascending(messages)
				arrange(seeded.Rand(t), seqs)
				r := newReplayRig(t)
				replay(r, seqs)
				r.check()
				if r.work.unpacked > 3*r.items {
					t.Errorf("unpacked %d entries for %d items", r.work.unpacked, r.items)
				}
			})
		}
	}
}

func TestReplayBoundsItsMemory(t *testing.T) {
	const messages = 30_000
	for order, arrange := range recordOrders {
		t.Run(order, func(t *testing.T) {
			seqs := ascending(messages)
			arrange(seeded.Rand(t), seqs)
			r := newReplayRig(t)
			r.work.pendingLimit = 0 // as for millions of messages
			for part := range slices.Chunk(slices.Concat(seqs, seqs), 500) {
				r.publish(true, part...)
				bytes := 0
				for b := range r.q.index.overlapping(0, math.MaxUint64) {
					bytes += 100 + cap(b.packed) + cap(b.changes)
				}
				if bytes > 24*messages {
					t.Fatalf("%d bytes for %d messages", bytes, messages)
				}
			}
			for _, seq := range seqs {
				r.settle(seq, seq)
			}
			if r.work.unpacked > 5*r.items || r.work.blocks > 1 {
				t.Errorf("unpacked %d entries for %d items, and %d blocks remain", r.work.unpacked, r.items, r.work.blocks)
			}
			r.check()
		})
	}
}

func TestAscendingBacklogStaysPacked(t *testing.T) {
	const messages = 100 * queue.BlockEntries
	r := newReplayRig(t)
	r.q.queue = new(queue.Queue)
	r.q.queue.Init(queue.Plain)
	r.publish(false, ascending(messages)...)
	r.settle(1, 10)
	r.Restore(r.q)
	if r.q.queue.Len() != messages-10 || r.work.unpacked > 3*queue.BlockEntries {
		t.Errorf("restored %d messages, and unpacked %d", r.q.queue.Len(), r.work.unpacked)
	}
}

func TestLoggedCopyKeepsItsFields(t *testing.T) {
	set := entrySet{work: new(workspace)}
	want := []queue.Entry{
		{Seq: 1 << 40, Pos: 1 << 50, Size: 1 << 27, Expiry: 9e12, Due: 2e12, Priority: 1, Grade: 9, Journaled: true},
		{Seq: 1 << 41, Pos: 8, Journaled: true},
	}
	set.add(&want[1], changePublish)
	set.add(&want[0], changeCopy)
	if got := slices.Collect(set.all()); !slices.Equal(got, want) {
		t.Errorf("got %+v", got)
	}
}

func TestReplayMatchesAModel(t *testing.T) {
	seeded.Each(t, 20, 300, func(t *testing.T, seed uint64) {
		rng := rand.New(rand.NewPCG(seed, 0))
		r := newReplayRig(t)
		r.work.pendingLimit = 1 << rng.IntN(16)
		highest := uint64(1) << rng.IntN(14)
		orders := slices.Sorted(maps.Keys(recordOrders))
		some := func() (seqs []uint64) {
			step, count := uint64(1)<<rng.IntN(4), 1<<rng.IntN(11)
			for seq := 1 + rng.Uint64N(highest); seq <= highest && len(seqs) < count; seq += 1 + rng.Uint64N(step) {
				seqs = append(seqs, seq)
			}
			recordOrders[orders[rng.IntN(len(orders))]](rng, seqs)
			return seqs
		}
		if rng.IntN(2) == 0 {
			r.checkpoint(some(), some())
		}
		for range 150 {
			switch n := rng.IntN(30); {
			case n < 5:
				for range rng.IntN(300) {
					highest++
					r.publish(false, highest)
				}
			case n < 15:
				r.publish(n > 6, some()...)
			case n < 20:
				for _, seq := range some() {
					r.requeue(seq, uint16(1+rng.IntN(9)))
				}
			case n < 25:
				for _, seq := range some() {
					r.settle(seq, seq)
				}
			case n < 28:
				first := 1 + rng.Uint64N(highest)
				r.settle(first, first+rng.Uint64N(1<<rng.IntN(12)))
			case n < 29:
				width := 1 + rng.Uint64N(1<<rng.IntN(10))
				r.summarize(r.pos-rng.Uint64N(4000), func(seq uint64) bool { return seq/width%3 != 0 })
			default:
				r.check()
			}
		}
		r.check()
		r.Drop(rigQueue)
		if len(r.unfreed) != 0 || r.work.blocks != 0 || r.work.pending != 0 {
			t.Errorf("the deleted queue leaves %d records, %d blocks and %d changes", len(r.unfreed), r.work.blocks, r.work.pending)
		}
	})
}
