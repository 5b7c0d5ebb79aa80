package unacked

import (
	"slices"
	"testing"

	"github.com/firemq/firemq/internal/seeded"
)

func TestWaitersAreAFIFOWithoutDuplicates(t *testing.T) {
	random := seeded.Rand(t)
	var waiters Waiters[int]
	var consumers [6]int
	var nodes [len(consumers)]Waiter[int]
	var model []*int
	for step := range 5000 {
		i := random.IntN(len(consumers))
		c := &consumers[i]
		switch random.IntN(4) {
		case 0:
			waiters.Remove(&nodes[i])
			model = slices.DeleteFunc(model, func(other *int) bool { return other == c })
		case 1:
			var want *int
			if len(model) > 0 {
				want, model = model[0], model[1:]
			}
			got := waiters.Pop()
			if got != want {
				t.Fatalf("step %d: Pop = %p, want %p", step, got, want)
			}
		default:
			waiters.Push(c, &nodes[i])
			if !slices.Contains(model, c) {
				model = append(model, c)
			}
		}
		if waiters.Len() != len(model) {
			t.Fatalf("step %d: Len = %d, want %d", step, waiters.Len(), len(model))
		}
	}
}

func TestConsumerResumesAfterItsLastTag(t *testing.T) {
	a, b, closed := new("a"), new("b"), new("closed")
	tags := NewTimedOut[string]()
	for tag, c := range map[uint64]*string{1: a, 2: b, 3: a, 5: b, 6: closed} {
		tags.Add(tag, c)
	}
	tags.Drop(closed)
	for _, step := range []struct {
		tag             uint64
		multiple, found bool
		resumed         []*string
	}{
		{tag: 3, found: true},
		{tag: 3},
		{tag: 4, multiple: true, resumed: []*string{a}},
		{tag: 0, multiple: true, resumed: []*string{b}},
	} {
		found := tags.Settle(step.tag, step.multiple)
		resumed := tags.TakeResumed()
		if found != step.found || !slices.Equal(resumed, step.resumed) {
			t.Errorf("%+v: found %t, resumed %v", step, found, resumed)
		}
	}
	if !tags.Empty() {
		t.Error("tags remain")
	}
}
