package cluster

import (
	"slices"
	"testing"

	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/internal/vfs"
)

// A disk error stops a node. It restarts without a crash, so it can still read the bytes of a failed
// sync. The power fails only later. No node is injured, so any damage fails the simulation.

// TestSimulationOfDiskErrors fails each write and each sync in turn, on one node or on all of them.
func TestSimulationOfDiskErrors(t *testing.T) {
	seeded.Each(t, 1, 4, func(t *testing.T, seed uint64) {
		events := map[string]int{}
		for nth, more := int64(1), true; more; nth++ {
			s := newSimulation(t, seed, threeNodes, events)
			s.workload = s.proposeRandomOp
			s.instead = func(*simNode) {}
			s.calm = true // or a node could be replaced before its error
			var faults []*vfs.DiskError
			for _, n := range s.nodes[:1+2*(seed%2)] {
				n.diskError = &vfs.DiskError{N: nth, Seed: seed}
				faults = append(faults, n.diskError)
			}
			pending := func(fault *vfs.DiskError) bool { return !fault.Happened() }
			for step := 0; step < 1200 && slices.ContainsFunc(faults, pending); step++ {
				s.stepAndRestart()
			}
			more = slices.ContainsFunc(faults, (*vfs.DiskError).Happened)
			for range s.rng.IntN(150) {
				s.stepAndRestart()
			}
			s.losePowerEverywhere()
			s.settle()
		}
		if events["disk error"] == 0 {
			t.Errorf("no node has stopped: %v", events)
		}
	})
}

func (s *simulation) stepAndRestart() {
	s.randomStep()
	for _, n := range s.nodes {
		if !n.running {
			s.boot(n)
		}
	}
}

func (s *simulation) losePowerEverywhere() {
	for _, n := range s.nodes {
		s.survives(n, errPower)
	}
}

// failDisks is a replacement of randomFault. It also isolates nodes, so that they fetch snapshots.
func (s *simulation) failDisks(n *simNode) {
	switch s.rng.IntN(30) { // with more faults, little would commit
	case 0:
		s.losePowerEverywhere()
	case 1, 2:
		s.isolate(n)
	case 3:
		s.kill(n)
	case 4, 5, 6, 7, 8:
		n.diskError = &vfs.DiskError{N: 1 + s.rng.Int64N(20), Seed: s.rng.Uint64()}
	}
}

func TestSimulationOfRepeatedDiskErrors(t *testing.T) {
	simulate(t, threeNodes, func(s *simulation) {
		s.workload = s.proposeRandomOp
		s.instead = s.failDisks
		for range 2500 {
			s.randomStep()
		}
		s.settle()
		s.losePowerEverywhere()
		s.settle()
	}, "confirm", "disk error", "power loss", "snapshot")
}

func TestSimulationOfBrokersWithDiskErrors(t *testing.T) {
	simulate(t, threeNodes, func(s *simulation) {
		w := &brokerRun{s: s, ledger: newLedger(s.rng)}
		w.format.Store(int64(dataformat.OfCluster(maxVersion)))
		s.history.sampling = 100
		s.instead = s.failDisks
		for range 50 {
			w.step()
		}
		w.retire()
		s.losePowerEverywhere()
		s.settle()
		w.verify()
	}, "message", "transaction", "disk error", "power loss")
}
