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
	"github.com/firemq/firemq/internal/vfs"
)

// diskMaker returns a prepared directory, which calls saving between the steps that replace the owner
// file. image keeps what a crash at the time of its call would leave.
type diskMaker func(t *testing.T, saving func()) (disk vfs.FS, image func(seed uint64) func() vfs.FS)

func newStandaloneDisk(t *testing.T, saving func()) (vfs.FS, func(uint64) func() vfs.FS) {
	disk := prepare(t, vfs.NewMem())
	check := func(op vfs.Op) error {
		if op.Kind == vfs.OpRename && strings.Contains(op.Name, backup.OwnerFile) || op.Kind == vfs.OpSyncDir && op.Name == testDir {
			saving()
		}
		return nil
	}
	return &vfs.Faults{FS: disk, Check: check}, func(seed uint64) func() vfs.FS {
		left := disk.Crash(seed)
		return func() vfs.FS { return left }
	}
}

func newClusterDisk(t *testing.T, saving func()) (vfs.FS, func(uint64) func() vfs.FS) {
	log := newSimLog(t, nil)
	log.saving = saving
	return prepare(t, log.fs), func(uint64) func() vfs.FS {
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
	saving func()

	mu      sync.Mutex
	entries [][]byte
}

func newSimLog(t *testing.T, entries [][]byte) *simLog {
	l := &simLog{disk: vfs.NewMem(), saving: func() {}}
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
		l.saving()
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
