package replica

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/vfs"
)

// watchedFS lets a test choose the file that each step of a writeback uses.
type watchedFS struct {
	vfs.OS
	onStep func(vfs.File) vfs.File
}

type watchedFile struct {
	vfs.File
	fs *watchedFS
}

func (w *watchedFS) OpenWrite(name string) (vfs.File, error) {
	f, err := w.OS.OpenWrite(name)
	return watchedFile{f, w}, err
}

func (f watchedFile) Unwrap() vfs.File { return f.fs.onStep(f.File) }

// unsyncedStore has one file of ten writeback steps.
func unsyncedStore(t *testing.T, fsys vfs.FS) (*Store, []File) {
	store := NewStore(fsys, t.TempDir(), nil)
	t.Cleanup(store.Close)
	f := NewFile(7, "segment")
	content := make([]byte, 10*minWriteback)
	must.Succeed(t, store.write(f, content))
	f.Write(content)
	return store, []File{f}
}

func TestWritebackKeepsUpWithNewData(t *testing.T) {
	for arriving, want := range map[int]int{0: 9, 2 * minWriteback: 5} {
		fsys := &watchedFS{}
		store, files := unsyncedStore(t, fsys)
		steps := 0
		fsys.onStep = func(f vfs.File) vfs.File {
			steps++
			must.Succeed(t, store.write(NewFile(uint64(7+steps), "next"), make([]byte, arriving)))
			return f
		}
		if err := store.Sync(files); err != nil || steps != want {
			t.Errorf("%d new bytes per step: %d steps before the fsync, want %d: %v", arriving, steps, want, err)
		}
	}
}

// The kernel reports a write error once, so the fsync after it would succeed.
func TestFailedWritebackIsFinal(t *testing.T) {
	closed := must.Get(vfs.OS{}.Create(filepath.Join(t.TempDir(), "closed")))(t)
	must.Succeed(t, closed.Close())
	fsys := &watchedFS{onStep: func(vfs.File) vfs.File { return closed }}
	store, files := unsyncedStore(t, fsys)
	for attempt := range 2 {
		if err := store.Sync(files); !errors.Is(err, ErrSync) {
			t.Errorf("attempt %d returns %v", attempt, err)
		}
		fsys.onStep = func(f vfs.File) vfs.File { return f }
	}
}
