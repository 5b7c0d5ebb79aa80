package findings

import (
	"testing"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/mgmt/internal/stats"
)

// A warning appears only in a narrow range near a limit, which real readings leave at any time.
func TestFindingsNearTheLimits(t *testing.T) {
	const limit = 100 * mib
	s, _ := watchedBroker(t, broker.Options{})
	for _, c := range []struct {
		reading stats.Machine
		want    string
	}{
		{stats.Machine{MemoryLimit: limit, AlarmMemory: 90 * mib}, ""},
		{stats.Machine{MemoryLimit: limit, AlarmMemory: 91 * mib}, "memory-low"},
		{stats.Machine{AlarmMemory: 91 * mib}, ""},
		{stats.Machine{DiskLimit: limit, DiskFree: 125 * mib}, ""},
		{stats.Machine{DiskLimit: limit, DiskFree: 124 * mib}, "disk-low"},
		{stats.Machine{DiskLimit: limit, DiskFree: 125 * mib, DiskReserved: mib}, "disk-low"},
		{stats.Machine{DiskFree: mib}, ""},
	} {
		d := &doctor{Source: s}
		d.resources(c.reading)
		if c.want != "" {
			CheckFinding(t, d.result(), c.want, s.Node)
		} else if len(d.list) > 0 {
			t.Errorf("the reading %+v has the findings %+v", c.reading, d.list)
		}
	}
}
