package stream

import (
	"testing"

	"github.com/firemq/firemq/internal/vfs"
)

func TestIdleStreamIsInNoWorklist(t *testing.T) {
	l := open(t, vfs.NewMem(), Config{SegmentBytes: 1, MaxBytes: -1, MaxAge: hour})
	l.setClock(today)
	l.publishAt(t, today, today+1)
	r := l.NewReader(Start{FromExact, 2}, func() {})
	defer r.Close()
	_, err := r.Next()
	must(t, err)
	s := l.set
	expect := func(when string, first uint64, deadlines int) {
		t.Helper()
		s.flushSome()
		s.flushDue()
		must(t, l.Commit())
		l.sweep(2)
		listed := len(s.unswept.all()) + len(s.backlogged.all()) + len(s.completed.all())
		if listed != 0 || len(s.deadlines) != deadlines || l.Stats().First != first {
			t.Errorf("%s: %d lists, %d deadlines and first offset %d", when, listed, len(s.deadlines), l.Stats().First)
		}
		if cost := s.DescriptionCost(); cost != s.DescriptionSize() {
			t.Errorf("%s: the description costs %d, but has %d bytes", when, cost, s.DescriptionSize())
		}
	}
	expect("before the age limit", 0, 1)
	l.setClock(today + hour + 1)
	expect("after the age limit", 1, 0)
}
