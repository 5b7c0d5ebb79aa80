package replica

import (
	"errors"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/vfs"
)

// A node can delete files ahead of its state. If its log then fails to reach their removal, neither
// the state nor the log describes what has replaced them, but those files are on disk.

// Stored describes the files on disk, oldest first, without checksums. Each name is only the hint
// that NewFile has left: the first name, without its directory and without ".tmp".
func (s *Store) Stored() (files []File, err error) {
	names, err := s.fs.List(s.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, name := range names {
		id, ok := storedID(name)
		if !ok {
			continue
		}
		_, hint, _ := strings.Cut(name, "-")
		f := File{ID: id, Name: hint, Stored: name}
		h, err := s.fs.Open(s.Path(f))
		if err != nil {
			return nil, err
		}
		f.Size, err = h.Size()
		if f.Size > s.copyOf(id).synced { // callers rely on these bytes, whose fsync may have failed
			vfs.DropCache(h)
		}
		h.Close()
		if err != nil {
			return nil, err
		}
		files = append(files, f)
	}
	return Sort(files), nil
}

// Bridge continues the files, which are those of the index base, with a log that lacks some entries.
// The files on disk stand in for those. guess returns the name for a result of Stored, or "" to omit
// the file. The resulting files have no valid checksums. missing has, by file ID, the number of bytes
// that later entries skip and that the disk lacks too.
func (s *Store) Bridge(base uint64, entries []Entry, guess func(File) string) (missing map[uint64]int64, err error) {
	stored, err := s.Stored()
	if err != nil {
		return nil, err
	}
	b := bridge{Store: s, onDisk: map[uint64]File{}, writes: map[uint64][]Entry{}, missing: map[uint64]int64{}}
	byIndex := map[uint64]Entry{}
	for _, e := range entries {
		byIndex[e.Index] = e
	}
	for _, f := range stored {
		b.onDisk[f.ID] = f
		if e, found := byIndex[f.ID]; f.ID > base && (!found || e.Suspect) {
			byIndex[f.ID] = Entry{Index: f.ID}
		}
	}
	for _, index := range slices.Sorted(maps.Keys(byIndex)) {
		if e := byIndex[index]; e.Data != nil {
			b.follow(e)
		} else {
			b.rename(b.onDisk[index], guess(b.onDisk[index]))
		}
	}
	for _, f := range Sort(s.Files()) {
		if copied, exists := b.onDisk[f.ID]; exists && path.Ext(f.Name) == ".tmp" { // the rename may be lost
			b.rename(f, guess(copied))
		}
	}
	for _, f := range s.Files() {
		if err := b.complete(f, base); err != nil {
			return nil, err
		}
	}
	return b.missing, nil
}

type bridge struct {
	*Store
	missing map[uint64]int64
	onDisk  map[uint64]File
	writes  map[uint64][]Entry // by file; only those of the remaining files are executed
}

// rename lists f under a guessed name, unless a newer file has that name.
func (b *bridge) rename(f File, name string) {
	if rival, _ := b.Lookup(name); name == "" || rival.ID > f.ID {
		return
	}
	listed, _ := b.lookupID(f.ID)
	f.Name = name
	f.Size = listed.Size // the entries that follow raise it
	b.replace(listed.Name, &f)
}

// follow changes the list of files as Apply does, but lets an append skip bytes.
func (b *bridge) follow(e Entry) {
	op, isWrite := decodeWrite(e.Index, e.Data)
	f, found := b.lookupID(op.ID)
	if e.Suspect && (op.Kind != Append || op.Offset != f.Size) {
		return
	}
	if op.Kind == Create {
		f, found = NewFile(e.Index, op.Name), true
	}
	if !isWrite {
		b.Apply(e.Index, e.Data) // a rejection is expected after a lost entry
	} else if found {
		f.Size = max(f.Size, op.Offset+int64(len(op.Data)))
		b.writes[f.ID] = append(b.writes[f.ID], e)
		b.replace(f.Name, &f)
	}
}

// complete gives a file all bytes that the disk or the log has.
func (b *bridge) complete(f File, base uint64) error {
	copied, exists := b.onDisk[f.ID]
	if !exists && f.ID <= base { // a lost entry has removed it
		b.replace(f.Name, nil)
		return nil
	}
	end := copied.Size
	for _, e := range b.writes[f.ID] {
		op, _ := decodeWrite(e.Index, e.Data)
		if e.Suspect && op.Offset+int64(len(op.Data)) <= copied.Size {
			continue
		}
		b.missing[f.ID] += max(op.Offset-end, 0)
		end = max(end, op.Offset+int64(len(op.Data)))
		prefix := f
		prefix.Size = op.Offset
		if err := b.write(prefix, op.Data); err != nil {
			return err
		}
	}
	f.Size = max(f.Size, copied.Size)
	b.replace(f.Name, &f)
	return nil
}
