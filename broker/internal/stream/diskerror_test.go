package stream

import (
	"errors"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"

	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/internal/vfs"
)

// Each write and each sync fails in turn. The stream restarts without a crash, the publisher resends
// what was not confirmed, and only then the power fails. With even seeds, the journal has no stream
// records, so a start takes the files for the truth and confirms duplicates of their content.
func TestEveryDiskError(t *testing.T) {
	seeded.Each(t, 4, 30, func(t *testing.T, seed uint64) {
		for n, more := int64(1), true; more; n++ {
			r := errorRun{t: t, rng: rand.New(rand.NewPCG(seed, 0)), disk: vfs.NewMem(), old: seed%2 == 0}
			r.config = Config{SegmentBytes: 1 + r.rng.Int64N(200_000), MaxBytes: -1}
			fault := &vfs.DiskError{N: n, Seed: seed}
			r.live(fault, 8)
			r.live(&vfs.DiskError{N: n % 4, Seed: seed}, 0)
			r.live(&vfs.DiskError{}, int(n%3))
			r.disk = r.disk.Crash(uint64(n))
			r.live(&vfs.DiskError{}, 0)
			more = fault.Happened()
		}
	})
}

// errorRun is a stream over several lives of a process.
type errorRun struct {
	t       *testing.T
	rng     *rand.Rand
	disk    *vfs.Mem
	old     bool
	config  Config
	records [][]byte
	visible uint64 // messages that were confirmed, or that a start has shown to readers
}

func (r *errorRun) live(fault *vfs.DiskError, commits int) {
	var fs vfs.FS = &vfs.Faults{FS: r.disk, Check: fault.Check}
	if r.old {
		fs = oldCluster{fs}
	}
	l := newRig(r.t, fs, r.config)
	l.records = slices.Clone(r.records)
	defer func() { r.records = l.records }()
	for i, body := range r.records {
		must(r.t, l.set.Replay(uint64(i+1), body))
	}
	must(r.t, l.set.Scan())
	found, err := l.Recover(false)
	must(r.t, err)
	err = l.set.Repair()
	if err == nil {
		err = l.Commit()
	}
	if err != nil && fault.N > 0 && fault.Happened() {
		return
	}
	must(r.t, err)

	ids, damaged := readAll(r.t, fromFirst(l))
	if damaged+len(found.Damaged) > 0 || uint64(len(ids)) < r.visible {
		r.t.Fatalf("read %d of %d messages, with %d damaged parts and the report %+v", len(ids), r.visible, damaged, found)
	}
	r.visible = uint64(len(ids))
	for range commits {
		to := r.visible + 1 + r.rng.Uint64N(40)
		publish(l, r.visible, to, r.rng.IntN(3000))
		if l.Commit() != nil {
			return
		}
		r.visible = to
		[]func(){l.set.FlushAll, l.set.flushDue, l.set.DescribeAll}[r.rng.IntN(3)]()
	}
}

func TestRepairWritesOnlyUnprovenChunksAgain(t *testing.T) {
	disk := vfs.NewMem()
	l := open(t, oldCluster{disk}, unlimited)
	for id := range uint64(100) {
		publish(l, id, id+1, 10_000)
		must(t, l.Commit())
	}
	written := 0
	counting := &vfs.Faults{FS: disk, Check: func(op vfs.Op) error {
		if op.Kind == vfs.OpWrite {
			written += op.Len
		}
		return nil
	}}
	open(t, oldCluster{counting}, unlimited)
	if written < 10_000 || written > 11_000 {
		t.Errorf("the start wrote %d bytes, want one chunk", written)
	}
}

func TestRepairNoticesAnEvictedChunk(t *testing.T) {
	disk := vfs.NewMem()
	l := open(t, oldCluster{&vfs.Faults{FS: disk, Check: vfs.Fail(vfs.OpSync, 2, syscall.EIO)}}, unlimited)
	publish(l, 0, 1, 1000)
	must(t, l.Commit())
	publish(l, 1, 2, 1000)
	if l.Commit() == nil {
		t.Fatal("the commit has succeeded")
	}
	l = newRig(t, oldCluster{disk}, unlimited)
	must(t, l.set.Scan())
	_, err := l.Recover(false)
	must(t, errors.Join(err, vfs.DropCacheOf(disk, l.path(&l.segments[0]))))
	if err := l.set.Repair(); !errors.Is(err, vfs.ErrChanged) {
		t.Fatalf("Repair returned %v", err)
	}
}
