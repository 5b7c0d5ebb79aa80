package datadir

import (
	"errors"
	"io"
	"io/fs"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/backup"
	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/offload"
)

// listing is the directory of a running broker as a crash at one moment would leave it.
type listing struct {
	dir      *Dir
	files    []backup.File
	opened   map[string]openFile // the files that are replaced whole
	unpinAll func()              // until it is called, the broker removes no segment
	index    offload.Head
}

type openFile interface {
	io.ReaderAt
	io.Closer
}

// list must not overlap with Save.
//
// The order matters. A checkpoint needs definitions that are at least as new, and both need the
// journal up to their position. An open file keeps its content when the broker replaces it.
func (d *Dir) list(b *broker.Broker) (*listing, error) {
	streams, unpinStreams := b.PinStreams() // first, because it can wait for a long removal
	segments, unpin := b.PinJournal()
	l := &listing{dir: d, opened: map[string]openFile{}}
	l.unpinAll = func() {
		unpin()
		unpinStreams()
	}
	for _, name := range []string{nodeFile, checkpointFile, catalogFile, definitionsFile} {
		f, err := d.FS.Open(d.path(name))
		if errors.Is(err, fs.ErrNotExist) && name != nodeFile {
			continue
		}
		var size int64
		if err == nil {
			l.opened[name] = f
			size, err = f.Size()
		}
		if err != nil {
			l.release()
			return nil, err
		}
		l.files = append(l.files, backup.File{Name: name, Size: size})
	}
	l.addIndex()
	for _, f := range segments() {
		l.files = append(l.files, backup.File{Name: journalDir + "/" + f.Name, Size: f.Size, Segment: true})
	}
	for _, f := range streams() {
		l.files = append(l.files, backup.File{Name: broker.StreamDir + "/" + f.Name, Size: f.Size, Segment: true})
	}
	return l, nil
}

func (l *listing) release() {
	for _, f := range l.opened {
		f.Close()
	}
	l.unpinAll()
}

// with passes the content of a listed file to use.
func (l *listing) with(name string, use func(io.ReaderAt) error) error {
	if f := l.opened[name]; f != nil {
		return use(f)
	}
	f, err := l.dir.FS.Open(l.dir.path(name))
	if err != nil {
		return err
	}
	defer f.Close()
	return use(f)
}

// Snapshot captures the directory of a running broker as a crash at this moment would leave it. It
// must not overlap with Save.
func (d *Dir) Snapshot(b *broker.Broker) (*backup.Snapshot, error) {
	l, err := d.list(b)
	if err != nil {
		return nil, err
	}
	s := &backup.Snapshot{Release: l.release}
	for _, f := range l.files {
		s.Files = append(s.Files, replica.File{Name: f.Name, Size: f.Size})
	}
	s.Send = func(f replica.File, from int64, w io.Writer) error {
		if f.Size == 0 {
			return nil
		}
		if opened := l.opened[f.Name]; opened != nil { // Windows cannot replace an open file
			defer delete(l.opened, f.Name)
			defer opened.Close()
		}
		return l.with(f.Name, func(content io.ReaderAt) error { return replica.CopyRange(w, content, from, f.Size) })
	}
	return s, nil
}
