package offload

import (
	"crypto/rand"

	"github.com/firemq/firemq/internal/vfs"
)

// ReserveFile holds the disk space that offloading needs to free a full disk. A cluster has none, because
// its nodes keep space for small writes.
const ReserveFile = "reserve"

const (
	reserveBytes = 1 << 20
	// reserveStep is released just before a write, because other writers soon take what remains.
	reserveStep = 64 << 10
)

// Reserve creates or refills ReserveFile. It does no I/O if that is complete.
func (x *Index) Reserve() {
	x.writing.Lock()
	defer x.writing.Unlock()
	if _, replicated := x.fs.(vfs.Replicated); replicated || x.reserved {
		return
	}
	f, err := x.fs.OpenWrite(x.path(ReserveFile))
	if err != nil {
		f, err = x.fs.Create(x.path(ReserveFile))
	}
	if err != nil { // the next call tries again
		return
	}
	size, err := f.Size()
	if err == nil && size < reserveBytes {
		filler := make([]byte, reserveBytes-size)
		rand.Read(filler) // a file system may compress zeros
		_, err = f.WriteAt(filler, size)
	}
	x.reserved = finish(f, err) == nil
}

// WithReserve repeats a small write that offloading depends on, while it fails for lack of space.
func (x *Index) WithReserve(write func() error) error {
	x.writing.Lock()
	defer x.writing.Unlock()
	return x.withReserve(write)
}

func (x *Index) withReserve(write func() error) error {
	for {
		err := write()
		if !vfs.Full(err) || !x.shrinkReserve() {
			return err
		}
	}
}

func (x *Index) shrinkReserve() bool {
	f, err := x.fs.OpenWrite(x.path(ReserveFile))
	if err != nil {
		return false
	}
	x.reserved = false
	size, err := f.Size()
	if err == nil {
		err = f.Truncate(max(size-reserveStep, 0))
	}
	return finish(f, err) == nil && size > 0
}
