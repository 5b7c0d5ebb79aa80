package cluster

import "testing"

func TestSpareProcsAreOnlyForFrequentSmallCommits(t *testing.T) {
	small := workload{logWrites: 200, tunnelWrites: 1, appliedBytes: 200 * 600}
	medium := workload{logWrites: 200, appliedBytes: 200 * (smallWrite + largeWrite) / 2}
	besideClients := small
	besideClients.clientTime = reportInterval
	var p sparePolicy
	var total workload
	for _, step := range []struct {
		name     string
		each     workload
		readings int
		want     bool
	}{
		{"small commits", small, 1, true},
		{"medium commits after small ones", medium, 1, true},
		{"large commits", workload{logWrites: 5, appliedBytes: 1 << 20}, 1, false},
		{"a pause after large commits", workload{}, 1, false},
		{"medium commits after large ones", medium, calmReadings, false},
		{"small commits again", small, 1, true},
		{"one busy reading", besideClients, 1, true},
		{"a busy event loop", besideClients, 3, false},
		{"small commits right after it", small, calmReadings - 1, false},
		{"further small commits", small, 1, true},
		{"forwarded commits", workload{logWrites: 200, tunnelWrites: 200, appliedBytes: 200 * 600}, 1, false},
		{"a pause after forwarded commits", workload{}, calmReadings, false},
		{"small commits after forwarded ones", small, 1, true},
		{"forwarded transient messages", workload{tunnelWrites: 200}, 1, false},
		{"a pause after transient messages", workload{}, calmReadings, false},
		{"small commits after transient messages", small, 1, true},
		{"rare commits", workload{logWrites: 5, tunnelWrites: 1, appliedBytes: 5 * largeWrite}, quietReadings - 1, true},
		{"a long pause", workload{}, 1, false},
		{"small commits after a pause", small, 1, true},
	} {
		for range step.readings {
			total.logWrites += step.each.logWrites
			total.tunnelWrites += step.each.tunnelWrites
			total.appliedBytes += step.each.appliedBytes
			total.clientTime += step.each.clientTime
			if got := p.observe(total); got != step.want {
				t.Fatalf("%s: spare Ps are %t, want %t", step.name, got, step.want)
			}
		}
	}
}
