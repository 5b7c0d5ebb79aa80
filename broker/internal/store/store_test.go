package store

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"github.com/firemq/firemq/broker/internal/uvarint"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/internal/dedup"
	"github.com/firemq/firemq/internal/leak"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/journal"
)

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }

func TestEntrySetMatchesAMap(t *testing.T) {
	for seed := range uint64(3) {
		rng := rand.New(rand.NewPCG(seed, 0))
		set := entrySet{work: &workspace{free: func(Position, uint32) {}}}
		model := make(map[uint64]bool)
		for range 2000 {
			first := 1 + rng.Uint64N(30_000)
			last := first + rng.Uint64N(1<<rng.IntN(10))
			set.settle(first, last)
			for seq := first; seq <= last; seq++ {
				delete(model, seq)
			}
			if rng.IntN(2) == 0 {
				for seq := first; seq <= last; seq++ {
					set.add(&queue.Entry{Seq: seq, Pos: 8 * seq, Journaled: true}, changePublish)
					model[seq] = true
				}
			}
		}
		var got []uint64
		for e := range set.all() {
			got = append(got, e.Pos/8)
		}
		if !slices.Equal(got, slices.Sorted(maps.Keys(model))) {
			t.Fatalf("seed %d: the set has %d entries, the model %d", seed, len(got), len(model))
		}
	}
}

func FuzzPublishRecord(f *testing.F) {
	encode := func(r record) []byte {
		m := message.NewBlind(r.Attributes, r.exchange, r.key, r.blind, r.props, len(r.body))
		defer m.Release()
		copy(m.Body(), r.body)
		return append(encodeHead(new([maxHeadSize]byte), m), m.Bytes()...)
	}
	f.Add(encode(record{Attributes: message.Attributes{Persistent: true, Delay: 5, Taken: 7}, key: []byte("k"), body: []byte("b")}))
	f.Fuzz(func(t *testing.T, payload []byte) {
		r, err := parseRecord(payload)
		if err != nil {
			return
		}
		again, err := parseRecord(encode(r))
		if err != nil || again.Attributes != r.Attributes || !bytes.Equal(again.key, r.key) || !bytes.Equal(again.body, r.body) {
			t.Fatalf("%+v became %+v, %v", r, again, err)
		}
	})
}

func FuzzStateRecord(f *testing.F) {
	f.Add(appendMessageState([]byte{stateStarted}, messageID{1, 7}, queue.State{Deliveries: 3, Priority: 2, Death: 1}, false))
	f.Add(appendMessageState(nil, messageID{1, 7}, queue.State{Deliveries: 3, Returns: 1, RetryAt: 5000}, true))
	f.Add(uvarint.Append(nil, stateDelivered, 1, 5, 6))
	f.Add(uvarint.Append(nil, stateSummary, 9, 1, 1, 4, stateRemoved, 9, 0, 0, 1, 5, 0, 3, 7, 0))
	f.Fuzz(func(t *testing.T, body []byte) {
		r := NewReplay(nil)
		q := r.Track(1, nil, false, dedup.Config{})
		if r.State(1, body) != nil {
			return
		}
		for _, b := range q.blocks() {
			for _, e := range unpack(nil, b.packed) {
				if e.Seq > q.maxSeq || int(e.Death) > queue.Reasons {
					t.Fatalf("accepted the state %+v for message %d of %d", e.State(), e.Seq, q.maxSeq)
				}
			}
		}
	})
}

func TestSummaryKeepsExactlyTheLiveMessages(t *testing.T) {
	seeded.Each(t, 20, 200, func(t *testing.T, seed uint64) {
		const summaryAt = 1 << 40
		rng := rand.New(rand.NewPCG(seed, 0))
		r := NewReplay(nil)
		j, _, err := journal.Open(journal.Options{FS: vfs.NewMem(), Dir: "j"}, r)
		must.Succeed(t, err)
		defer j.Close()
		r.j = j
		e, want := summaryEncoder{pos: summaryAt}, map[uint64][]uint64{}
		for id := uint64(1); id < 20; id += 1 + rng.Uint64N(3) {
			q, state := r.Track(id, nil, false, dedup.Config{}), &QueueState{id: id, before: summaryAt}
			percent := []int{0, 1, 50, 99, 100}[rng.IntN(5)]
			var live []queue.Entry
			for seq := range rng.Uint64N(1 << rng.IntN(17)) {
				entry := queue.Entry{Seq: seq + 1, Pos: 8, Journaled: true}
				if rng.IntN(100) == 0 { // published during the capture
					entry.Pos = summaryAt
				}
				q.push(&entry)
				if entry.Pos == summaryAt || rng.IntN(100) < percent {
					live = append(live, entry)
					want[id] = append(want[id], entry.Seq)
				}
			}
			rng.Shuffle(len(live), func(a, b int) { live[a], live[b] = live[b], live[a] })
			for part := range slices.Chunk(live, 1000) {
				state.pack(part)
			}
			e.addQueue(state)
		}
		records, _ := e.finish()
		must.Succeed(t, r.State(summaryAt, uvarint.Append(nil, stateSummary, summaryAt, 0)))
		for _, record := range records {
			must.Succeed(t, r.State(summaryAt, record))
		}
		for id, q := range r.backlogs {
			var got []uint64
			for entry := range q.all() {
				got = append(got, entry.Seq)
			}
			if !slices.Equal(got, want[id]) {
				t.Fatalf("queue %d has %d messages, want %d", id, len(got), len(want[id]))
			}
		}
	})
}
