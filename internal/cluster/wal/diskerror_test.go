package wal

import (
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/internal/vfs"
)

// Each write and each sync fails in turn. The log is opened again without a crash, and the member
// acknowledges all that it has read. Only then the power fails.
func TestEveryDiskError(t *testing.T) {
	seeded.Each(t, 4, 40, func(t *testing.T, seed uint64) {
		for n, more := int64(1), true; more; n++ {
			mem := vfs.NewMem()
			noError(t, Create(options(mem), Base{}))
			fault := &vfs.DiskError{N: n, Seed: seed}
			acknowledged := live(t, mem, fault, 0, 15)
			acknowledged = live(t, mem, &vfs.DiskError{N: n % 5, Seed: seed}, acknowledged, 0)
			acknowledged = live(t, mem, &vfs.DiskError{}, acknowledged, int(n%3))
			live(t, mem.Crash(seed), &vfs.DiskError{}, acknowledged, 0)
			more = fault.Happened()
		}
	})
}

// live opens the log and saves entries until an error. It returns the last acknowledged index.
func live(t *testing.T, mem *vfs.Mem, fault *vfs.DiskError, acknowledged uint64, batches int) uint64 {
	o := options(&vfs.Faults{FS: mem, Check: fault.Check})
	c, err := Read(o, Base{})
	if err != nil || c.lastIndex() < acknowledged {
		t.Fatalf("read %d of %d acknowledged entries: %v", c.lastIndex(), acknowledged, err)
	}
	l, err := Open(o, c)
	if err != nil && fault.N > 0 && fault.Happened() {
		return acknowledged
	}
	noError(t, err)
	acknowledged = c.lastIndex()
	for range batches {
		if l.Save(hardState(1), []*pb.Entry{entry(1, acknowledged+1)}) != nil {
			break
		}
		acknowledged++
	}
	return acknowledged
}
