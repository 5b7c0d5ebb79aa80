package points

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"slices"
	"time"

	"github.com/firemq/firemq/internal/vfs"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// claims has the highest sequence of each writer that belongs to a data directory.
type claims map[string]int64

func (c claims) cover(id ID) bool {
	highest, ok := c[id.Writer]
	return ok && id.Sequence <= highest
}

func (c claims) add(writer string, sequence int64) { c[writer] = max(c[writer], sequence) }

func (c claims) coverAll(ids []ID) bool {
	return !slices.ContainsFunc(ids, func(id ID) bool { return !c.cover(id) })
}

// foreign returns the traces that the claims do not cover, with the newest point last.
func (c claims) foreign(h *History) []ID { return slices.DeleteFunc(h.traces(), c.cover) }

// ownership is the content of backup.OwnerFile. A writer saves it before each upload and each cleanup.
// A copy of the directory therefore does not know the later points, and a deposed leader, which
// cannot save it, starts neither.
type ownership struct {
	Known    claims `json:"known"`
	Sequence int64  `json:"sequence"`           // the last one used
	Cleaned  int64  `json:"cleaned"`            // the sequence of the last cleanup
	Acquired int64  `json:"acquired,omitempty"` // the points up to this sequence may be another directory's
	// The points up to this sequence may have bytes that the journal has never committed.
	Uncommitted int64 `json:"uncommitted,omitempty"`

	// The time and the URL of a point that the bucket has acknowledged. It is the newest or the one before.
	Point  time.Time `json:"point,omitzero"`
	Bucket string    `json:"bucket,omitempty"`
}

// hasNewestIn reports whether ids has the recorded point or a later one of this directory.
func (o *ownership) hasNewestIn(ids []ID) bool {
	return slices.ContainsFunc(ids, func(id ID) bool { return o.Known.cover(id) && !id.Time.Before(o.Point) })
}

// takeOver makes everything in the bucket known.
func (o *ownership) takeOver(h *History, objects objectListing) {
	var newest int64
	for _, id := range h.traces() {
		o.Known.add(id.Writer, id.Sequence)
	}
	for _, id := range h.all {
		newest = max(newest, id.Sequence)
	}
	for id := range objects.all() {
		// A point of that sequence may still arrive. It must be foreign, because its writer is running.
		o.Known.add(id.writer, id.sequence-1)
		newest = max(newest, id.sequence)
	}
	// The directory's own sequence may be from another prefix, and would then expire these points early.
	o.Sequence = newest
	o.Cleaned = newest
	o.Acquired = newest
	o.Uncommitted = 0
}

type ownershipFile struct {
	Ownership json.RawMessage `json:"ownership"`
	Sum       uint32          `json:"crc32c"`
}

var errDamagedOwnership = errors.New("the file is damaged")

// readOwnership returns a record that owns nothing if the file is missing or damaged.
func readOwnership(fsys vfs.FS, path string) (ownership, error) {
	none := ownership{Known: claims{}}
	content, err := vfs.ReadFile(fsys, path, maxLineBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return none, nil
	}
	if err != nil {
		return none, fmt.Errorf("cannot read %s: %w", path, err)
	}
	var f ownershipFile
	var o ownership
	err = json.Unmarshal(content, &f)
	if err == nil {
		err = json.Unmarshal(f.Ownership, &o)
	}
	if err != nil || o.Known == nil || f.Sum != crc32.Checksum(f.Ownership, castagnoli) {
		return none, errDamagedOwnership
	}
	return o, nil
}

func (o *ownership) save(fsys vfs.FS, path string) error {
	record, _ := json.Marshal(o)
	content, _ := json.Marshal(ownershipFile{record, crc32.Checksum(record, castagnoli)})
	if err := vfs.WriteFile(fsys, path, content); err != nil {
		return fmt.Errorf("cannot record the next restore point in the data directory: %w", err)
	}
	return nil
}
