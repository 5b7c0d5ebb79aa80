package cluster

import (
	"errors"
	"io"
	"io/fs"
	"path/filepath"
)

// Only a checkpoint frees the WAL and the removed files, so it must succeed on a full disk. A spare
// file holds the space for one state file. Unlike the reserve, no other write can take it.

const spareFile = "raft/state.spare"

// keepSpare makes the spare somewhat larger than the state file. Without the space for that, the next
// checkpoint tries again.
func (d *disk) keepSpare() {
	d.mu.Lock()
	defer d.mu.Unlock()
	size := d.stateSize.Load()
	f, err := d.fs.OpenWrite(d.path(spareFile))
	if errors.Is(err, fs.ErrNotExist) {
		f, err = d.fs.Create(d.path(spareFile))
	}
	if err != nil {
		return
	}
	defer f.Close()
	zeros := make([]byte, min(d.segmentBytes/8, 64<<10))
	want := size + size/4 + int64(d.segmentBytes/8)
	for have, err := f.Size(); err == nil && have < want; have += int64(len(zeros)) {
		_, err = f.WriteAt(zeros, have)
	}
}

// writeToSpare overwrites the spare with s, and makes it the state file. d.mu must be held.
func (d *disk) writeToSpare(s state) (size int64, err error) {
	f, err := d.fs.OpenWrite(d.path(spareFile))
	if err != nil {
		return 0, err
	}
	size, err = encodeChecked(io.NewOffsetWriter(f, 0), s.head(), s.Files)
	if err == nil {
		err = errors.Join(f.Truncate(size), f.Sync())
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return 0, err
	}
	if err := d.fs.Rename(d.path(spareFile), d.path(stateFile)); err != nil {
		return 0, err
	}
	return size, d.fs.SyncDir(filepath.Dir(d.path(stateFile)))
}
