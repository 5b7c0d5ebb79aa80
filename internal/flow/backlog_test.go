package flow

import (
	"testing"
	"time"

	"github.com/firemq/firemq/internal/seeded"
)

type modelDisk struct {
	latency time.Duration
	mib     int64 // per second
}

func (d modelDisk) write(bytes int64) time.Duration {
	return d.latency + time.Duration(bytes)*time.Second/time.Duration(d.mib<<20)
}

// saturate runs only large commits, and returns their rate.
func (d modelDisk) saturate(b *Backlog, commits int) float64 {
	var total time.Duration
	var written int64
	for range commits {
		took := d.write(b.Step())
		if b.NeedsProbe() {
			b.Synced(ProbeBytes, d.write(ProbeBytes))
			took += d.latency
		}
		total += took
		written += b.Step()
		b.Synced(b.Step(), took)
		b.Committed(b.Step(), took)
	}
	return float64(written) / total.Seconds()
}

// The disk changes without a pause in the load, as when a cluster loses its near follower.
func TestBacklogFollowsTheDisk(t *testing.T) {
	const ms = time.Millisecond
	cases := []struct {
		disk    modelDisk
		maxWait time.Duration
		minRate float64 // relative to the fixed target
	}{
		{modelDisk{ms / 10, 2000}, 5 * ms, 0.99},
		{modelDisk{ms / 5, 400}, 11 * ms, 0.95},
		{modelDisk{ms, 125}, 11 * ms, 0.8},
		{modelDisk{ms, 30}, 20 * ms, 0.85},
		{modelDisk{30 * ms, 125}, 125 * ms, 0.99},
		{modelDisk{30 * ms, 40}, 270 * ms, 0.99},
	}
	rng := seeded.Rand(t)
	b := NewBacklog(10 * ms)
	for range 200 {
		c := cases[rng.IntN(len(cases))]
		c.disk.saturate(b, 400)
		rate := c.disk.saturate(b, 400) / c.disk.saturate(nil, 1)
		if wait := 2 * c.disk.write(b.Step()); wait > c.maxWait || rate < c.minRate {
			t.Fatalf("%+v: a target of %d bytes gives a wait of %v and %.2f of the rate", c, b.Target(), wait, rate)
		}
	}
}

func TestOneStallHardlyChangesTheBacklog(t *testing.T) {
	b := NewBacklog(10 * time.Millisecond)
	modelDisk{time.Millisecond, 500}.saturate(b, 200)
	before := b.Target()
	b.Synced(ProbeBytes, time.Minute)
	b.Committed(b.Step(), time.Minute)
	if after := b.Target(); after > before || after < before*3/4 {
		t.Errorf("the target went from %d to %d", before, after)
	}
}

func TestBulkPublishersResumeInTurn(t *testing.T) {
	b, clients := open(10)
	resumed := 0
	for i, c := range clients {
		c.resumed = func() {
			if i != resumed {
				t.Errorf("client %d resumed before client %d", i, resumed)
			}
			resumed++
		}
		c.WaitInTurn(maxRead)
	}
	for _, step := range []struct {
		pending   int64 // in reads
		committed uint64
		want      int
	}{{5, 0, 0}, {1, 1, 3}, {5, 1, 3}, {5, 2, 4}, {0, 3, 8}, {0, 3, 10}} {
		state := BacklogState{Pending: step.pending * maxRead, Target: 4 * maxRead, Committed: step.committed}
		more := b.OpenGateInTurn(state, func() bool { return true })
		if resumed != step.want || more != (resumed < len(clients)) {
			t.Fatalf("%+v: %d have resumed, and more is %t", step, resumed, more)
		}
	}
}

func TestSynchronousPublisherNeverBecomesBulk(t *testing.T) {
	_, c := open(1)
	for committed := range uint64(100) {
		if c[0].Stored(smallAmount/2, committed) {
			t.Fatalf("bulk after %d commits", committed)
		}
	}
	if !c[0].Stored(smallAmount/2, 99) {
		t.Error("not bulk after two messages within one commit")
	}
}
