package broker

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/internal/quota"
	"github.com/firemq/firemq/internal/seeded"
)

// TestSimulationOfACrowdedBroker checks the promises of docs/guarantees.md together, while disk space,
// the trash and quotas are scarce. It is the mix of test/qualify on a simulated disk and clock. Each
// vhost is a lossModel, and all share one ledger.
func TestSimulationOfACrowdedBroker(t *testing.T) {
	reached := map[string]int{}
	seeds := seeded.Each(t, 6, 200, func(t *testing.T, seed uint64) { runCrowded(t, seed, crowdFeatures, reached) })
	t.Log(reached)
	for _, event := range []string{"alarm", "limit", "eviction", "undo"} {
		if seeds >= 6 && reached[event] == 0 {
			t.Errorf("no seed has reached any %s, so its checks have not run", event)
		}
	}
}

// The history has each request, delivery and confirm, and the place of each message after each step.
func TestSimulationOfACrowdedBrokerReplays(t *testing.T) {
	if raceEnabled {
		t.Skip("the race detector makes the scheduler random, so no run can be repeated")
	}
	seeded.Each(t, 1, 20, func(t *testing.T, seed uint64) {
		first := runCrowded(t, seed, exactFeatures, map[string]int{})
		second := runCrowded(t, seed, exactFeatures, map[string]int{})
		for i := range min(len(first), len(second)) {
			if first[i] != second[i] {
				t.Fatalf("the replay has %q in place of the last line:\n%s", second[i], strings.Join(first[:i+1], "\n"))
			}
		}
		eq(t, "the replay's digest", []string{digestOf(second)}, []string{digestOf(first)})
	})
}

func digestOf(lines []string) string {
	return fmt.Sprintf("%.8x", sha256.Sum256([]byte(strings.Join(lines, "\n"))))
}

// The features beyond exactFeatures can start several timers of the broker for the same instant, which
// then fire in a random order.
var (
	exactFeatures = []string{
		"trash", "quorum", "groups", "early delivery", "ttl", "length limit", "rejects", "delivery limit",
		"priorities", "delays", "deduplication", "transactions", "streams", "large headers", "workers",
		"stuck consumers", "rates", "delayed retries",
	}
	crowdFeatures = slices.Concat(exactFeatures, []string{"quotas", "small trash", "low disk", "drops", "cycles", "at-least-once", "retry loops", "batched acks"})
)

// crowd is one run. Only the test's goroutine uses it, and waits for the broker after each request.
type crowd struct {
	*modelLedger
	*crowdHost
	rand     *rand.Rand
	features []string
	reached  map[string]int

	tenants  []*tenant // the first is the quiet one
	sent     map[string]*sentMessage
	removals []*pastRemoval
	draining bool // the publishers have stopped, and all consumers work
}

func runCrowded(t *testing.T, seed uint64, features []string, reached map[string]int) (history []string) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // parallel goroutines would not replay
	synctest.Test(t, func(t *testing.T) {
		source := rand.NewPCG(seed, 0)
		c := &crowd{modelLedger: newModelLedger(t), rand: rand.New(source), reached: reached, sent: map[string]*sentMessage{}}
		all := c.rand.IntN(4) == 0
		c.features = slices.DeleteFunc(slices.Clone(features), func(string) bool { return !all && c.rand.IntN(4) == 0 })
		trashBytes := int64(1 << 30)
		if c.has("small trash") {
			trashBytes = oneOf[int64](c.rand, 256<<10, 1<<20, 4<<20)
		}
		c.crowdHost = newCrowdHost(t, c.has("trash"), trashBytes)
		c.log("a trash of %d bytes, with %q", c.trashBytes, c.features)
		t.Cleanup(c.kill)
		c.furnish()
		for step := range uint64(50) {
			// A race in the broker changes how many numbers a step draws, but not the later steps.
			source.Seed(seed, 2*step+1)
			c.work()
			c.audit()
			source.Seed(seed, 2*step+2)
			oneOf(c.rand, c.remove, c.remove, c.undo, c.undo, c.move, c.changeLimit, c.closeClients,
				c.stopConsumers, c.changeDisk, c.fault, c.save, c.replaceVHost)()
		}
		c.checkProgress()
		history = c.history
	})
	return history
}

func (c *crowd) has(feature string) bool { return slices.Contains(c.features, feature) }

// uses decides whether one more object gets a feature.
func (c *crowd) uses(feature string) bool { return c.rand.IntN(2) == 0 && c.has(feature) }

// furnish starts the broker, and creates the vhosts with their lanes.
func (c *crowd) furnish() {
	for _, name := range []string{"quiet", "team-a", "team-b"} {
		m := &lossModel{modelLedger: c.modelLedger, rand: c.rand}
		c.tenants = append(c.tenants, &tenant{lossModel: m, crowd: c, name: name, laneOf: map[string]*lane{}})
	}
	c.start()
	c.tenants[0].addLane().addActors(false)
	for _, t := range c.tenants[1:] {
		for range 3 {
			t.addRandomLane()
		}
		if c.has("quotas") {
			t.setLimit(quota.MaxBytes, oneOf(c.rand, 200<<10, 1<<20))
		}
		if c.has("quotas") && t.chance(25) {
			t.setLimit(quota.PrefixBytes+oneOf(c.rand, t.queues...), 100<<10)
		}
		if c.uses("rates") {
			t.setLimit(quota.MaxRate, 20)
		}
	}
}

func (c *crowd) lanes() (list []*lane) {
	for _, t := range c.tenants {
		list = append(list, t.lanes...)
	}
	return list
}

func (c *crowd) actors() (list []*actor) {
	for _, l := range c.lanes() {
		list = append(list, l.actors...)
	}
	return list
}

func (c *crowd) work() {
	ms := oneOf(c.rand, 10, 10, 50, 300, 1500)
	c.takeTurns()
	c.pass(ms)
}

func (c *crowd) takeTurns() {
	actors := c.actors()
	for _, i := range c.rand.Perm(len(actors)) {
		actors[i].takeTurn()
	}
}

// pass adds a fraction of a millisecond, because timers that coincide fire in a random order.
func (c *crowd) pass(ms int) {
	c.log("wait %d ms", ms)
	time.Sleep(time.Duration(ms)*time.Millisecond + time.Duration(1+c.rand.IntN(1000))) // on synctest's clock
	c.settle()
}

// settle waits until the broker is idle, and lets the clients read what it has sent.
func (c *crowd) settle() {
	synctest.Wait()
	for _, a := range c.actors() {
		a.readConfirms()
	}
	for _, a := range c.actors() {
		a.readDeliveries()
	}
}
