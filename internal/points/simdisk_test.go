package points

import (
	"bytes"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/firemq/firemq/internal/backup"
	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/offload"
	"github.com/firemq/firemq/internal/vfs"
)

// diskMaker returns a prepared directory, which calls saving between the steps that replace the owner
// file or offload a segment. image keeps what a crash at the time of its call would leave.
type diskMaker func(t *testing.T, saving func(step string)) (disk vfs.FS, image func(seed uint64) func() vfs.FS)

const offloadStep = "a step of offloading"

func concernsOffloading(name string, removes bool) bool {
	return strings.Contains(name, "offloaded") || strings.Contains(name, backup.FormatFile) || removes && strings.Contains(name, offload.Dir)
}

func newStandaloneDisk(t *testing.T, saving func(step string)) (vfs.FS, func(uint64) func() vfs.FS) {
	disk := prepare(t, vfs.NewMem())
	check := func(op vfs.Op) error {
		if op.Kind == vfs.OpRename && strings.Contains(op.Name, backup.OwnerFile) || op.Kind == vfs.OpSyncDir && op.Name == testDir {
			saving(backup.OwnerFile)
		} else if op.Changes() && concernsOffloading(op.Name, op.Kind == vfs.OpRemove || op.Kind == vfs.OpSyncDir) {
			saving(offloadStep)
		}
		return nil
	}
	return &vfs.Faults{FS: disk, Check: check}, func(seed uint64) func() vfs.FS {
		left := disk.Crash(seed)
		return func() vfs.FS { return left }
	}
}

func newClusterDisk(t *testing.T, saving func(step string)) (vfs.FS, func(uint64) func() vfs.FS) {
	log := newSimLog(t, nil)
	prepare(t, log.fs)
	log.saving = saving
	return log.fs, func(uint64) func() vfs.FS {
		log.mu.Lock()
		defer log.mu.Unlock()
		committed := slices.Clone(log.entries)
		return func() vfs.FS { return newSimLog(t, committed).fs }
	}
}

// simLog is a cluster's log with the leader's replica. It deletes removed files as early as their pins allow.
type simLog struct {
	disk   *vfs.Mem
	store  *replica.Store
	fs     *replica.FS
	saving func(step string)

	mu      sync.Mutex
	entries [][]byte
}

func newSimLog(t *testing.T, entries [][]byte) *simLog {
	l := &simLog{disk: vfs.NewMem(), saving: func(string) {}}
	must.Succeed(t, l.disk.MakeDir("/files"))
	l.store = replica.NewStore(l.disk, "/files", nil)
	l.fs = replica.NewFS(l.store, testDir, func(entry []byte) replica.Wait {
		index, err := l.commit(entry)
		return func() (uint64, error) { return index, err }
	})
	l.fs.OpSize = 8 << 10 // a point or a failover can then end within a record
	for _, entry := range entries {
		l.commit(entry)
	}
	return l
}

func (l *simLog) commit(entry []byte) (uint64, error) {
	op, _ := replica.DecodeOp(entry)
	if op.Kind == replica.Rename && string(op.Data) == backup.OwnerFile {
		l.saving(backup.OwnerFile)
	}
	for _, f := range l.store.Files() {
		if op.Kind == replica.Append && f.ID == op.ID {
			op.Name = f.Name
		}
	}
	if concernsOffloading(op.Name, op.Kind == replica.Remove) {
		l.saving(offloadStep)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = append(l.entries, bytes.Clone(entry))
	index := uint64(len(l.entries))
	err := l.store.Apply(index, entry)
	if err == nil && op.Kind != replica.Append {
		_, err = l.store.Collect(index, l.store.Files())
	}
	return index, err
}
