package stream

import (
	"fmt"
	"slices"
	"testing"

	"github.com/firemq/firemq/broker/internal/uvarint"
	"github.com/firemq/firemq/internal/vfs"
)

func TestNewestGenerationSupersedes(t *testing.T) {
	file := func(oldest, number, generation uint64) segment {
		return segment{number: number, compacted: compacted{oldest: oldest, generation: generation}}
	}
	l := newRig(t, vfs.NewMem(), unlimited).Log
	l.segments = []segment{
		file(0, 1, 0), file(2, 3, 1), file(0, 3, 0), file(2, 5, 2), file(0, 4, 0), file(5, 5, 1), file(0, 6, 0), file(0, 2, 0),
	}
	l.dropSuperseded()
	kept := l.segments
	l.segments = nil
	if want := []segment{file(0, 1, 0), file(2, 5, 2), file(0, 6, 0)}; !slices.Equal(kept, want) || len(l.expired) != 5 {
		t.Fatalf("kept %+v and gave up %v", kept, l.expired)
	}
}

func FuzzSegmentName(f *testing.F) {
	f.Add("2-0000000007-100-1700000000000-0000beef.seg")
	f.Add("2-0000000007-100-1700000000000-0000beef-3-1-40-1700000000001.seg")
	f.Add("2-0000beef" + temporarySuffix)
	f.Fuzz(func(t *testing.T, name string) {
		id, s, ok := parseName(name)
		if ok && (s.name(id) != name || s.firstNumber() > s.number || s.generation == 0 && s.compacted != compacted{}) {
			t.Fatalf("%q gives %+v", name, s)
		}
	})
}

func FuzzMarks(f *testing.F) {
	f.Add(appendField(appendField(nil, filterValue, "f", 0), mark, uvarint.Append(nil, 5, 9), 1000))
	f.Fuzz(func(t *testing.T, trailer []byte) {
		marks := (&Chunk{trailer: trailer}).Marks(nil)
		var again Chunk
		for _, m := range marks {
			again.trailer = appendField(again.trailer, mark, uvarint.Append(nil, m.First, m.End), uint64(m.Since))
		}
		if got := again.Marks(nil); fmt.Sprint(got) != fmt.Sprint(marks) {
			t.Fatalf("%v has become %v", marks, got)
		}
	})
}

func TestIdleCompactedStreamIsInNoList(t *testing.T) {
	r := open(t, vfs.NewMem(), Config{MaxBytes: -1, SegmentBytes: 1, Compaction: &Compaction{MaxLag: 1000}})
	for id := range uint64(3) {
		publish(r, id, id+1, 0)
		must(t, r.Commit())
	}
	passes := 0
	for range 10 {
		r.set.FlushAll()
		must(t, r.Commit())
		r.set.Sweep()
		if p := r.set.NextCompaction(); p != nil {
			p.Finish(Outcome{Reached: p.Segments[len(p.Segments)-1].End})
			passes++
		}
	}
	if listed := r.listed & (r.set.unswept.bit | r.set.compactable.bit); passes == 0 || listed != 0 || r.sweepAt != never {
		t.Fatalf("after %d passes, the stream is in the lists %b and has the deadline %d", passes, listed, r.sweepAt)
	}
}
