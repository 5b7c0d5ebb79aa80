package replica

import (
	"slices"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/vfs"
)

func TestOnlyUnsyncedFilesAreDeletedBeforeACheckpoint(t *testing.T) {
	disk := vfs.NewMem()
	must.Succeed(t, disk.MakeDir("/files"))
	s := NewStore(disk, "/files", nil)
	index := uint64(0)
	apply := func(kind Kind, name string) File {
		index++
		must.Succeed(t, s.Apply(index, Op{Kind: kind, Name: name, Data: make([]byte, minWriteback)}.Encode(nil)))
		f, _ := s.Lookup(name)
		return f
	}
	pinned := apply(Create, "pinned")
	s.PinEach()
	synced, consumed, current := apply(Create, "synced"), apply(Create, "consumed"), apply(Create, "current")
	for _, f := range []File{pinned, synced, consumed} {
		apply(Remove, f.Name)
	}
	must.Succeed(t, s.Sync([]File{synced})) // by a checkpoint that began before the removal
	s.DeleteShortLived()
	left, want := must.Get(disk.List("/files"))(t), []string{pinned.Stored, synced.Stored, current.Stored}
	if !slices.Equal(left, want) || s.Used() != 3*minWriteback || s.HasShortLived() {
		t.Errorf("%v remain with %d bytes, want %v", left, s.Used(), want)
	}
}
