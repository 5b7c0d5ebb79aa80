package offsetlog

import (
	"bytes"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
)

// monitor has the committed offset of each partition, as a client decodes them.
type monitor struct {
	next    int64
	offsets map[int32]int64
}

func (m *monitor) catchUp(t *testing.T, l *Log, room int, hidden func(*Record) bool) {
	for m.next < l.end {
		page := l.Read(m.next)
		page.Records = slices.DeleteFunc(page.Records, hidden)
		batches, next := page.Encode(room, true)
		if len(batches) == 0 || len(batches) > room {
			t.Fatalf("%d bytes with room for %d", len(batches), room)
		}
		for batch, rest := kafka.CutBatch(batches); batch != nil; batch, rest = kafka.CutBatch(rest) {
			if int64(batch.Offset()) < m.next {
				t.Fatalf("batch %d at position %d", batch.Offset(), m.next)
			}
			m.next = int64(batch.End())
			if !batch.Control() {
				m.apply(t, batch)
			}
		}
		if m.next != next {
			t.Fatalf("the client continues at %d, and the broker at %d", m.next, next)
		}
	}
}

func (m *monitor) apply(t *testing.T, batch kafka.Batch) {
	records, _ := batch.Records()
	defer records.Close()
	for r := new(kafka.Record); records.Next(r); {
		var key kmsg.OffsetCommitKey
		var value kmsg.OffsetCommitValue
		must.Succeed(t, key.ReadFrom(r.Key))
		delete(m.offsets, key.Partition)
		if r.Value != nil {
			must.Succeed(t, value.ReadFrom(r.Value))
			m.offsets[key.Partition] = value.Offset
		}
	}
}

func TestReadersReachTheStateOfABoundedLog(t *testing.T) {
	const keys, recent, tombstones = 2000, 20, 300
	rng := seeded.Rand(t)
	l := New(1000)
	size := (&Record{Key: Key{"g", "t", 0}}).memory()
	l.recent.room = recent * size
	l.tombstones.room = tombstones * size
	hidden := func(r *Record) bool { return r.Partition%3 == 0 }
	want := map[int32]int64{}
	running := &monitor{offsets: map[int32]int64{}}
	for i := range int64(30_000) {
		r := Commit(Key{"g", "t", rng.Int32N(1 + rng.Int32N(keys))}, 1, i, "", i)
		if rng.IntN(4) == 0 {
			r.Value = nil
			delete(want, r.Partition)
		} else if !hidden(r) {
			want[r.Partition] = i
		}
		l.Append(r, i/10)
		if i%tombstones != 0 {
			continue
		}
		for _, m := range []*monitor{running, {offsets: map[int32]int64{}}} {
			m.catchUp(t, l, 200+rng.IntN(20_000), hidden)
			if !maps.Equal(m.offsets, want) {
				t.Fatalf("after %d records, a reader has %v, want %v", i, m.offsets, want)
			}
		}
		kept := len(slices.Concat(l.segments...))
		if kept > keys+recent+tombstones || len(l.segments) > 1+2*kept/segmentRecords {
			t.Fatalf("%d records in %d segments", kept, len(l.segments))
		}
	}
}

func TestSearchAfterAStepOfTheClock(t *testing.T) {
	l := New(5)
	for _, now := range []int64{10, 30, 20, 40} {
		l.Append(&Record{}, now)
	}
	for time, want := range map[int64][2]int64{0: {5, 10}, 25: {6, 30}, 40: {8, 40}, 41: {-1, -1}} {
		if offset, found := l.Search(time); [2]int64{offset, found} != want {
			t.Errorf("time %d: got offset %d at %d, want %v", time, offset, found, want)
		}
	}
}

func TestLargeGroupRecord(t *testing.T) {
	long := strings.Repeat("x", 40_000)
	r := Members("g", &kmsg.GroupMetadataValue{Leader: &long, Members: []kmsg.GroupMetadataValueMember{{MemberID: long}}})
	var decoded kmsg.GroupMetadataValue
	must.Succeed(t, decoded.ReadFrom(r.Value))
	if n := len(decoded.Members[0].MemberID); n != math.MaxInt16 {
		t.Errorf("member ID of %d bytes", n)
	}
	l := New(0)
	l.Append(r, 0)
	for _, first := range []bool{false, true} {
		if batches, next := l.Read(0).Encode(100, first); bytes.Contains(batches, r.Value) != first || (next == 1) != first {
			t.Errorf("first batch of a response: %v; got %d bytes up to offset %d", first, len(batches), next)
		}
	}
}
