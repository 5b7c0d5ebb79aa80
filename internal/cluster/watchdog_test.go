package cluster

import (
	"testing"
	"time"
)

func TestRepeatedStallsMakeADiskUnstable(t *testing.T) {
	var h stallHistory
	start := time.Now()
	for _, reading := range []struct {
		second            int
		stalled, unstable bool
	}{
		{0, true, false}, {1, true, false}, {2, false, false},
		{70, true, false}, {71, false, false}, // the first stall is too old
		{80, true, true}, {81, false, true}, {139, false, true}, {140, false, false},
		{141, true, false},
	} {
		got := h.observe(start.Add(time.Duration(reading.second)*time.Second), reading.stalled)
		if got != reading.unstable {
			t.Fatalf("unstable is %v after %d s", got, reading.second)
		}
	}
}
