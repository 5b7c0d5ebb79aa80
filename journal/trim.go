package journal

import (
	"fmt"

	"github.com/firemq/firemq/internal/vfs"
)

// Trim truncates the file of a sealed and committed segment after its last record. A large record
// that did not fit can leave most of a preallocated file unused. Lock is not held.
func (j *Journal) Trim(number uint64) error {
	j.keeping.Lock() // the keeper must not reuse the file meanwhile
	defer j.keeping.Unlock()
	s := j.log.Load().find(number)
	if s == nil || j.dead.Load() {
		return nil
	}
	j.mu.Lock()
	u, end := j.usageOf(s), s.end
	j.mu.Unlock()
	if !u.Sealed || u.Disk == u.Records {
		return nil
	}
	// Without a seal, the rest of the file is not unused but damaged, and may still be repaired.
	err := j.read(s.base+uint64(end-sealBytes), func(h head, _ []byte) error {
		if h.kind != kindSeal {
			return ErrCorrupt
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("verify the end of %s: %w", s.name, err)
	}
	j.files.Lock()
	s.grows = true // even a failed call may shorten the file
	j.files.Unlock()
	defer j.kickKeeper()
	return j.truncate(s, end)
}

// skipsPreallocation reports whether the segment after cur should grow with its records. Large records
// gain little from a preallocated file and leave much of it unused, which on a nearly full disk would
// block publishers early. The reserve still guarantees space for settlements.
func (j *Journal) skipsPreallocation(cur *segment) bool {
	j.mu.Lock()
	large := cur.large
	j.mu.Unlock()
	hasSpace := func(bytes int64) bool { return vfs.CheckSpace(j.o.FS, j.o.Dir, bytes) == nil }
	// With too little space for the segment, the failed preallocation must report Low.
	return large && j.hasReserve.Load() && !hasSpace(8*j.segSize) && hasSpace(j.segSize+j.segSize/8)
}
