package journal

import (
	"errors"
	"io"
	"path/filepath"

	"github.com/firemq/firemq/internal/vfs"
)

// An earlier process may have written a commit without syncing it, or its fsync may have failed. The
// commit is replayed all the same, so Open first makes it durable. A later commit proves that all
// earlier ones were synced, so this work does not depend on the size of the log.

// secure writes the last commit of the last segment again, with anything that follows it.
func (j *Journal) secure(s *segment, sc *scan) error {
	if j.o.NoSync || j.replica != nil || j.o.inspect || sc.newer != 0 {
		return nil
	}
	from := sc.batch
	unchanged := func(content *io.SectionReader) bool {
		for _, r := range sc.runs {
			if r.to > from && IntactUpTo(filepath.Base(s.name), content, max(r.from, from)) < r.to {
				return false
			}
		}
		return true
	}
	unmapped := false
	unmap := func() {
		sc.release()
		unmapped = true
	}
	err := vfs.Rewrite(j.o.FS, s.name, vfs.Unproven{From: from, To: max(sc.end, sc.headsEnd), Intact: unchanged, Unmap: unmap})
	if unmapped {
		err = errors.Join(err, sc.load(s))
	}
	return err
}

// secureNames makes the renames and removals of an earlier process durable. A file that was renamed
// to the spare must not get a new header while a crash can bring back its old name.
func (j *Journal) secureNames() error {
	names, err := listFiles(j.o.FS, j.o.Dir)
	if err != nil || len(names) == 0 || j.o.NoSync {
		return err
	}
	return j.o.FS.SyncDir(j.o.Dir)
}

// erase zeroes the intact records of an unfinished commit, which would come back to life once new
// records reach up to them.
//
// The head of the last one stays until the rest is durable. If the first fsync fails, that head makes
// the next start write the zeros before it again. Without its checksum, the record is not intact.
func (j *Journal) erase(s *segment, sc *scan) error {
	const checksumBytes = 8
	f, err := j.o.FS.OpenWrite(s.name)
	if err != nil {
		return err
	}
	err = syncZeros(f, sc.end, sc.lastStart+checksumBytes)
	if err == nil {
		err = syncZeros(f, sc.lastStart, sc.intactEnd)
	}
	return errors.Join(err, f.Close())
}

func syncZeros(f vfs.File, from, to int64) error {
	for ; from < to; from += int64(len(zeros)) {
		if _, err := f.WriteAt(zeros[:min(int64(len(zeros)), to-from)], from); err != nil {
			return err
		}
	}
	return f.Sync()
}
