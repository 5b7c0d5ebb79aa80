package findings

import (
	"fmt"
	"strings"
	"testing"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/mgmt/internal/stats"
)

// A warning appears only in a narrow range near a limit, which real readings leave at any time.
func TestFindingsNearTheLimits(t *testing.T) {
	const mib, limit = 1 << 20, 100 << 20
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

func TestDiskUsageNamesTheLargestVisibleQueues(t *testing.T) {
	s, b := watchedBroker(t, broker.Options{FS: vfs.NewMem(), JournalDir: "journal"})
	p := newClient(t, b)
	for name, size := range map[string]int{"small": 2000, "large": 50_000} {
		p.declare(name)
		p.publish(name, size)
	}
	p.declare("empty")
	report := func(reading stats.Machine, vhosts ...string) ops.Report {
		d := &doctor{Source: s}
		d.resources(reading)
		d.diskUsage(vhosts)
		return d.result()
	}
	low := stats.Machine{DiskLimit: 1000, DiskFree: 1100}
	CheckFinding(t, report(low, "/"), "disk-usage", s.Node)
	if text := fmt.Sprint(report(low)); strings.Contains(text, "'large'") {
		t.Errorf("a reader without the vhost sees its queue: %s", text)
	}
	if r := report(stats.Machine{}, "/"); len(r.Findings) > 0 {
		t.Errorf("findings with enough space: %+v", r)
	}
}
