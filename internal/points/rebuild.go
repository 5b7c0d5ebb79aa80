package points

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/firemq/firemq/internal/offload"
	"github.com/firemq/firemq/internal/vfs"
)

// Segments returns the stream segments that a data directory can have offloaded, for the repair of its
// index. It reads the directory's last point up to a time, or the newest if at is zero.
func (h *History) Segments(ctx context.Context, fsys vfs.FS, ownerFile string, at time.Time) ([]offload.File, error) {
	owner, err := readOwnership(fsys, ownerFile)
	if err != nil {
		return nil, fmt.Errorf(`%s: %w; use "firemq restore" instead`, ownerFile, err)
	}
	id, err := h.lastOwn(&owner, at)
	if err != nil {
		return nil, err
	}
	var index *offload.Listing
	p, err := h.load(ctx, id)
	if err == nil {
		index, err = h.readIndex(ctx, p, map[offload.Head]bool{})
	}
	if isUnusable(err) {
		return nil, fmt.Errorf("cannot read the point of %s: %w; %s", id.shownTime(), err, chooseAnother)
	}
	if err != nil {
		return nil, err
	}
	segments := slices.Collect(index.Files())
	for _, f := range p.files.closedSegments() { // a round of offloading may have followed the point
		if indexed, _ := index.Lookup(f.Name); indexed.Size() < f.Size() {
			segments = append(segments, f)
		}
	}
	return segments, nil
}

func (h *History) lastOwn(owner *ownership, at time.Time) (ID, error) {
	ids, err := h.candidates(at, "")
	if err != nil {
		return ID{}, err
	}
	ids = slices.DeleteFunc(ids, func(id ID) bool { return !owner.Known.cover(id) || id.Sequence <= owner.Acquired })
	if len(ids) == 0 {
		return ID{}, errors.New(`the restore points belong to another data directory; check the URL, or use "firemq restore" instead`)
	}
	if !owner.hasNewestIn(ids) && at.IsZero() {
		return ID{}, errors.New("the bucket lacks this directory's newest restore points; check the URL, or accept an older point with --at")
	}
	return ids[len(ids)-1], nil
}

// closedSegments omits the last segment of each stream. A name begins with the stream's ID and a hyphen.
func (set fileSet) closedSegments() (closed []offload.File) {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(set)), func(name string) bool {
		return !strings.HasPrefix(name, offload.Dir+"/") || !strings.HasSuffix(name, ".seg")
	})
	for i := 1; i < len(names); i++ {
		f := set[names[i-1]]
		if stream, _, _ := strings.Cut(f.Name, "-"); strings.HasPrefix(names[i], stream+"-") {
			closed = append(closed, f.offloaded())
		}
	}
	return closed
}
