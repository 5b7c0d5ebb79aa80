package datadir

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"path"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/backup"
	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/offload"
	"github.com/firemq/firemq/internal/shell"
)

// openTier reads the index of offloaded segments. Without it, recovery would take them for lost.
func (d *Dir) openTier(o *broker.Options) error {
	index, err := offload.OpenIndex(o.FS, d.Path, d.marker.RequiresIndex())
	if d.rebuilt != nil {
		index, err = d.rebuilt, nil
	}
	if errors.Is(err, offload.ErrDamaged) {
		return fmt.Errorf("data directory %s was not changed: %w; rebuild it with: %s",
			d.Path, err, shell.Join("firemq", "repair", "--data", d.Path, "--bucket", "URL"))
	}
	if err != nil {
		return fmt.Errorf("read the index of offloaded stream segments: %w", err)
	}
	d.Tier = offload.NewTier(index, d.Bucket)
	o.Offloading = broker.Offloading{Tier: d.Tier, MayOffload: d.mayOffload, RecordOffloaded: d.recordOffloaded}
	return nil
}

// recordOffloaded raises the format after the index exists, because that format requires one.
func (d *Dir) recordOffloaded(files []offload.File) error {
	index := d.Tier.Index
	if err := index.Add(nil); err != nil {
		return err
	}
	if err := index.WithReserve(d.UpgradeFormat); err != nil {
		return err
	}
	return index.Add(files)
}

type memoryFile struct{ *bytes.Reader }

func (memoryFile) Close() error { return nil }

// addIndex lists the committed part of the index. The head comes from memory, so that it matches the log.
func (l *listing) addIndex() {
	l.index, _ = l.dir.Tier.Index.Head()
	if l.index.Log == "" {
		return
	}
	head := l.index.Encode()
	l.opened[backup.IndexFile] = memoryFile{bytes.NewReader(head)}
	l.files = append(l.files,
		backup.File{Name: backup.IndexFile, Size: int64(len(head))},
		backup.File{Name: path.Join(offload.Dir, l.index.Log), Size: l.index.Size, Segment: true})
}

// checkIndex is Check for the log of the index. A repair needs an intact copy in the bucket, so it
// replaces a damaged log with the records in memory.
func (c *localCapture) checkIndex(f backup.File, after backup.Mark) (backup.Mark, error) {
	var read offload.Head
	if after.Size <= f.Size {
		read.Size, read.Sum = after.Size, after.Sum
	}
	err := c.with(f, func(content io.ReaderAt) error { return replica.CopyRange(&read, content, read.Size, f.Size) })
	if err == nil && read.Sum == c.listing.index.Sum {
		return backup.Mark{Size: read.Size, Sum: read.Sum}, nil
	}
	index := c.listing.dir.Tier.Index
	if current, _ := index.Head(); current.Log == c.listing.index.Log {
		if err := index.Rewrite(); err != nil {
			return after, err
		}
	}
	return after, backup.ErrGone
}
