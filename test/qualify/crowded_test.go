//go:build linux

package qualify

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

var (
	crowdedMode = flag.Bool("crowded", false, "run the campaign with scarce resources")
	without     = flag.String("without", "", "with -crowded, leave off these features, separated by commas")
)

// crowdedDiskMiB holds all that checkDiskUse allows, and leaves the trash its room. The disks then run
// low only when a step fills them, which the checks of isolation rely on.
const crowdedDiskMiB = 2048

// features are what a round turns on or leaves off. Every round has quotas, rates and the trash.
var features = []string{
	"quorum", "groups", "priorities", "deduplication", "delivery rate", "early delivery",
	"ttl", "length limit", "rejects", "delivery limit", "links", "workers", "retry loops",
	"large headers", "transactions", "stuck consumers", "clients that close", "streams", "bucket",
	"delays", "imports", "kafka acls",
}

// round is one cycle of the crowded campaign, on new brokers. It belongs to the test's goroutine.
type round struct {
	*campaign
	on                     []string // of features
	trashSize, memoryLimit int

	quiet    *tenant   // keeps within its limits
	metered  *tenant   // has a publish rate
	archival *tenant   // has the operator's large queues
	noisy    []*tenant // exceed their limits

	drops    *source // see startDrops
	archives []*archive
	names    int // of lanes and archives so far

	freeDisks func()      // nil unless another program has filled the disks
	scarce    atomic.Bool // from then until the brokers have recovered
	disksFull bool        // it has left no space at all
	shortages int         // of disk space or memory, so far
	restarts  int
}

// TestCrowdedAsRoot checks the promises of the features together; see "make campaign NAME=qualify MODE=crowded".
func TestCrowdedAsRoot(t *testing.T) {
	if !*crowdedMode {
		t.Skip("needs -crowded")
	}
	if !isolate(t) {
		return
	}
	c := newCampaign(t, "make campaign NAME=qualify MODE=crowded")
	c.createHosts(brokertest.Binary(t), crowdedDiskMiB)
	defer c.report()
	layouts := [][]*node{{c.downstream}, slices.Clone(c.members)}
	var logs strings.Builder
	evictions := 0
	for cycle := 1; cycle <= len(layouts) || time.Since(c.began) < *duration; cycle++ {
		c.members = layouts[(cycle-1)%len(layouts)]
		r := c.startRound(cycle)
		for _, s := range r.shuffledSteps() {
			c.note("%s", s.name)
			s.run(r)
			r.checkBounds()
			evictions += r.countEvictions()
			r.checkIsolation()
		}
		r.audit()
		confirms, deliveries := c.load.totals()
		if c.Failed() {
			return // the report needs this cycle's brokers
		}
		c.Logf("cycle %d passed after %s on %d nodes: %d messages confirmed, %d deliveries checked",
			cycle, time.Since(c.began).Round(time.Second), len(c.members), confirms, deliveries)
		for _, n := range c.members {
			logs.WriteString(n.log())
			n.wipe()
			n.Process, n.earlier = nil, ""
		}
	}
	for what, reached := range map[string]bool{
		"an alarm":    strings.Contains(logs.String(), "alarm: publishers are paused"),
		"a limit":     strings.Contains(logs.String(), "vhost limit reached"),
		"an eviction": evictions > 0,
	} {
		if !reached {
			t.Errorf("the campaign never reached %s, so its resources were not scarce", what)
		}
	}
}

func (c *campaign) startRound(cycle int) *round {
	r := &round{campaign: c, on: c.randomFeatures(), trashSize: pick(c, 8, 32, 128) << 20}
	r.memoryLimit = pick(c, 128, 256) << 20
	c.note("cycle %d on %d nodes, with %d MiB of memory, a trash of %d MiB and %s",
		cycle, len(c.members), r.memoryLimit>>20, r.trashSize>>20, strings.Join(r.on, ", "))
	c.flags = []string{"--memory-limit", fmt.Sprint(r.memoryLimit), "--trash-size", fmt.Sprint(r.trashSize), "--trash-queue-size", "1MiB"}
	if c.bucket != nil {
		c.discard(c.bucket)
	}
	c.startBucket()
	for _, n := range c.members {
		n.Options.Env = nil
		if r.has("bucket") {
			n.Options.Env = bucketEnv(c.bucket, bucketURL)
		}
		n.start()
	}
	c.healthy()
	c.load = c.newWorkload(cycle)
	r.startTenants()
	return r
}

func (c *campaign) randomFeatures() []string {
	excluded := strings.FieldsFunc(*without, func(r rune) bool { return r == ',' })
	for _, name := range excluded {
		if !slices.Contains(features, name) {
			c.Fatalf("-without %q is none of the features: %s", name, strings.Join(features, ", "))
		}
	}
	all := c.rng.IntN(4) == 0
	return slices.DeleteFunc(slices.Clone(features), func(name string) bool {
		return c.rng.IntN(3) == 0 && !all || slices.Contains(excluded, name)
	})
}

func (r *round) has(feature string) bool { return slices.Contains(r.on, feature) }

// uses decides whether one more object gets a feature.
func (r *round) uses(feature string) bool { return r.rng.IntN(2) == 0 && r.has(feature) }

func pick[T any](c *campaign, choices ...T) T { return choices[c.rng.IntN(len(choices))] }

func (r *round) newName(kind string) string {
	r.names++
	return fmt.Sprint(kind, "-", r.names)
}

func (r *round) tenants() []*tenant {
	return append([]*tenant{r.quiet, r.metered, r.archival}, r.noisy...)
}

// audit ends the faults and the publishers. The pipelines that free space must then drain by themselves,
// and all others when the operator has removed the limits.
func (r *round) audit() {
	r.note("audit")
	r.releaseDisks()
	for len(r.archives) > 0 {
		r.undo()
	}
	r.load.publishers.stop(r)
	var selfDraining, all []*sink
	for _, t := range r.tenants() {
		t.resumeConsumers()
		for _, l := range t.lanes {
			all = append(all, l.sinks()...)
			if !l.needsOperator {
				selfDraining = append(selfDraining, l.sink)
			}
		}
	}
	r.checkProgress(selfDraining)

	r.note("the operator removes the limits")
	for _, t := range r.noisy {
		t.poisoned.Store(false)
		r.firemq(t.ctl("clear-vhost-limit", "max-bytes")...)
	}
	r.load.readAll(nil, nil, nil, all...)
	for _, t := range r.tenants() {
		t.consumers.stop(r)
	}
	r.checkDiskUse()
	for _, n := range r.members {
		must.Succeed(r, brokertest.CheckLog(n.log()))
	}
}

// checkProgress lets the audit continue after a failure, which then tells a deadlock from a loss.
func (r *round) checkProgress(sinks []*sink) {
	r.note("the pipelines drain without an operator")
	err := must.Poll(pace, *patience, func() (err error) {
		for _, s := range sinks {
			err = errors.Join(err, s.missing(nil))
		}
		return err
	})
	if err != nil {
		r.Errorf("progress: these messages are lost, or wait for an operator: %v", err)
	}
}
