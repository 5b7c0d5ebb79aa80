package cluster

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/cluster/wal"
)

// A node writes only committed bytes to its files. The files and the readable entries after damage to
// the log therefore have valid records, although no entry leads to them.
//
// A lost entry may have had the copies of a removed segment's messages. So segments only grow here, and
// the files that describe them keep their older version. A broker sees the same after a crash that
// precedes its next checkpoint and compaction.

// extend adds those records to the store, which has applied the entries up to reached.
func (d *disk) extend(later []wal.Found, reached uint64) (warnings []string, err error) {
	before := d.store.Files()
	files := map[uint64]replica.File{}
	for _, f := range before {
		files[f.ID] = f
	}
	entries := slices.DeleteFunc(operations(later), func(e replica.Entry) bool { return discardsRecords(e, files) })
	missing, err := d.store.Bridge(reached, entries, d.guessName)
	if err != nil {
		return nil, err
	}
	var added int64
	for _, f := range replica.Sort(d.store.Files()) {
		switch {
		case path.Ext(f.Name) == ".seg" && f.Size > 0:
			added += max(f.Size-files[f.ID].Size-missing[f.ID], 0)
			files[f.ID] = f
		case (f.Name == "definitions.json" || f.Name == formatFile) && d.isJSON(f):
			files[f.ID] = f
		}
	}
	byName := map[string]replica.File{}
	for _, f := range replica.Sort(slices.Collect(maps.Values(files))) { // the newest file gets the name
		byName[f.Name] = f
	}
	d.store.Reset(slices.Collect(maps.Values(byName)))
	kept := fmt.Sprintf("the data files and later entries supplied %d further bytes of the journal and the streams; "+
		"records that only the damaged entries had are missing", added)
	return append([]string{kept}, d.describeMissing(missing)...), nil
}

// discardsRecords reports whether an entry would remove or replace a segment, or overwrite one of files.
func discardsRecords(e replica.Entry, files map[uint64]replica.File) bool {
	op, _ := replica.DecodeOp(e.Data) // an invalid entry has no kind
	switch op.Kind {
	case replica.Remove:
		return path.Ext(op.Name) == ".seg"
	case replica.Rename: // a broker deletes the segments that a compacted one replaces
		return streamCompaction.MatchString(strings.TrimSuffix(path.Base(op.Name), ".tmp"))
	case replica.Append: // Apply has rejected it
		return op.Offset < files[op.ID].Size
	}
	return false
}

// describeMissing turns the result of Store.Bridge into warnings.
func (d *disk) describeMissing(missing map[uint64]int64) (warnings []string) {
	for _, f := range replica.Sort(d.store.Files()) {
		if n := missing[f.ID]; n > 0 {
			warnings = append(warnings, fmt.Sprintf("%s lacks %d bytes, which neither the log nor the data file has", f.Name, n))
		}
	}
	return warnings
}
