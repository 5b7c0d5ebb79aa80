package queuestate

import "testing"

func TestMostRequeued(t *testing.T) {
	var tracker FaultTracker
	expect := func(what string, mono int64, want Requeued) {
		t.Helper()
		if got := tracker.MostRequeued(mono); got != want {
			t.Errorf("%s: got %+v, want %+v", what, got, want)
		}
	}
	for _, seq := range []uint64{8, 7, 9} {
		tracker.CountRequeue(seq, 1, 100)
	}
	expect("a tie", 100, Requeued{Seq: 7, Count: 1, First: 100, Last: 100})
	tracker.CountRequeue(9, 2, 200)
	tracker.Removed(7)
	expect("a higher count", 200, Requeued{Seq: 9, Count: 2, First: 100, Last: 200})

	const late = 201 + requeueGapMillis
	expect("after a pause", late, Requeued{})
	tracker.CountRequeue(10, 1, late)
	expect("a new series", late, Requeued{Seq: 10, Count: 1, First: late, Last: late})
	tracker.Removed(10)
	expect("after the removal", late, Requeued{})
}
