package cluster

import (
	"os"
	"sync"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"

	"github.com/firemq/firemq/internal/vfs"
)

const (
	// DiskHeadroom is the free space that does not count as available to publishers. It covers the
	// next WAL file and the writes between two reports.
	DiskHeadroom = 128 << 20
	reserveBytes = 96 << 20 // one WAL file and some acks
)

// reserve is the node's file system with a preallocated file. If another program fills the disk, the
// file is deleted, so that consumers can still ack messages and free space.
type reserve struct {
	vfs.OS
	path string
	mu   sync.Mutex // a caller of adjust must wait until a concurrent deletion has freed the space
}

func newReserve(path string) *reserve { return &reserve{path: path} }

// adjust deletes the file when space runs out, and with create restores it when there is plenty.
// free excludes DiskHeadroom.
func (r *reserve) adjust(free int64, create bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if free <= 0 {
		os.Remove(r.path)
	}
	if !create || free < 4*reserveBytes {
		return
	}
	if f, err := os.OpenFile(r.path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600); err == nil {
		err = fileutil.Preallocate(f, reserveBytes, true)
		if f.Close(); err != nil {
			os.Remove(r.path)
		}
	}
}

func (n *Node) keepReserve() {
	for sleep(n.ctx, reportInterval) {
		n.reserve.adjust(n.cfg.Resources().DiskFree, true)
	}
}

// retry repeats an operation that failed on a full disk, after giving up the reserve.
func retry[T any](r *reserve, do func() (T, error)) (T, error) {
	result, err := do()
	if vfs.Full(err) {
		r.adjust(0, false)
		return do()
	}
	return result, err
}

func (r *reserve) Create(name string) (vfs.File, error) {
	return r.wrap(retry(r, func() (vfs.File, error) { return r.OS.Create(name) }))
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

func (f reservedFile) WriteAt(p []byte, off int64) (int, error) {
	return retry(f.reserve, func() (int, error) { return f.File.WriteAt(p, off) })
}
