package replica

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/firemq/firemq/internal/vfs"
)

// Entry is a log entry with an operation.
type Entry struct {
	Index uint64
	Data  []byte
	// Suspect means that Data has a wrong checksum, so any of its bytes may be wrong.
	Suspect bool
}

// Preview is the effect that the suspect ones among some entries would have.
type Preview struct {
	// Harmful is the first entry after which the files may differ from the real ones, or 0.
	Harmful uint64
	// Cleared is the last entry before Harmful that removes a file with suspect data, or 0.
	Cleared uint64
}

// Preview finds out whether suspect entries only write to files that later entries remove. The
// entries must continue the store's files. It changes nothing.
func (s *Store) Preview(entries []Entry) (p Preview) {
	if !slices.ContainsFunc(entries, func(e Entry) bool { return e.Suspect }) {
		return p
	}
	dry := NewStore(vfs.Frozen{FS: s.fs}, s.dir, s.Files())
	tainted := taints{}
	for _, e := range entries {
		if e.Suspect && p.Harmful == 0 {
			p.Harmful = e.Index
		}
		if !tainted.apply(dry, e) {
			return Preview{Harmful: cmp.Or(p.Harmful, e.Index), Cleared: p.Cleared}
		}
		if p.Harmful > 0 && len(tainted) == 0 {
			p = Preview{Cleared: e.Index}
		}
	}
	return p
}

// taints has the IDs of the files with suspect data. The value is false while only a suspect entry
// says that the file has its name.
type taints map[uint64]bool

// apply reports whether the effect of an entry on the other files is certain. The damage may be in
// the fields of the operation, so those must agree with the intact entries.
func (t taints) apply(dry *Store, e Entry) bool {
	op, err := DecodeOp(e.Data)
	if err != nil {
		return false
	}
	named, exists := dry.Lookup(op.Name)
	switch {
	case op.Kind == Truncate: // copies a file, with any suspect data
		return false
	case !e.Suspect:
		if _, isTainted := t[named.ID]; isTainted && (op.Kind == Rename || op.Kind == Remove) {
			t[named.ID] = true
		}
	case op.Kind == Append: // Apply checks that the offset is the end of that file
		if _, isTainted := t[op.ID]; !isTainted {
			t[op.ID] = true
		}
	case op.Kind == Create && !exists && op.ID == 0:
		t[e.Index] = false
	default:
		return false
	}
	err = dry.Apply(e.Index, e.Data)
	maps.DeleteFunc(t, func(id uint64, confirmed bool) bool {
		_, remains := dry.lookupID(id)
		return confirmed && !remains
	})
	// Markers have neither a name nor an ID. Any other rejection may be a result of the damage.
	expected := !e.Suspect && (len(t) == 0 || op.Name == "" && op.ID == 0)
	return err == nil || errors.Is(err, ErrRejected) && expected
}
