package replica

import (
	"bytes"
	"errors"
	"io"
	"syscall"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/vfs"
)

// failingStore returns a store in memory whose first fsync fails, and a source of a file of zeros.
func failingStore(t *testing.T, size int64) (*Store, *vfs.Mem, File, Source) {
	mem, f := vfs.NewMem(), NewFile(7, "segment")
	if err := mem.MakeDir("/files"); err != nil {
		t.Fatal(err)
	}
	f.Write(make([]byte, size))
	// Some file systems report a lack of space only at the fsync, which must not invite a retry.
	store := NewStore(&vfs.Faults{FS: mem, Check: vfs.Fail(vfs.OpSync, 1, syscall.ENOSPC)}, "/files", nil)
	t.Cleanup(store.Close)
	return store, mem, f, func(f File, from int64, w io.Writer) error {
		_, err := w.Write(make([]byte, f.Size-from))
		return err
	}
}

func TestFailedFsyncOfATransferIsFinal(t *testing.T) {
	for name, size := range map[string]int64{"during the transfer": syncInterval, "after it": 100} {
		store, mem, f, src := failingStore(t, size)
		attempt := func() error {
			if err := store.Fetch(f, src); err != nil {
				return err
			}
			return store.Sync([]File{f})
		}
		if err := attempt(); err == nil || vfs.Full(err) {
			t.Errorf("%s: the first attempt returns %v", name, err)
		}
		if left, _ := vfs.ReadFile(mem, store.Path(f), size); len(left) > 0 {
			t.Errorf("%s: a restart would resume after %d bytes that may not be on disk", name, len(left))
		}
		if err := attempt(); !errors.Is(err, ErrSync) {
			t.Errorf("%s: the second attempt returns %v", name, err)
		}
	}
}

func TestFailedFsyncOfARepairKeepsTheDamage(t *testing.T) {
	store, _, f, src := failingStore(t, 100)
	store.Reset([]File{f})
	if err := store.Verify(f); !errors.Is(err, ErrDamaged) {
		t.Fatalf("the missing file is reported as %v", err)
	}
	for range 2 {
		if err := store.Repair(f, src); !errors.Is(err, ErrSync) || len(store.Damaged()) != 1 {
			t.Errorf("the repair returns %v, and leaves %d damaged files", err, len(store.Damaged()))
		}
	}
}

// afterFailedFsync returns a store whose file has the right bytes only in the page cache, because the
// process that wrote them was killed during its failing fsync.
func afterFailedFsync(t *testing.T, content []byte) (*Store, *vfs.Mem, File) {
	mem := vfs.NewMem()
	f := NewFile(7, "segment")
	f.Write(content)
	store := NewStore(mem, "/files", nil)
	t.Cleanup(store.Close)
	must.Succeed(t, mem.MakeDir("/files"))
	h := must.Get((&vfs.Faults{FS: mem, Check: vfs.Fail(vfs.OpSync, 1, syscall.EIO)}).Create(store.Path(f)))(t)
	must.Get(h.WriteAt(content, 0))(t)
	if h.Sync() == nil {
		t.Fatal("the fsync has succeeded")
	}
	return store, mem, f
}

func TestNextProcessDistrustsAFailedFsync(t *testing.T) {
	content := []byte("a confirmed message")
	for name, complete := range map[string]func(*Store, File) error{
		"fetch": func(s *Store, f File) error {
			err := s.Fetch(f, func(_ File, from int64, w io.Writer) error {
				_, err := w.Write(content[from:])
				return err
			})
			return errors.Join(err, s.Sync([]File{f}))
		},
		"refill": func(s *Store, f File) error {
			creation := Entry{Index: f.ID, Data: Op{Kind: Create, Name: f.Name, Data: content}.Encode(nil)}
			return s.Refill([]File{f}, func(visit func(Entry) error) error { return visit(creation) })
		},
	} {
		store, mem, f := afterFailedFsync(t, content)
		must.Succeed(t, complete(store, f))
		if stored, _ := vfs.ReadFile(mem.Synced(), store.Path(f), 100); !bytes.Equal(stored, content) {
			t.Errorf("%s: the disk has %q", name, stored)
		}
	}
}

func TestSalvageDoesNotFindTheBytesOfAFailedFsync(t *testing.T) {
	content := []byte("a confirmed message")
	store, _, f := afterFailedFsync(t, content)
	entry := Op{Kind: Create, Name: f.Name, Data: make([]byte, len(content))}.Encode(nil)
	store.RestoreEntry(f.ID, entry)
	if bytes.Contains(entry, content) {
		t.Error("a log entry was restored from the page cache")
	}
	store, _, f = afterFailedFsync(t, content)
	must.Get(store.Stored())(t)
	if store.compare(f) == nil {
		t.Error("a stored file counts as intact")
	}
}
