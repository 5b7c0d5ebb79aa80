package server

import (
	"testing"
	"time"
)

func init() {
	samples["read-coalescing"] = sampleSet{
		good: []sample{{"0", ""}, {"1ms", ""}},
		bad:  []sample{{"1s", "between 100us and 10ms"}, {"50us", "between 100us and 10ms"}},
	}
}

func TestReadCoalescingSetting(t *testing.T) {
	for value, want := range map[string]time.Duration{"0": -1, "500us": defaultCoalescing, "2ms": 2 * time.Millisecond} {
		c := mustResolve(t, Sources{Flags: map[string]string{"read-coalescing": value}})
		if got := c.Options.Network.ReadCoalescing; got != want {
			t.Errorf("%s: got %v, want %v", value, got, want)
		}
	}
}
