package points

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/firemq/firemq/internal/backup"
	"github.com/firemq/firemq/internal/bucket"
	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/offload"
	"github.com/firemq/firemq/internal/vfs"
)

// RestoreOptions configure History.Restore.
type RestoreOptions struct {
	// TakeOver makes the directory the owner of the prefix. Without it, a restore only reads.
	TakeOver bool
	// Download also writes the offloaded stream segments, so that the directory needs no bucket.
	Download bool
	// Resume continues an interrupted download, and keeps the download after an error unless the point is
	// unusable.
	Resume   bool
	Progress Progress
}

// Restore creates a data directory from a point; see backup.Fill.
func (h *History) Restore(ctx context.Context, p *Point, dir string, o RestoreOptions) error {
	written, advice := p, chooseAnother
	if _, indexed := p.files[backup.IndexFile]; indexed && o.Download {
		written, advice = p.withOffloaded(), advice+", or restore without --download"
	}
	var reusable func(name string) bool
	if o.Resume {
		reusable = func(name string) bool {
			_, needed := written.files[name]
			return needed
		}
	}
	return backup.Refill(dir, reusable, func(t *backup.Target) error {
		t.KeepOnError = t.Reused > 0
		if err := vfs.CheckSpace(vfs.OS{}, dir, max(written.Size()-t.Reused, 0)); err != nil {
			return fmt.Errorf("%w; restore to a larger volume", err)
		}
		marker, err := h.checkDataFormat(ctx, p)
		if err == nil && o.TakeOver {
			err = explainTakeOver(h.checkWriteAccess(ctx, p))
		}
		if err == nil {
			err = h.Download(ctx, written, vfs.OS{}, t.Path, o.Progress)
			t.KeepOnError = o.Resume && !isUnusable(err)
		}
		if err == nil && written != p {
			err = writeMarker(t, marker.WithoutIndex())
		}
		if isUnusable(err) {
			return fmt.Errorf("%w; %s", err, advice)
		}
		if err != nil {
			return err
		}
		if !o.TakeOver {
			return nil
		}
		path, err := t.Path(backup.OwnerFile)
		if err != nil {
			return err
		}
		return explainTakeOver(h.takeOver(ctx, p, vfs.OS{}, path))
	})
}

// checkWriteAccess tries the requests of a take-over before the download. Its object belongs to no writer,
// so it disturbs none.
func (h *History) checkWriteAccess(ctx context.Context, p *Point) error {
	key := objectID{sequence: p.ID.Sequence, writer: newWriterID()}.key()
	err := h.store.Put(ctx, key, bucket.Bytes([]byte{0}))
	if err != nil {
		return err
	}
	// A take-over needs no deletion, and makes a remaining object subject to the cleanup.
	_ = h.store.Delete(ctx, key)
	return h.store.List(ctx, dataDir, key, func(bucket.Object) error { return nil })
}

func explainTakeOver(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("cannot take over: %w; a restore without --take-over only reads the bucket", err)
}

func writeMarker(t *backup.Target, marker dataformat.Marker) error {
	path, err := t.Path(backup.FormatFile)
	if err != nil {
		return err
	}
	return vfs.WriteFile(vfs.OS{}, path, marker.Encode())
}

// checkDataFormat refuses a point that this release could download but not open.
func (h *History) checkDataFormat(ctx context.Context, p *Point) (node dataformat.Marker, err error) {
	content, err := h.readSmall(ctx, p.files[backup.FormatFile])
	if err != nil {
		return node, err
	}
	if err := json.Unmarshal(content, &node); err != nil {
		return node, fmt.Errorf("%w: its %s is malformed", errInvalid, backup.FormatFile)
	}
	if node.Format > dataformat.Newest {
		return node, fmt.Errorf("the data has format %d, and this release reads up to %d; use the release that wrote it", node.Format, dataformat.Newest)
	}
	if _, indexed := p.files[backup.IndexFile]; !indexed && node.RequiresIndex() {
		return node, fmt.Errorf("%w: %w", errInvalid, offload.ErrDamaged)
	}
	return node, nil
}

// takeOver repeats p as the newest point. That point is foreign to the previous owner, which then
// deletes nothing, and the directory's first writer continues from it.
func (h *History) takeOver(ctx context.Context, p *Point, fsys vfs.FS, ownerFile string) error {
	objects, err := listObjects(ctx, h.store)
	if err != nil {
		return err
	}
	current, err := List(ctx, h.store) // the download may have taken hours
	if err != nil {
		return err
	}
	owner := ownership{Known: claims{}}
	owner.takeOver(current, objects)
	owner.Sequence++
	id := ID{Sequence: owner.Sequence, Base: owner.Sequence, Writer: newWriterID(), Time: pointTime(time.Now())}
	owner.Known.add(id.Writer, id.Sequence)
	if err := owner.save(fsys, ownerFile); err != nil {
		return err
	}
	_, err = putPoint(ctx, h.store, id, owner.Known, 0, fileSet{}.changesTo(p.files))
	return err
}
