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

// readerSlot holds at most one descriptor for reading. A segment uses the slot of its number
// modulo readerSlots. A mapped segment needs it only while the mapping is made.
type readerSlot struct {
	mu    sync.Mutex // taken after segment.mu
	owner *segment
	file  vfs.File
}

func (r *readerSlot) close() {
	if r.file != nil {
		r.file.Close() // read-only: an error loses nothing
	}
	r.owner, r.file = nil, nil
}

// withFile calls use with the segment's file. After an error the next call opens the file again.
func (s *segment) withFile(use func(vfs.File) error) error {
	r := s.reader
	r.mu.Lock()
	defer r.mu.Unlock()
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

// releaseFile closes the segment's descriptor for reading, if it has one.
func (s *segment) releaseFile() {
	r := s.reader
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.owner == s {
		r.close()
	}
}

// readAt fills p from the segment's file. A short read is an error.
func (s *segment) readAt(p []byte, off int64) error {
	return s.withFile(func(f vfs.File) error { return vfs.ReadFull(f, p, off) })
}
