package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/internal/vfs"
)

const (
	reserveBytes = 96 << 20
	// The reserve is spent before a write fails, because some file systems fail only at the fsync.
	spendBelow = 8 << 20

	// reserveInodes exceeds inodeMargin, so that a new leader can also create the files of its recovery.
	reserveInodes      = 48
	spendInodesBelow   = 8
	restoreInodesAbove = 256
)

// reserve is the node's file system with a preallocated file and a directory of empty ones. If another
// program takes all bytes or inodes, they are deleted, so that consumers can still ack messages and
// free space.
type reserve struct {
	vfs.OS
	path string
	mu   sync.Mutex   // a caller of adjust must wait until a concurrent deletion has freed the space
	held atomic.Int64 // the file's size; changes under mu

	inodesDir  string
	heldInodes atomic.Int64 // the number of empty files; changes under mu
}

func newReserve(dir string) *reserve {
	r := &reserve{path: filepath.Join(dir, reserveFile), inodesDir: filepath.Join(dir, inodesDir)}
	names, _ := r.List(r.inodesDir) // there are none before the first start
	r.heldInodes.Store(int64(len(names)))
	return r
}

// adjustInodes is adjust for the empty files.
func (r *reserve) adjustInodes(free int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if free < spendInodesBelow {
		os.RemoveAll(r.inodesDir)
		r.heldInodes.Store(0)
	}
	if r.heldInodes.Load() == reserveInodes || free <= restoreInodesAbove {
		return
	}
	err := os.MkdirAll(r.inodesDir, 0o700)
	for i := 0; i < reserveInodes && err == nil; i++ {
		err = os.WriteFile(filepath.Join(r.inodesDir, strconv.Itoa(i)), nil, 0o600)
	}
	names, _ := r.List(r.inodesDir)
	r.heldInodes.Store(int64(len(names)))
}

// adjust deletes the file when the free space runs out, and restores it when there is plenty.
func (r *reserve) adjust(free int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if free < spendBelow {
		os.Remove(r.path)
	}
	var size int64
	if info, err := os.Stat(r.path); err == nil {
		size = info.Size()
	}
	if size < reserveBytes && free >= DiskHeadroom+4*reserveBytes {
		size = r.create()
	}
	r.held.Store(size)
}

// create returns the size of the new file.
func (r *reserve) create() int64 {
	f, err := os.OpenFile(r.path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return 0
	}
	if errors.Join(vfs.Allocate(f, reserveBytes), f.Close()) != nil {
		os.Remove(r.path)
		return 0
	}
	return reserveBytes
}

func (n *Node) keepReserve() {
	for pause := time.Duration(0); sleep(n.ctx, pause); pause = reportInterval {
		n.reserve.adjust(n.cfg.FreeSpace())
		if free := n.cfg.Resources().InodesFree; free != nil {
			n.reserve.adjustInodes(*free)
		}
	}
}

// retry repeats an operation that failed on a full disk, after giving up the reserve.
func retry[T any](r *reserve, do func() (T, error)) (T, error) {
	result, err := do()
	if vfs.Full(err) {
		r.adjust(0)
		return do()
	}
	return result, err
}

func (r *reserve) Create(name string) (vfs.File, error) {
	f, err := r.OS.Create(name)
	if vfs.Full(err) && r.heldInodes.Load() > 0 { // the error does not say which resource is exhausted
		r.adjustInodes(0)
	}
	if vfs.Full(err) {
		f, err = retry(r, func() (vfs.File, error) { return r.OS.Create(name) })
	}
	return r.wrap(f, err)
}

func (r *reserve) OpenWrite(name string) (vfs.File, error) { return r.wrap(r.OS.OpenWrite(name)) }

func (r *reserve) wrap(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return reservedFile{f, r}, nil
}

type reservedFile struct {
	vfs.File
	reserve *reserve
}

// Unwrap serves vfs.StartWriteback and vfs.AwaitWriteback.
func (f reservedFile) Unwrap() vfs.File { return f.File }

func (f reservedFile) WriteAt(p []byte, off int64) (int, error) {
	return retry(f.reserve, func() (int, error) { return f.File.WriteAt(p, off) })
}
