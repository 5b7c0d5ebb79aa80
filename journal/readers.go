package journal

import (
	"sync"

	"github.com/firemq/firemq/internal/vfs"
)

// MaxOpenFiles is the most file descriptors that a Journal uses at one time, whatever the number
// of segments and readers: readerSlots for reading, the others for writing segments, spare files
// and checkpoints and for syncing the directory.
const MaxOpenFiles = readerSlots + 8

const readerSlots = 8

// readerPool has the descriptors for reading. A read takes any idle slot, so a slow one delays others
// only if all slots are busy.
type readerPool struct {
	mu    sync.Mutex // taken after segment.mu; not held during a read
	idle  sync.Cond  // a slot has become idle
	slots [readerSlots]readerSlot
	next  int // where the search for a slot to reassign begins
}

// readerSlot holds at most one descriptor. While it is busy, its user owns the other fields.
type readerSlot struct {
	busy  bool
	owner *segment
	file  vfs.File
}

func (r *readerSlot) close() {
	if r.file != nil {
		r.file.Close() // read-only: an error loses nothing
	}
	r.owner, r.file = nil, nil
}

// acquire waits for an idle slot, and prefers one that has the file of s open.
func (p *readerPool) acquire(s *segment) *readerSlot {
	p.mu.Lock()
	defer p.mu.Unlock()
	for {
		var best *readerSlot
		for i := range readerSlots {
			r := &p.slots[(p.next+i)%readerSlots]
			if !r.busy && (best == nil || r.owner == s) {
				best = r
			}
		}
		if best != nil {
			p.next = (p.next + 1) % readerSlots
			best.busy = true
			return best
		}
		p.idle.Wait()
	}
}

func (p *readerPool) release(r *readerSlot) {
	p.mu.Lock()
	defer p.mu.Unlock()
	r.busy = false
	p.idle.Signal()
}

// withFile calls use with the segment's file. After an error the next call opens the file again.
func (s *segment) withFile(use func(vfs.File) error) error {
	r := s.readers.acquire(s)
	defer s.readers.release(r)
	if r.owner != s {
		r.close()
		f, err := s.fs.Open(s.name)
		if err != nil {
			return err
		}
		r.owner, r.file = s, f
	}
	err := use(r.file)
	if err != nil {
		r.close()
	}
	return err
}

// releaseFile closes the segment's idle descriptors. All are idle while s.mu is write-locked.
func (s *segment) releaseFile() {
	p := s.readers
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range p.slots {
		if r := &p.slots[i]; !r.busy && r.owner == s {
			r.close()
		}
	}
}

// readAt fills p from the segment's file. A short read is an error.
func (s *segment) readAt(p []byte, off int64) error {
	return s.withFile(func(f vfs.File) error { return vfs.ReadFull(f, p, off) })
}
