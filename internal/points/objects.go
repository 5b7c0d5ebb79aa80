package points

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"math"
	"slices"

	"github.com/firemq/firemq/internal/bucket"
)

// objectListing has the data objects of a bucket by writer, in ascending order. It keeps no keys,
// because offloaded streams can have millions of objects.
type objectListing map[string][]listedObject

type listedObject struct {
	sequence int64
	number   uint32
	state    uint32 // the size and the flags
}

const (
	archivedFlag = 1 << 31
	usedFlag     = 1 << 30 // set by a cleanup
	sizeMask     = usedFlag - 1
)

func (o listedObject) size() int64          { return int64(o.state & sizeMask) }
func (o listedObject) has(flag uint32) bool { return o.state&flag != 0 }

func compareObjects(a, b listedObject) int {
	return cmp.Or(cmp.Compare(a.sequence, b.sequence), cmp.Compare(a.number, b.number))
}

func splitKey(key string) (writer string, o listedObject, ok bool) {
	id, ok := parseObjectID(key)
	return id.writer, listedObject{sequence: id.sequence, number: uint32(id.number)}, ok && id.number <= math.MaxUint32
}

func listObjects(ctx context.Context, store bucket.Store) (objectListing, error) {
	l := objectListing{}
	err := store.List(ctx, dataDir, "", func(listed bucket.Object) error {
		writer, o, ok := splitKey(listed.Key)
		if !ok {
			return nil
		}
		o.state = uint32(min(max(listed.Size, 0), sizeMask))
		if listed.Archived {
			o.state |= archivedFlag
		}
		l[writer] = append(l[writer], o)
		return nil
	})
	for writer, objects := range l {
		slices.SortFunc(objects, compareObjects)
		l[writer] = slices.CompactFunc(objects, func(a, b listedObject) bool { return compareObjects(a, b) == 0 })
	}
	return l, err
}

// find returns nil for an object that is not listed.
func (l objectListing) find(key string) *listedObject {
	writer, o, ok := splitKey(key)
	i, found := slices.BinarySearchFunc(l[writer], o, compareObjects)
	if !ok || !found {
		return nil
	}
	return &l[writer][i]
}

var errTruncated = fmt.Errorf("%w: it is truncated", bucket.ErrCorrupt)

// check returns bucket.ErrNotFound, errTruncated or nil.
func (l objectListing) check(e extent) error {
	switch o := l.find(e.Object); {
	case o == nil || o.has(archivedFlag):
		return bucket.ErrNotFound
	case o.size() < e.Offset+e.Length:
		return errTruncated
	}
	return nil
}

func (l objectListing) all() iter.Seq2[objectID, listedObject] {
	return func(yield func(objectID, listedObject) bool) {
		for writer, objects := range l {
			for _, o := range objects {
				if !yield(objectID{o.sequence, writer, int64(o.number)}, o) {
					return
				}
			}
		}
	}
}

func (l objectListing) size() (bytes int64) {
	for _, o := range l.all() {
		bytes += o.size()
	}
	return bytes
}
