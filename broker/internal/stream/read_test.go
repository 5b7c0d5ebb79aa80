package stream

import (
	"slices"
	"testing"

	"github.com/firemq/firemq/internal/vfs"
)

// burst opens a stream with the message 0, calls start, and commits five more messages. Each has a
// segment of its own, and only the last is within the size limit.
func burst(t *testing.T, start func(*rig) *Reader) (*rig, *Reader) {
	l := open(t, vfs.NewMem(), Config{SegmentBytes: 1, MaxBytes: 1})
	publish(l, 0, 1, 50_000)
	must(t, l.Commit())
	r := start(l)
	publish(l, 1, 6, 50_000)
	must(t, l.Commit())
	return l, r
}

func at(origin Origin, offset uint64) func(*rig) *Reader {
	return func(l *rig) *Reader { return l.NewReader(Start{origin, offset}, func() {}) }
}

func (r *rig) sweep(times int) {
	for range times {
		r.set.Sweep()
	}
}

func TestReaderAtTheEndGetsABurst(t *testing.T) {
	for _, origin := range []Origin{FromExact, FromNext} {
		l, r := burst(t, at(origin, 1))
		l.sweep(holdSweeps)
		if ids, _ := readAll(t, r); !slices.Equal(ids, []uint64{1, 2, 3, 4, 5}) || r.Missed > 0 {
			t.Errorf("origin %d: read %v and missed %d", origin, ids, r.Missed)
		}
		l.sweep(1)
		if len(l.segments) != 1 {
			t.Errorf("origin %d: %d segments are left after the reader has closed", origin, len(l.segments))
		}
	}
}

func TestReaderBehindRetention(t *testing.T) {
	l, r := burst(t, at(FromNext, 0))
	l.sweep(holdSweeps + 1)
	if ids, _ := readAll(t, r); !slices.Equal(ids, []uint64{5}) || r.Missed != 4 {
		t.Errorf("read %v and missed %d", ids, r.Missed)
	}
	for name, start := range map[string]func(*rig) *Reader{
		"at the end":       at(FromExact, 1),
		"before its start": at(FromExact, 0),
		"within a segment": func(l *rig) *Reader {
			r := at(FromExact, 0)(l)
			_, err := r.Next()
			must(t, err)
			r.Unread()
			r.Idle()
			return r
		},
	} {
		l, r := burst(t, start)
		l.sweep(holdSweeps + 1)
		for range 2 {
			if c, err := r.Next(); c != nil || err != ErrExpired {
				t.Errorf("an exact reader %s got a chunk: %t, and the error %v", name, c != nil, err)
			}
		}
		r.Close()
	}
}
