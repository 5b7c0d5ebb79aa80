package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/firemq/firemq/broker/definitions"
	"github.com/firemq/firemq/internal/offload"
	"github.com/firemq/firemq/internal/vfs"
)

// IndexRepair is the part of RepairOptions for the index of offloaded stream segments.
type IndexRepair struct {
	BucketURL string
	// InBucket returns the closed segments that the bucket has. Its type is internal to FireMQ.
	InBucket func() ([]offload.File, error)
	// DiscardOffloaded replaces an unusable index with an empty one, which loses the offloaded messages.
	DiscardOffloaded bool
}

// planIndex sets d.rebuilt if the index has to be replaced, and describes that.
func (d *Dir) planIndex(opt IndexRepair) (steps []string, _ error) {
	if opt.InBucket == nil && !opt.DiscardOffloaded {
		return nil, nil
	}
	marker, err := definitions.ReadMarker(d.FS, d.path(nodeFile))
	if err != nil {
		return nil, err
	}
	stored, err := offload.OpenIndex(d.FS, d.Path, marker.RequiresIndex())
	damaged := errors.Is(err, offload.ErrDamaged)
	rebuilt := offload.NewIndex(vfs.NewMem(), "/")
	switch {
	case damaged && opt.DiscardOffloaded:
		d.rebuilt = rebuilt
		return []string{"the index of offloaded stream segments is replaced by an empty one; their messages are lost"}, nil
	case damaged:
		stored = rebuilt
	case err != nil:
		return nil, err
	case opt.DiscardOffloaded:
		return nil, errors.New(`the index of offloaded stream segments is intact and was not discarded; if the bucket is lost, ` +
			`start the broker with a new one, and run "firemq ctl bucket take-over" and "firemq ctl acknowledge-losses"`)
	case marker.Format > 0 && !marker.RequiresIndex(): // it has never offloaded
		return nil, nil
	}
	absent, err := d.absentSegments(opt, stored)
	if err != nil || len(absent) == 0 && !damaged {
		return nil, err
	}
	d.rebuilt = rebuilt
	step := fmt.Sprintf("the index of offloaded stream segments is rebuilt from %s (segments added: %d)", opt.BucketURL, len(absent))
	return []string{step}, rebuilt.Add(slices.AppendSeq(absent, stored.Listing().Files()))
}

// absentSegments returns the segments that only the bucket knows. Some may have expired since its
// newest point, and the next start removes those again.
func (d *Dir) absentSegments(opt IndexRepair, stored *offload.Index) ([]offload.File, error) {
	segments, err := opt.InBucket()
	if err != nil {
		return nil, fmt.Errorf("cannot rebuild the index of offloaded stream segments from %s: %w", opt.BucketURL, err)
	}
	local, err := d.FS.List(d.path(offload.Dir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	slices.Sort(local)
	return slices.DeleteFunc(segments, func(f offload.File) bool {
		_, isLocal := slices.BinarySearch(local, f.Name)
		_, isIndexed := stored.Lookup(f.Name)
		return isLocal || isIndexed
	}), nil
}

func (d *Dir) saveRebuilt(url string) error {
	if d.rebuilt == nil {
		return nil
	}
	index := offload.NewIndex(d.FS, d.Path)
	index.SetBucket(url)
	return index.Add(slices.Collect(d.rebuilt.Listing().Files()))
}
