package broker

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/internal/vfs"
)

var errKilled = errors.New("the process was killed")

// TestSimulationOfDiskErrors fails each write and each sync of a run in turn. The broker then restarts
// without a crash and continues, and only then loses power. The broker's goroutines vary the number of
// operations, so the sweep ends with the first run that has fewer.
func TestSimulationOfDiskErrors(t *testing.T) {
	seeded.Each(t, 2, 20, func(t *testing.T, seed uint64) {
		for n, more := int64(1), true; more && !t.Failed(); n++ {
			s := &simulation{seed: seed, r: rand.New(rand.NewPCG(seed, 1)), did: new(simCounts), oneFault: true}
			fault := &vfs.DiskError{N: n, Seed: seed}
			t.Run(fmt.Sprint("operation", n), func(t *testing.T) { s.runWith(t, fault) })
			more = fault.Happened()
		}
	})
}

func (s *simulation) runWith(t *testing.T, fault *vfs.DiskError) {
	s.begin(t)
	s.open()
	s.check()
	s.fault.Store(new(fault.Check))
	s.work(120)
	s.kill()

	s.failStart(&vfs.DiskError{N: fault.N % 8, Seed: fault.Seed})
	s.open()
	s.check()
	s.work(int(fault.N % 3 * 15))
	s.crash()

	s.open()
	s.check()
	s.finish()
}

// work takes random steps. It often waits for the confirms, so that a run has many commits.
func (s *simulation) work(steps int) {
	for i := 0; i < steps && !s.failed.Load(); i++ {
		s.step()
		if i%4 == 0 {
			s.endTurns()
			s.waitConfirms()
		}
	}
	s.endTurns()
	s.waitConfirms()
}

// kill ends the broker without a further write. The operating system keeps all that it has cached.
func (s *simulation) kill() {
	s.fault.Store(new(refuseChanges))
	s.noteConfirms()
	for _, c := range []*client{s.p, s.k, s.tx} {
		c.Close()
	}
	s.b.Close()
	s.gone()
	s.clean = false
}

func refuseChanges(o vfs.Op) error {
	if o.Changes() {
		return errKilled
	}
	return nil
}

// failStart is a start that meets a disk error. If it succeeds all the same, it is killed.
func (s *simulation) failStart(fault *vfs.DiskError) {
	s.fault.Store(new(fault.Check))
	b, rec, err := NewSimStore(s.faults, simData, s.seed%2 == 1).Open(s.options())
	if err != nil && !fault.Happened() && s.readFault.Load() == nil || len(rec.Damaged) > 0 {
		s.t.Fatalf("the start returned %v, with the damage %+v", err, rec.Damaged)
	}
	if err == nil {
		s.fault.Store(new(refuseChanges))
		b.Close()
	}
}

// An earlier process has renamed a file in each directory, and was killed before it synced them.
func TestStartSyncsTheNamesThatItFinds(t *testing.T) {
	s := &simulation{r: seeded.Rand(t), did: new(simCounts), oneFault: true}
	s.begin(t)
	s.open()
	s.stop()
	directories := []string{simData, simJournal, filepath.Join(simData, StreamDir)}
	for _, dir := range directories {
		s.must(s.fs.MakeDir(dir))
		s.must(must.Get(s.fs.Create(filepath.Join(dir, "unsynced")))(t).Close())
	}
	b, _, err := NewSimStore(s.fs, simData, false).Open(s.options())
	durable := s.fs.Synced()
	s.must(err)
	defer b.Close()
	for _, dir := range directories {
		if _, err := durable.Open(filepath.Join(dir, "unsynced")); err != nil {
			t.Errorf("the start has not synced %s: %v", dir, err)
		}
	}
}
