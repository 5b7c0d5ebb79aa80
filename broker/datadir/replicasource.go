package datadir

import (
	"context"
	"io"
	"path"

	"github.com/firemq/firemq/internal/backup"
	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/offload"
)

// replicaCapture is the backup.Capture of a cluster's leader. The files at any index of the log are
// what a failover could find.
type replicaCapture struct {
	*pinned
	store  *replica.Store
	stored map[string]replica.File // by name; immutable
}

func (s *backupSource) captureReplica(fsys *replica.FS) (backup.Capture, error) {
	if err := s.dir.UpgradeFormat(); err != nil {
		return nil, err
	}
	c := &replicaCapture{pinned: newPinned(s.broker), store: fsys.Store(), stored: map[string]replica.File{}}
	for _, stored := range c.store.PinEach() {
		if path.Ext(stored.Name) == ".tmp" {
			c.store.Unpin(stored.ID)
			continue
		}
		ext := path.Ext(stored.Name)
		f := backup.File{Name: stored.Name, Size: stored.Length(), Segment: ext == ".seg" || ext == offload.LogSuffix}
		if !f.Segment {
			f.Version = stored.ID
		}
		c.stored[f.Name] = stored
		c.add(f, func() { c.store.Unpin(stored.ID) })
	}
	return c, nil
}

func (c *replicaCapture) AwaitCommit(ctx context.Context) error {
	return c.broker.StoredFiles().AwaitCommit(ctx)
}

func (c *replicaCapture) Read(f backup.File, from, to int64, w io.Writer) error {
	return c.explain(f, c.store.CopyContentRange(c.stored[f.Name], from, to, w))
}

// Check fails on local damage, which the node then repairs from another one.
func (c *replicaCapture) Check(f backup.File, after backup.Mark, pace io.Writer) (backup.Mark, error) {
	stored := c.stored[f.Name]
	err := c.store.VerifyAfter(stored, after.Size, after.Sum, pace)
	return backup.Mark{Size: stored.Size, Sum: stored.Sum}, c.explain(f, err)
}

// explain recognizes the error for a file that the broker has removed.
func (c *replicaCapture) explain(f backup.File, err error) error {
	current, _ := c.store.Lookup(f.Name)
	if err != nil && current.ID != c.stored[f.Name].ID {
		return backup.ErrGone
	}
	return err
}
