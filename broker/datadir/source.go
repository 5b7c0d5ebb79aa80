package datadir

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"path"
	"sync"

	"github.com/cespare/xxhash/v2"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/internal/backup"
	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/offload"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/journal"
)

// BackupSource returns the directory for continuous backup. b must have been opened from it. The
// caller of Save holds saving.
func (d *Dir) BackupSource(b *broker.Broker, saving sync.Locker) backup.Source {
	return &backupSource{dir: d, broker: b, saving: saving}
}

type backupSource struct {
	dir    *Dir
	broker *broker.Broker
	saving sync.Locker
}

func (s *backupSource) Revision() uint64 {
	_, offloads := s.dir.Tier.Index.Head()
	return s.broker.StoredFiles().Committed() + s.dir.saves.Load() + offloads
}

func (s *backupSource) Capture() (backup.Capture, error) {
	if replicated, ok := s.dir.FS.(*replica.FS); ok {
		return s.captureReplica(replicated)
	}
	s.saving.Lock()
	defer s.saving.Unlock()
	l, err := s.dir.list(s.broker)
	if err != nil {
		return nil, err
	}
	defer l.unpinAll()
	c := &localCapture{pinned: newPinned(s.broker), listing: l}
	stored := s.broker.StoredFiles()
	for _, f := range l.files {
		switch {
		case !f.Segment:
			var versionErr error
			f.Version, versionErr = s.version(f, l.opened[f.Name])
			err = errors.Join(err, versionErr)
			c.add(f, func() { l.opened[f.Name].Close() })
		case path.Dir(f.Name) == journalDir:
			c.add(f, stored.PinJournalFile(path.Base(f.Name)))
		default:
			c.add(f, stored.PinStreamFile(path.Base(f.Name)))
		}
	}
	if err != nil {
		c.Release()
		return nil, err
	}
	return c, nil
}

// version changes when a file is replaced. A checkpoint, the catalog and the head of the index end with
// a checksum, and node.json is short.
func (s *backupSource) version(f backup.File, content io.ReaderAt) (uint64, error) {
	if f.Name == definitionsFile {
		return s.dir.saves.Load(), nil
	}
	const tailBytes = 256
	sum := xxhash.New()
	err := replica.CopyRange(sum, content, max(f.Size-tailBytes, 0), f.Size)
	return sum.Sum64(), err
}

// pinned is the part of backup.Capture that a standalone broker and a cluster share.
type pinned struct {
	broker *broker.Broker
	files  []backup.File

	mu    sync.Mutex
	unpin map[string]func() // by name; guarded by mu
}

func newPinned(b *broker.Broker) *pinned { return &pinned{broker: b, unpin: map[string]func(){}} }

func (p *pinned) add(f backup.File, unpin func()) {
	p.files = append(p.files, f)
	p.unpin[f.Name] = unpin
}

func (p *pinned) Files() []backup.File { return p.files }

func (p *pinned) Unpin(f backup.File) {
	p.mu.Lock()
	unpin := p.unpin[f.Name]
	delete(p.unpin, f.Name)
	p.mu.Unlock()
	if unpin != nil {
		unpin()
	}
}

func (p *pinned) Release() {
	for _, f := range p.files {
		p.Unpin(f)
	}
}

// localCapture is the backup.Capture of a standalone broker.
type localCapture struct {
	*pinned
	listing *listing
}

// AwaitCommit returns at once, because a listing has only committed bytes. Offloading can therefore
// free the disk while the journal waits for space.
func (c *localCapture) AwaitCommit(context.Context) error { return nil }

// with is listing.with for a file that may no longer be pinned. The journal renames a segment before
// it overwrites it, so the bytes are valid if the name still exists afterwards.
func (c *localCapture) with(f backup.File, use func(io.ReaderAt) error) error {
	err := c.listing.with(f.Name, use)
	after := c.listing.with(f.Name, func(io.ReaderAt) error { return nil })
	if errors.Is(after, fs.ErrNotExist) {
		return backup.ErrGone
	}
	if after != nil {
		return after
	}
	return err
}

func (c *localCapture) Read(f backup.File, from, to int64, w io.Writer) error {
	return c.with(f, func(content io.ReaderAt) error { return replica.CopyRange(w, content, from, to) })
}

// Check verifies only segments. Recovery replaces a damaged checkpoint or catalog without a loss.
func (c *localCapture) Check(f backup.File, after backup.Mark, pace io.Writer) (backup.Mark, error) {
	mark := backup.Mark{Size: f.Size}
	if !f.Segment {
		return mark, nil
	}
	if path.Ext(f.Name) == offload.LogSuffix {
		return c.checkIndex(f, after)
	}
	intactUpTo := stream.IntactUpTo
	if path.Dir(f.Name) == journalDir {
		intactUpTo = journal.IntactUpTo
	}
	return mark, c.with(f, func(content io.ReaderAt) error {
		reader := &pacedReader{content: content, pace: pace}
		section := io.NewSectionReader(reader, 0, f.Size)
		from := min(after.Size, f.Size)
		end := intactUpTo(path.Base(f.Name), section, from)
		if end == from && from > 0 && end < f.Size { // a cluster's mark can be within a record
			end = intactUpTo(path.Base(f.Name), section, 0)
		}
		if reader.err == nil && end < f.Size {
			return &backup.DamageError{Offset: end}
		}
		return reader.err
	})
}

// pacedReader also remembers its first error, which must not pass for damage.
type pacedReader struct {
	content io.ReaderAt
	pace    io.Writer
	err     error
}

func (r *pacedReader) ReadAt(p []byte, off int64) (int, error) {
	if r.err == nil {
		r.err = vfs.ReadFull(r.content, p, off)
	}
	if r.err == nil {
		_, r.err = r.pace.Write(p)
	}
	if r.err != nil {
		return 0, r.err
	}
	return len(p), nil
}
