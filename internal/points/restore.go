package points

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/firemq/firemq/internal/backup"
	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/offload"
	"github.com/firemq/firemq/internal/vfs"
)

// RestoreOptions configure History.Restore.
type RestoreOptions struct {
	// TakeOver makes the directory the owner of the prefix. Without it, a restore only reads.
	TakeOver bool
	Overrides
	URL    string            // of the bucket
	Notify func(text string) // gets the warnings of a take-over; may be nil

	// Download also writes the offloaded stream segments, so that the directory needs no bucket.
	Download bool
	// Resume continues an interrupted download, and keeps the download after an error unless the point is
	// unusable.
	Resume   bool
	Progress Progress
}

// Restore creates a data directory from a point; see backup.Fill.
func (h *History) Restore(ctx context.Context, p *Point, dir string, o RestoreOptions) error {
	if o.Notify == nil {
		o.Notify = func(string) {}
	}
	written, advice := p, chooseAnother
	_, indexed := p.files[backup.IndexFile]
	if indexed && o.Download {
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
		download := func(ctx context.Context) error {
			err := h.Download(ctx, written, vfs.OS{}, t.Path, o.Progress)
			t.KeepOnError = o.Resume && !isUnusable(err)
			return err
		}
		check := &takeOverCheck{Overrides: o.Overrides, before: h, known: func() claims { return claims{} }, notify: o.Notify}
		switch {
		case err != nil:
		case o.TakeOver:
			err = check.duringRestore(ctx, p, download)
		default:
			err = download(ctx)
		}
		if err == nil && written != p {
			err = writeMarker(t, marker.WithoutIndex())
		} else if err == nil && indexed {
			err = recordURL(t, o.URL)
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
		return explainTakeOver(check.finishRestore(ctx, p, o.URL, path))
	})
}

// recordURL tells the index where its segments are, because the bucket may have moved since the point.
func recordURL(t *backup.Target, url string) error {
	path, err := t.Path(backup.IndexFile)
	if err != nil {
		return err
	}
	content, err := vfs.ReadFile(vfs.OS{}, path, maxLineBytes)
	if err != nil {
		return err
	}
	head, err := offload.ParseHead(content)
	if err != nil || head.Bucket == url {
		return err
	}
	head.Bucket = url
	return vfs.WriteFile(vfs.OS{}, path, head.Encode())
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
