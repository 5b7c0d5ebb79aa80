package usage

import (
	"math/rand/v2"
	"testing"

	"github.com/firemq/firemq/internal/seeded"
)

// overheadModel knows the overhead of each stored message.
type overheadModel struct {
	Overhead
	stored map[uint64]int64
	next   uint64
}

func (m *overheadModel) add(count int, each int64) (first uint64) {
	first = m.next + 1
	for range count {
		m.next++
		m.stored[m.next] = each
		m.Add(m.next, each)
	}
	return first
}

func (m *overheadModel) remove(seq uint64, read bool) {
	bytes, exists := m.stored[seq]
	if !exists {
		return
	}
	if !read {
		bytes, _ = m.Estimate(seq)
	}
	m.Remove(seq, bytes)
	delete(m.stored, seq)
}

func (m *overheadModel) totals() (counted, exact int64) {
	for _, bytes := range m.stored {
		exact += bytes
	}
	return m.Mean(len(m.stored)).Of(len(m.stored)), exact
}

func TestMessagesThatLeaveFromMemorySubtractWhatTheyAdded(t *testing.T) {
	seeded.Each(t, 10, 200, func(t *testing.T, seed uint64) {
		random := rand.New(rand.NewPCG(seed, 0))
		m := overheadModel{stored: map[uint64]int64{}}
		for range 1000 {
			m.add(random.IntN(3), MinOverhead+random.Int64N(1<<random.IntN(16)))
			m.remove(random.Uint64N(m.next+1), true)
			if counted, exact := m.totals(); counted != exact {
				t.Fatalf("%d bytes count as %d", exact, counted)
			}
		}
	})
}

func TestUnreadMessagesLeaveTheSizeOfWaitingOnes(t *testing.T) {
	for _, c := range []struct{ waiting, passing int64 }{{100, 2000}, {10_000, 100}} {
		m := overheadModel{stored: map[uint64]int64{}}
		m.add(2000, c.waiting)
		for range 100 {
			first := m.add(50, c.passing)
			for i := range uint64(50) {
				m.remove(first+i, false)
			}
		}
		if counted, exact := m.totals(); counted != exact {
			t.Errorf("%+v: %d bytes count as %d", c, exact, counted)
		}
	}
}

func TestEarlierMessagesKeepTheAssumedValue(t *testing.T) {
	var o Overhead
	o.Assume(10_000)
	for seq := range uint64(5) {
		o.Add(11+seq, 100)
	}
	o.Remove(3, 50) // it has counted with the assumed value
	o.Remove(11, 100)
	if got := o.Mean(13).Of(13); got != 9*10_000+400 {
		t.Errorf("the messages have %d bytes", got)
	}
}
