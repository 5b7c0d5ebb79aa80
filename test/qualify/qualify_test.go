//go:build linux

package qualify

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/pprof"
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/bucket/buckettest"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/test/internal/brokertest"
)

var (
	duration = flag.Duration("duration", 0, "repeat the cycle of faults until this time has passed")
	only     = flag.String("faults", "", "inject only the faults whose names match this regular expression")
	follow   = flag.Bool("follow", false, "print the timeline as it happens")
	patience = flag.Duration("patience", must.Timeout, "time in which a broker must recover, and a message arrive")
)

func TestMain(m *testing.M) {
	slog.SetDefault(slog.New(slog.DiscardHandler)) // the stream client logs each failed connection
	os.Exit(brokertest.Main(m.Run))
}

// campaign is the state of one run. It belongs to the test's goroutine.
type campaign struct {
	*testing.T
	command string // replays it, with the seed
	seed    uint64
	rng     *rand.Rand
	began   time.Time

	hosts      []*node // every host that can be a member of the cluster; immutable
	members    []*node
	downstream *node    // a standalone broker that the links lead to
	restored   *node    // runs a restored backup
	small      *node    // has a stream that is larger than its disk
	flags      []string // of every broker, besides those of node.start
	secret     string
	dns        *brokertest.DNS
	bucket     *buckettest.Server
	load       *workload // of the current cycle
	timeline   []string
}

func newCampaign(t *testing.T, command string) *campaign {
	seed := seeded.Seed(t)
	return &campaign{T: t, command: command, seed: seed, rng: rand.New(rand.NewPCG(seed, 0)), began: time.Now()}
}

// isolate is brokertest.Isolate. A skipped test reports "ok", which must not qualify a release.
func isolate(t *testing.T) bool {
	t.Cleanup(func() {
		if t.Skipped() && *duration > 0 {
			t.Error("the campaign did not run: it needs root, network namespaces and loop devices")
		}
	})
	return brokertest.Isolate(t)
}

// TestQualifyAsRoot starts with an upgrade if FIREMQ_PREVIOUS_BIN names the binary of a release.
func TestQualifyAsRoot(t *testing.T) {
	selected := must.Get(selectFaults(*only))(t)
	if !isolate(t) {
		return
	}
	c := newCampaign(t, "make campaign NAME=qualify")
	previous := os.Getenv("FIREMQ_PREVIOUS_BIN")
	c.createHosts(brokertest.Binary(t), roomyMiB)
	c.startBucket()
	defer c.report()
	c.startBrokers()
	idle := c.idleLevels() // of this build, because an earlier release runs fewer background tasks
	if previous != "" {
		c.startOverWith(previous)
	}

	for cycle := 1; cycle == 1 || time.Since(c.began) < *duration; cycle++ {
		c.note("cycle %d", cycle)
		if cycle > 1 {
			c.emptyBucket()
		}
		c.load = c.startWorkload(cycle)
		c.checkService()
		upgrades := cycle == 1 && previous != ""
		// The upgrade happens under as much of the load as the old release supports.
		upgradesFirst := upgrades && c.clusterVersion() < transactionsVersion
		if upgradesFirst {
			c.upgrade()
		}
		c.load.startNewerFeatures()
		c.checkService()
		if upgrades && !upgradesFirst {
			c.upgrade()
		}
		c.load.startTakeovers()
		c.load.startEarlyDelivery()
		c.load.startOffloading()
		c.awaitOffloaded(true)
		c.injectFaults(selected)
		c.checkService()
		c.load.audit()
		c.load.checkOldBacklog()
		c.load.history.audit()
		c.verifyBucket()
		c.load.remove()
		c.healthy().emptyTrash()
		c.downstream.emptyTrash()
		c.awaitOffloaded(false)
		c.checkLevels(idle)
		confirms, deliveries := c.load.totals()
		c.Logf("cycle %d passed after %s: %d messages confirmed, %d deliveries checked",
			cycle, time.Since(c.began).Round(time.Second), confirms, deliveries)
	}
}

