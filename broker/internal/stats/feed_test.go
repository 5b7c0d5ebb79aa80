package stats

import (
	"maps"
	"sync/atomic"
	"testing"

	"pgregory.net/rapid"

	"github.com/firemq/firemq/internal/seeded"
)

type object struct {
	value atomic.Int64
	mark  Mark
}

// mirror is a copy of all values that reads only the objects that its Reader lists.
type mirror struct {
	*Reader[*object]
	values map[*object]int64
}

func (m *mirror) update() {
	changed := m.Take()
	for _, o := range changed.Removed {
		delete(m.values, o)
	}
	for _, o := range changed.Updated {
		m.values[o] = o.value.Load()
	}
}

func TestReadersMissNoChange(t *testing.T) {
	seeded.Check(t, func(t *rapid.T) {
		var feed Feed[*object]
		var mirrors []*mirror
		objects := []*object{{}} // includes untracked and removed objects
		want := map[*object]int64{}
		t.Repeat(map[string]func(*rapid.T){
			"add": func(*rapid.T) {
				o := new(object)
				objects = append(objects, o)
				want[o] = 0
				feed.Add(o, &o.mark)
			},
			"change": func(t *rapid.T) {
				o := rapid.SampledFrom(objects).Draw(t, "object")
				o.value.Add(1)
				feed.Note(o, &o.mark)
				if _, tracked := want[o]; tracked {
					want[o]++
				}
			},
			"remove": func(t *rapid.T) {
				o := rapid.SampledFrom(objects).Draw(t, "object")
				delete(want, o)
				feed.Remove(o, &o.mark)
			},
			"subscribe": func(*rapid.T) {
				mirrors = append(mirrors, &mirror{feed.Subscribe(), map[*object]int64{}})
				for _, o := range objects {
					feed.List(o, &o.mark)
				}
			},
			"read": func(t *rapid.T) {
				if len(mirrors) == 0 {
					t.Skip()
				}
				m := rapid.SampledFrom(mirrors).Draw(t, "reader")
				m.update()
				idle := m.Take()
				if !maps.Equal(m.values, want) || len(idle.Updated)+len(idle.Removed) > 0 {
					t.Fatalf("the reader has %v, want %v; it lists %v without a change", m.values, want, idle)
				}
			},
		})
	})
}

func TestChangesDoNotAccumulate(t *testing.T) {
	var feed Feed[int]
	open, closed := feed.Subscribe(), feed.Subscribe()
	closed.Close()
	feed.Add(-1, new(Mark))
	for i := range 100 {
		var mark Mark
		feed.Add(i, &mark)
		feed.List(i, &mark)
		feed.Remove(i, &mark)
	}
	if len(open.pending) != 1 || len(closed.pending) != 0 {
		t.Errorf("the open reader keeps %d objects, and the closed reader %d", len(open.pending), len(closed.pending))
	}
}
