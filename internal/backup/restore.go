package backup

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/firemq/firemq/internal/vfs"
)

// unfinished is the content of node.json during a restore. A broker refuses to start with it.
const unfinished = "An interrupted firemq restore left this directory. Empty it and restore again.\n"

const (
	// RestoredFile has the time of the restore that created a directory, in Unix ms.
	RestoredFile = "restored"
	// RewoundFile has the time at which a directory has lost its newest messages, in Unix ms. Streams
	// skip their offsets. RestoredFile cannot say that, because earlier releases have left it behind.
	RewoundFile = "rewound"

	stagedFormatFile = FormatFile + ".restoring"
	lockFile         = "firemq.lock"
	lostAndFound     = "lost+found" // in the root of a new file system
)

// HoldsData reports whether a restore would refuse dir. What a failed start or an interrupted restore
// has left does not count.
func HoldsData(dir string) (bool, error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil || WasInterrupted(dir) {
		return false, err
	}
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool {
		return e.Name() != lostAndFound && e.Name() != lockFile && e.Name() != FormatFile+".tmp"
	}), nil
}

// WasInterrupted reports whether a restore into dir has begun and not finished.
func WasInterrupted(dir string) bool {
	format, _ := vfs.ReadFile(vfs.OS{}, filepath.Join(dir, FormatFile), int64(len(unfinished)))
	return string(format) == unfinished
}

// Target is a data directory that is being restored.
type Target struct {
	Reused      int64 // the size of the files that Refill has kept
	KeepOnError bool  // for the writer to set, if a later Refill can continue

	dir     string
	created map[string]bool // the names in dir that an error removes
}

// Path returns where to write a file of the backup, and creates its directory.
func (t *Target) Path(name string) (string, error) {
	top, _, _ := strings.Cut(name, "/")
	switch top {
	case lostAndFound, lockFile, stagedFormatFile:
		return "", fmt.Errorf("%w: unexpected entry %q", ErrInvalid, name)
	case FormatFile:
		top, name = stagedFormatFile, stagedFormatFile
	}
	t.created[top] = true
	path := filepath.Join(t.dir, name)
	return path, vfs.OS{}.MakeDir(filepath.Dir(path))
}

func (t *Target) clear() (err error) {
	for name := range t.created {
		err = errors.Join(err, os.RemoveAll(filepath.Join(t.dir, name)))
	}
	return err
}

// Fill calls write, which must write and fsync the files of a backup. dir must not hold data. No
// broker opens it before it is complete, and an error leaves nothing in it.
func Fill(dir string, write func(*Target) error) error { return Refill(dir, nil, write) }

// Refill is Fill for a writer that verifies existing files. Of an interrupted restore, it keeps the files
// for whose names reusable returns true. reusable may be nil.
func Refill(dir string, reusable func(name string) bool, write func(*Target) error) (err error) {
	if err := refuseData(dir); err != nil {
		return err
	}
	_, err = os.Stat(dir)
	absent := errors.Is(err, fs.ErrNotExist)
	if err := (vfs.OS{}).MakeDir(filepath.Clean(dir)); err != nil {
		return err
	}
	// The lock tells a running restore from an interrupted one.
	lock, err := vfs.Lock(filepath.Join(dir, lockFile))
	if err != nil {
		return fmt.Errorf("cannot lock data directory %s: %w", dir, err)
	}
	if err := refuseData(dir); err != nil { // another process may have filled it before the lock
		lock.Close()
		return err
	}
	t := &Target{dir: dir, created: map[string]bool{}}
	err = t.fill(reusable, write)
	if err != nil && t.KeepOnError {
		lock.Close()
		return err
	}
	if err != nil && t.clear() == nil {
		os.Remove(filepath.Join(dir, FormatFile))
	}
	lock.Close()
	if err != nil {
		os.Remove(filepath.Join(dir, lockFile))
	}
	if err != nil && absent {
		os.Remove(dir)
	}
	return err
}

func refuseData(dir string) error {
	used, err := HoldsData(dir)
	if used {
		return fmt.Errorf("data directory %s is not empty and was not changed; restore into a new or empty directory", dir)
	}
	return err
}

// prune removes a file or the files of a directory, except the reusable ones.
func (t *Target) prune(top string, reusable func(name string) bool) error {
	return fs.WalkDir(os.DirFS(t.dir), top, func(name string, entry fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil || entry.IsDir() {
			return err
		}
		if !entry.Type().IsRegular() || !reusable(name) {
			return os.Remove(filepath.Join(t.dir, name))
		}
		info, err := entry.Info()
		if err == nil {
			t.Reused += info.Size()
		}
		return err
	})
}

func (t *Target) fill(reusable func(name string) bool, write func(*Target) error) (err error) {
	// An interrupted restore may have left these, and files of two backups must never mix.
	for _, name := range []string{"journal", "streams", "definitions.json", "losses.json", "losses.seen", OwnerFile, RestoredFile, RewoundFile} {
		t.created[name] = true
		if reusable == nil {
			err = errors.Join(err, os.RemoveAll(filepath.Join(t.dir, name)))
		} else {
			err = errors.Join(err, t.prune(name, reusable))
		}
	}
	if err != nil {
		return err
	}
	marker := filepath.Join(t.dir, FormatFile)
	if err := vfs.WriteFile(vfs.OS{}, marker, []byte(unfinished)); err != nil {
		return err
	}
	if err := write(t); err != nil {
		return err
	}
	if err := errors.Join(writeTime(t.dir, RestoredFile), MarkRewound(t.dir)); err != nil {
		return err
	}
	if err := (vfs.OS{}).Rename(filepath.Join(t.dir, stagedFormatFile), marker); err != nil {
		return err
	}
	return vfs.OS{}.SyncDir(t.dir)
}

func writeTime(dir, name string) error {
	return vfs.WriteFile(vfs.OS{}, filepath.Join(dir, name), fmt.Appendln(nil, time.Now().UnixMilli()))
}

// MarkRewound writes RewoundFile. It must precede the step that lets a broker open dir.
func MarkRewound(dir string) error { return writeTime(dir, RewoundFile) }

// KeepOffsets reverses MarkRewound before the first start.
func KeepOffsets(dir string) error {
	if err := os.Remove(filepath.Join(dir, RewoundFile)); err != nil {
		return fmt.Errorf("cannot keep the offsets of streams: %w; remove that file before the first start", err)
	}
	return vfs.OS{}.SyncDir(dir)
}

// Restore extracts an archive into dir; see Fill.
func Restore(r io.Reader, dir string) error {
	buffer := make([]byte, 256<<10)
	return Fill(dir, func(t *Target) error {
		return read(r, func(name string, content io.Reader) error {
			copyTo := func(w io.Writer) error {
				_, err := io.CopyBuffer(w, content, buffer)
				return err
			}
			if name == OwnerFile { // a cluster's archive has all replicated files
				return copyTo(io.Discard)
			}
			path, err := t.Path(name)
			if err != nil {
				return err
			}
			return vfs.WriteFileFrom(vfs.OS{}, path, copyTo)
		})
	})
}
