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
	"github.com/firemq/firemq/internal/leak"
)

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }

func TestEntrySetMatchesAMap(t *testing.T) {
	for seed := range uint64(3) {
		rng := rand.New(rand.NewPCG(seed, 0))
		var set entrySet
		var cache blockCache
		model := make(map[uint64]bool)
		for range 2000 {
			first := 1 + rng.Uint64N(30_000)
			last := first + rng.Uint64N(1<<rng.IntN(10))
			set.removeIf(first, last, &cache, func(*queue.Entry) bool { return true })
			deleteRange(model, first, last)
			if rng.IntN(2) == 0 {
				for seq := first; seq <= last; seq++ {
					set.runFor(seq).push(queue.Entry{Seq: seq, Pos: 8 * seq, Journaled: true})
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
	f.Add(appendMessageState([]byte{stateStarted}, 1, 7, queue.State{Deliveries: 3, Priority: 2, Death: 1}))
	f.Add(uvarint.Append(nil, stateDelivered, 1, 5, 6))
	f.Fuzz(func(t *testing.T, body []byte) {
		q := new(Backlog)
		r := &Replay{backlogs: map[uint64]*Backlog{1: q}}
		if r.State(1, body) != nil {
			return
		}
		for seq, s := range q.states {
			if seq > q.maxSeq || int(s.Death) > queue.Reasons {
				t.Fatalf("accepted the state %+v for message %d of %d", s, seq, q.maxSeq)
			}
		}
	})
}
