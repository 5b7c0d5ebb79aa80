package cluster

import (
	"maps"
	"testing"
	"time"

	"go.etcd.io/raft/v3/tracker"

	"github.com/firemq/firemq/internal/cluster/status"
)

func TestCommitProbeNamesTheFollowersThatCommitsWaitFor(t *testing.T) {
	type delays = map[uint64]time.Duration
	var p commitProbe
	start := time.Unix(1000, 0)
	for _, step := range []struct {
		name                   string
		second                 int
		last, commit, of2, of3 uint64
		want                   delays
	}{
		{"idle", 0, 5, 5, 5, 5, nil},
		{"an entry is on its way", 1, 10, 5, 5, 5, nil},
		{"the majority commits without a lagging follower", 2, 20, 15, 15, 5, nil},
		{"both followers are slow", 4, 30, 15, 15, 5, delays{2: 2 * time.Second, 3: 2 * time.Second}},
		{"the delay outlasts the commit", 5, 30, 20, 20, 5, delays{2: 2 * time.Second, 3: 2 * time.Second}},
		{"and the start of the next one", 6, 30, 20, 20, 5, delays{2: 2 * time.Second, 3: 2 * time.Second}},
		{"idle after a slow commit", 7, 30, 30, 30, 30, delays{2: time.Second, 3: time.Second}},
		{"idle for long", 60, 30, 30, 30, 30, nil},
	} {
		progress := map[uint64]tracker.Progress{1: {Match: step.last}, 2: {Match: step.of2}, 3: {Match: step.of3}, 4: {IsLearner: true}}
		got := p.observe(start.Add(time.Duration(step.second)*time.Second), step.last, step.commit, progress)
		if !maps.Equal(got, step.want) {
			t.Errorf("%s: delays %v, want %v", step.name, got, step.want)
		}
	}
	p.observe(start, 40, 30, map[uint64]tracker.Progress{2: {}})
	if got := p.observe(start.Add(time.Minute), 40, 30, nil); got != nil {
		t.Errorf("a demoted leader reports %v", got)
	}
}

func TestBlocksPublishers(t *testing.T) {
	leader := report{Space: &space{usage: usage{Used: 1 << 30}}}
	for name, c := range map[string]struct {
		node report
		want bool
	}{
		"has space":           {report{Space: &space{usage: usage{Free: DiskHeadroom + 1<<20, Used: 1 << 30}}}, false},
		"has a disk alarm":    {report{Space: &space{usage: usage{Free: 1 << 40}}, Resources: status.Resources{DiskAlarm: true}}, true},
		"cannot catch up":     {report{Space: &space{usage: usage{Free: DiskHeadroom + 1<<20, Used: 1 << 20}}}, true},
		"of an older release": {report{Resources: status.Resources{DiskFree: 1 << 20}}, false},
	} {
		if got := c.node.blocksPublishers(leader); got != c.want {
			t.Errorf("a node that %s blocks publishers: %t, want %t", name, got, c.want)
		}
	}
}
