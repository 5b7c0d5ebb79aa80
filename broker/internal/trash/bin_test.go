package trash

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/firemq/firemq/broker/internal/uvarint"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/internal/seeded"
)

func contents(b *Bin, f Filter) (all []Found) {
	var found []Found
	for after, more := uint64(0), true; more; all = append(all, found...) {
		found, after, more = b.Next(&f, after)
	}
	return all
}

func readMarks(items []byte) (ms Marks, ok bool) {
	in := uvarint.Reader{Rest: items}
	for len(in.Rest) > 0 && !in.Malformed {
		in.Next() // the item's type
		in.Next() // the queue
		ms.Read(&in, func(Mark) {})
	}
	return ms, !in.Malformed
}

// binModel compares a Bin with a map.
type binModel struct {
	t       *testing.T
	rand    *rand.Rand
	account Account
	bin     *Bin
	want    map[uint64]Found
	next    uint64
	now     uint32
}

func TestBinMatchesAModel(t *testing.T) {
	seeded.Each(t, 10, 200, func(t *testing.T, seed uint64) {
		m := &binModel{t: t, rand: rand.New(rand.NewPCG(seed, 0)), want: map[uint64]Found{}, next: 1, now: 1000}
		m.bin = NewBin(&m.account, func(*Label, int64, Loss) {})
		steps := []func(){m.add, m.add, m.remove, m.relocate, m.trim}
		for range 25 {
			steps[m.rand.IntN(len(steps))]()
			m.check()
		}
		m.bin.Remove(slices.Sorted(maps.Keys(m.want)), Emptied, func(Item) bool { return true })
		if used := m.account.Usage(); !m.bin.Empty() || used != (Usage{}) {
			t.Fatalf("an empty bin uses %+v", used)
		}
	})
}

func (m *binModel) add() {
	order := m.rand.Perm([]int{3, 200, 3000}[m.rand.IntN(3)])
	if m.rand.IntN(2) == 0 {
		slices.Sort(order)
	}
	labels := []Label{{Reason: Expired, Rank: Routine}, {ID: m.account.NewID(), Reason: Purged, Rank: Requested, By: "ops"}}
	labels = labels[m.rand.IntN(2):]
	for _, i := range order {
		if m.rand.IntN(500) == 0 {
			m.now += 7
		}
		it := Item{Seq: m.next + uint64(i), Pos: 1 + m.rand.Uint64N(1<<40), Size: m.rand.Uint32N(100), At: m.now}
		l := &labels[m.rand.IntN(len(labels))]
		label := m.bin.Continue(l, it, Overhead{Bytes: 128})
		if label == nil {
			label, _ = m.bin.Add(l, it, Overhead{Bytes: 128}, 60)
		}
		m.want[it.Seq] = Found{it, label}
	}
	m.next += uint64(len(order))
}

// someSeqs includes numbers that the bin does not have.
func (m *binModel) someSeqs() (seqs []uint64) {
	gap := uint64(1) << m.rand.IntN(10)
	for seq := m.rand.Uint64N(m.next); len(seqs) < 400; seq += 1 + m.rand.Uint64N(gap) {
		seqs = append(seqs, seq)
	}
	return seqs
}

func (m *binModel) remove() {
	seqs := m.someSeqs()
	m.bin.Remove(seqs, Restored, func(Item) bool { return true })
	for _, seq := range seqs {
		delete(m.want, seq)
	}
}

func (m *binModel) relocate() {
	var moves []queue.Move
	for _, seq := range m.someSeqs() {
		moves = append(moves, queue.Move{Seq: seq, From: m.want[seq].Pos + m.rand.Uint64N(2), To: 1<<41 + seq})
	}
	marks, _ := readMarks(m.bin.Find(1, moves, true))
	cursor := marks.Cursor()
	for _, move := range moves {
		want, has := m.want[move.Seq]
		has = has && want.Pos == move.From
		marked := cursor.Within(move.Seq, move.Seq) != nil
		if move.Found != has || marked != has {
			m.t.Fatalf("%+v, marked %t; the bin has %+v", move, marked, want)
		}
		if has {
			want.Pos = move.To
			m.want[move.Seq] = want
		}
	}
}

func (m *binModel) trim() {
	limit := m.rand.Int64N(100_000)
	m.bin.Trim(Expired, limit, func(it Item) {
		if m.want[it.Seq].Reason != Expired {
			m.t.Fatalf("the bound of a queue has evicted %+v", m.want[it.Seq])
		}
		delete(m.want, it.Seq)
	})
	for _, f := range contents(m.bin, Filter{Reason: Expired}) {
		limit -= int64(f.Size) + 128
	}
	if limit < 0 {
		m.t.Fatalf("the bin exceeds its bound by %d bytes", -limit)
	}
}

func (m *binModel) check() {
	want := slices.SortedFunc(maps.Values(m.want), func(a, b Found) int { return bySeq(a.Item, b.Item) })
	if got := contents(m.bin, Filter{}); !slices.Equal(got, want) || m.account.Usage().Messages != int64(len(want)) {
		m.t.Fatalf("the bin's %d messages differ from the model's %d", len(got), len(want))
	}
	var w MarkWriter
	m.bin.Snapshot().Marks(func(mark Mark) { w.Add(1, mark) })
	marks, _ := readMarks(w.Flush())
	cursor := marks.Cursor()
	for seq := range m.next {
		f, has := m.want[seq]
		mark := cursor.Within(seq, seq)
		if has != (mark != nil) || has && (*mark.Label != *f.Label || mark.At != f.At) {
			m.t.Fatalf("message %d has the mark %+v, want %+v", seq, mark, f)
		}
	}
	at := m.now - 7
	want = slices.DeleteFunc(want, func(f Found) bool { return f.At != at })
	if got := contents(m.bin, Filter{Since: int64(at)*1000 + 500, Until: int64(at)*1000 + 600}); !slices.Equal(got, want) {
		m.t.Fatalf("one second has %d messages, want %d", len(got), len(want))
	}
}

func FuzzMarks(f *testing.F) {
	var w MarkWriter
	label := &Label{ID: 3, Reason: Purged, Rank: Requested, By: "ops"}
	w.Add(1, Mark{label, 50, 60, 1000})
	w.Add(1, Mark{label, 7, 7, 999})
	f.Add(w.Flush())
	f.Fuzz(func(t *testing.T, items []byte) {
		marks, _ := readMarks(items)
		for _, m := range marks.list {
			if m.ID == 0 || m.Reason.String() == "" || m.Last < m.First {
				t.Fatalf("accepted %+v", m)
			}
		}
	})
}
