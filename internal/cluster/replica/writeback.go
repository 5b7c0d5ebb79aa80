package replica

import "github.com/firemq/firemq/internal/vfs"

// The files share a device with the Raft log, so a commit waits behind any burst of their dirty pages.
// The kernel, or another program's sync, can cause such a burst at any time. The store therefore
// writes data back as it arrives. It defers that only while files are being removed soon after they
// were written, as when consumers keep up, because those bytes need never reach the device.

const (
	// minWriteback takes a cloud volume 4 ms.
	minWriteback = 512 << 10
	// shortLife is the distance in bytes by which checkpoints trail the log under heavy traffic.
	shortLife = 64 << 20
	// A short-lived file defers deferFactor times its size, which bridges a file that lives longer.
	deferFactor, maxDeferred = 3, 96 << 20
)

// writeback decides when applied bytes go to the device. Its clock is the number of bytes applied.
// The goroutine that calls Apply owns it.
type writeback struct {
	now, deferUntil int64
	lastWrite       map[uint64]int64 // by ID, of current files
}

// wrote records an append of size bytes to f, and returns the range to write back, which may be empty.
func (w *writeback) wrote(f File, size int64) (from, to int64) {
	w.now += size
	w.lastWrite[f.ID] = w.now
	if w.now <= w.deferUntil {
		return 0, 0
	}
	return f.Size &^ (minWriteback - 1), (f.Size + size) &^ (minWriteback - 1)
}

func (w *writeback) removed(f File) {
	at, written := w.lastWrite[f.ID]
	delete(w.lastWrite, f.ID)
	if written && w.now-at < shortLife {
		w.deferUntil = min(max(w.deferUntil, w.now)+deferFactor*f.Size, w.now+maxDeferred)
	}
}

// syncGradually writes a file in steps before its fsync, so that a commit of the Raft log waits for
// one step instead of the whole file. A step is at least what the store received during the previous
// one. Otherwise checkpoints would fall behind, and the log would grow.
func (s *Store) syncGradually(h vfs.File, f File) error {
	step := int64(minWriteback)
	for from := max(0, s.copyOf(f.ID).synced); from+step < s.copyOf(f.ID).written; {
		before := s.Used()
		if err := vfs.AwaitWriteback(h, from, from+step); err != nil {
			return err
		}
		from += step
		step = max(minWriteback, s.Used()-before)
	}
	return h.Sync()
}
