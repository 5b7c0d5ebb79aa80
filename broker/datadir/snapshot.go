package datadir

import (
	"errors"
	"io"
	"io/fs"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/backup"
	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/vfs"
)

// Snapshot captures the directory of a running broker as a crash at this moment would leave it. It
// must not overlap with Save.
//
// The order matters. A checkpoint needs definitions that are at least as new, and both need the
// journal up to their position. An open file keeps its content when the broker replaces it.
func (d *Dir) Snapshot(b *broker.Broker) (*backup.Snapshot, error) {
	segments, unpin := b.PinJournal()
	streams, unpinStreams := b.PinStreams()
	s, opened := &backup.Snapshot{}, map[string]vfs.File{}
	s.Release = func() {
		for _, f := range opened {
			f.Close()
		}
		unpin()
		unpinStreams()
	}
	for _, name := range []string{nodeFile, checkpointFile, catalogFile, definitionsFile} {
		f, err := d.FS.Open(d.path(name))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		var size int64
		if err == nil {
			opened[name] = f
			size, err = f.Size()
		}
		if err != nil {
			s.Release()
			return nil, err
		}
		s.Files = append(s.Files, replica.File{Name: name, Size: size})
	}
	for _, f := range segments() {
		s.Files = append(s.Files, replica.File{Name: journalDir + "/" + f.Name, Size: f.Size})
	}
	for _, f := range streams() {
		s.Files = append(s.Files, replica.File{Name: broker.StreamDir + "/" + f.Name, Size: f.Size})
	}
	s.Send = func(f replica.File, from int64, w io.Writer) (err error) {
		if f.Size == 0 {
			return nil
		}
		content := opened[f.Name]
		if delete(opened, f.Name); content == nil {
			if content, err = d.FS.Open(d.path(f.Name)); err != nil {
				return err
			}
		}
		defer content.Close()
		return replica.CopyRange(w, content, from, f.Size)
	}
	return s, nil
}