// transactionsVersion is the cluster version that added Kafka's transactions and compaction.
const transactionsVersion = 5

func (c *campaign) clusterVersion() int {
	return int(must.Get(c.healthy().status())(c).Version)
}

func TestCampaignThatCannotRunFails(t *testing.T) {
	cmd := exec.Command(os.Args[0], "-test.run=^TestQualifyAsRoot$", "-duration=1s")
	cmd.Env = append(os.Environ(), "PATH="+t.TempDir()) // without unshare, root cannot run it either
	campaign := brokertest.Spawn(t, cmd)
	if campaign.Wait(t) != 1 || !strings.Contains(campaign.Output(), "the campaign did not run") {
		t.Errorf("the campaign did not report that it was skipped:\n%s", campaign.Output())
	}
}

// note adds an event to the timeline.
func (c *campaign) note(format string, args ...any) {
	event := time.Now().Format("15:04:05.000 ") + fmt.Sprintf(format, args...)
	c.timeline = append(c.timeline, event)
	if *follow {
		fmt.Println(event)
	}
}

// await polls check until it returns nil. A violation in the ledger ends the wait early, and so does
// a broker that exits by itself.
func (c *campaign) await(what string, check func() error) {
	c.Helper()
	err := must.Poll(50*time.Millisecond, *patience, func() error {
		c.Helper()
		if c.load != nil {
			must.Succeed(c, c.load.err())
		}
		for _, n := range c.allNodes() {
			if n.up && !n.Running() {
				c.Fatalf("%s exited with status %d", n.Name, n.Wait(c))
			}
		}
		return check()
	})
	if err != nil {
		c.Fatalf("wait until %s: %v", what, err)
	}
}

// hold lets a fault last for a random time. Its duration is the subject here, not a guess at an event.
func (c *campaign) hold(limit time.Duration) {
	until := time.Now().Add(time.Duration(c.rng.Int64N(int64(limit))))
	c.await("the fault ends", func() error {
		if time.Now().Before(until) {
			return errors.New("-patience is shorter than the fault")
		}
		return nil
	})
}

// report prints the seed and the timeline of a failed run, and saves the brokers' logs and the
// last error of each client.
func (c *campaign) report() {
	if !c.Failed() {
		return
	}
	dir := filepath.Join(brokertest.Root(), ".cache", "qualify", fmt.Sprint("seed-", c.seed))
	must.Succeed(c, errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o755)))
	for _, n := range c.allNodes() {
		must.Succeed(c, os.WriteFile(filepath.Join(dir, n.Name+".log"), []byte(n.log()), 0o644))
		for name, path := range map[string]string{
			"goroutines": "pprof/goroutine?debug=1", "queues.json": "queues", "consumers.json": "consumers", "trash.json": "trash",
		} {
			if text, err := n.api().Try("GET", "/api/"+path, nil); err == nil {
				must.Succeed(c, os.WriteFile(filepath.Join(dir, n.Name+"."+name), []byte(text), 0o644))
			}
		}
	}
	var clients bytes.Buffer
	if c.load != nil {
		clients.WriteString(c.load.lastErrors())
	}
	must.Succeed(c, pprof.Lookup("goroutine").WriteTo(&clients, 1))
	must.Succeed(c, os.WriteFile(filepath.Join(dir, "clients"), clients.Bytes(), 0o644))
	must.Succeed(c, os.WriteFile(filepath.Join(dir, "timeline"), []byte(strings.Join(c.timeline, "\n")), 0o644))
	c.Logf("timeline:\n%s", strings.Join(c.timeline[max(len(c.timeline)-100, 0):], "\n"))
	c.Logf("failed with seed %d; the logs are in %s; replay with: %s SEED=%[1]d", c.seed, dir, c.command)
}
