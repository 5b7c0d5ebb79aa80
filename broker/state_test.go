package broker

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/vfs"
)

func readState(t *testing.T, b *Broker) map[RecordID]string {
	t.Helper()
	state, _ := b.State("/")
	found := map[RecordID]string{}
	for _, id := range state.Records() {
		value, err := state.Read(id)
		if err != nil {
			t.Fatal(err)
		}
		found[id] = string(value)
	}
	return found
}

// A crash leaves the state after some update, and no earlier one than the last commit.
func TestStateSurvivesCompactionCheckpointsAndCrashes(t *testing.T) {
	random, disk, start := rand.New(rand.NewPCG(1, 2)), vfs.NewMem(), Snapshot{VHosts: []string{"/"}}
	possible, copied := []map[RecordID]string{{}}, int64(0)
	for round := range uint64(12) {
		b := smallBroker(t, disk, start)
		model := readState(t, b)
		if !slices.ContainsFunc(possible, func(m map[RecordID]string) bool { return maps.Equal(m, model) }) {
			t.Fatalf("round %d: the %d recovered records never existed together", round, len(model))
		}
		state, _ := b.State("/")
		added, _ := state.Update([]byte("after the start"))
		if got, want := state.Recovered(), slices.Sorted(maps.Keys(model)); !slices.Equal(got, want) {
			t.Fatalf("round %d: recovered %v, want %v", round, got, want)
		}
		model[added] = "after the start"
		possible = append(possible, maps.Clone(model))
		for i := range 520 {
			var drop RecordID
			if ids := slices.Sorted(maps.Keys(model)); len(ids) > 0 && random.IntN(30) > 0 {
				drop = ids[len(ids)-1-random.IntN(min(len(ids), 3))]
			}
			value := fmt.Sprint(round, i, strings.Repeat("x", random.IntN(900)))
			id, e := state.Update([]byte(value), drop)
			if e != nil {
				t.Fatal(e)
			}
			delete(model, drop)
			if model[id] = value; i%250 == 0 {
				b.sync(t)
				start, possible = b.Snapshot(), nil
				b.Saved(&start)
				bounded(t, b)
			}
			if possible = append(possible, maps.Clone(model)); i == 300 && round%2 == 0 {
				if _, _, err := b.store.Checkpoint(false); err != nil {
					t.Error(err)
				}
			}
		}
		if copied += b.store.Copied(); round%3 > 0 {
			disk = disk.Crash(round)
		}
		b.Close()
	}
	if copied == 0 {
		t.Error("no record was compacted")
	}
}

func TestInspectionOmitsTheStateQueue(t *testing.T) {
	r := newTableRun(t, vfs.NewMem())
	_, e := r.State().Update([]byte("record"))
	r.ok(e)
	r.stop()
	in, err := Inspect(r.options())
	r.must(err)
	r.boot()
	if len(in.Queues) != 1 || in.Queues[0].Name != "s" {
		t.Errorf("got the queues %v", in.Queues)
	}
}

func TestStateIsHiddenAndEndsWithItsVHost(t *testing.T) {
	b := smallBroker(t, vfs.NewMem(), Snapshot{VHosts: []string{"/"}})
	defer b.Close()
	c := connect(t, b)
	_, e := c.State().Update([]byte("kept"))
	c.ok(e)
	c.publish("", stateQueue, "stray")
	_, e = c.DeleteQueue(stateQueue, false, false)
	c.ok(e)
	c.end()
	b.sync(t)
	if got := readState(t, b); len(got) != 1 || len(b.Queues("/")) != 0 {
		t.Errorf("records %v, queues %v", got, b.Queues("/"))
	}
	c.ok(b.DeleteVHost("/"))
	b.AddVHost("/")
	if _, e = c.State().Update([]byte("stale")); e == nil {
		t.Error("the deleted vhost accepted a record")
	}
	if stats, _ := b.JournalStats(); stats.Live != 0 || len(readState(t, b)) != 0 {
		t.Errorf("%d records are still live", stats.Live)
	}
}

type upgradingDisk struct{ vfs.FS }

func (upgradingDisk) ReadableFormat() int { return 2 }

func TestStateWaitsForARollingUpgrade(t *testing.T) {
	b := smallBroker(t, upgradingDisk{vfs.NewMem()}, Snapshot{VHosts: []string{"/"}})
	defer b.Close()
	state, _ := b.State("/")
	if _, e := state.Update([]byte("new")); e == nil || !strings.Contains(e.Text, "upgrade") {
		t.Errorf("got %v", e)
	}
}

func TestNewExchangeTypeWaitsForARollingUpgrade(t *testing.T) {
	b := smallBroker(t, upgradingDisk{vfs.NewMem()}, Snapshot{VHosts: []string{"/"}})
	defer b.Close()
	c, _ := b.Administer("/")
	defer c.Close()
	e := c.DeclareExchange(&ExchangeDeclare{Name: "x", Type: "x-jms-topic", Durable: true})
	if e == nil || !strings.Contains(e.Text, "needs cluster version 3") {
		t.Errorf("got %v", e)
	}
}

func TestNewShovelKeyWaitsForARollingUpgrade(t *testing.T) {
	b := smallBroker(t, upgradingDisk{vfs.NewMem()}, Snapshot{VHosts: []string{"/"}})
	defer b.Close()
	err := b.PutParameter(Parameter{VHost: "/", Component: "shovel", Name: "s", Value: `{"dest-discard-unroutable":true}`})
	if err == nil || !strings.Contains(err.Error(), "needs cluster version 4") {
		t.Errorf("got %v", err)
	}
}
