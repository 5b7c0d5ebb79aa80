package points

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/backup"
	"github.com/firemq/firemq/internal/bucket"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/internal/vfs"
)

// meteredStore is read-only, and fails when its budget of bytes is used up.
type meteredStore struct {
	bucket.Store
	left atomic.Int64
}

type meteredReader struct {
	io.Reader
	store *meteredStore
}

func (s *meteredStore) Put(context.Context, string, bucket.Body) error {
	return errors.New("permission denied")
}

func (s *meteredStore) Get(ctx context.Context, key string, offset, length int64, read func(io.Reader) error) error {
	return s.Store.Get(ctx, key, offset, length, func(r io.Reader) error { return read(meteredReader{r, s}) })
}

func (r meteredReader) Read(p []byte) (int, error) {
	if r.store.left.Load() <= 0 {
		return 0, errUnavailable
	}
	n, err := r.Reader.Read(p)
	r.store.left.Add(-int64(n))
	return n, err
}

func (n *node) restoreWithin(budget int64, dir string, o RestoreOptions) error {
	store := &meteredStore{Store: n.store}
	store.left.Store(budget)
	h := must.Get(List(n.t.Context(), store))(n.t)
	p := must.Get(h.Select(n.t.Context(), time.Time{}, ""))(n.t)
	return h.Restore(n.t.Context(), p, dir, o)
}

func (n *node) wantRestored(dir string) {
	for name, text := range n.content() {
		want(n.t, name+" is exact", string(must.Get(os.ReadFile(filepath.Join(dir, name)))(n.t)) == text, true)
	}
}

func TestRestoreContinuesItsDownload(t *testing.T) {
	play(t, func(t *testing.T, n *node) {
		n.append(segment, strings.Repeat("0123456", 1<<20))
		elapse(testInterval)
		dir := filepath.Join(t.TempDir(), "data")
		wantError(t, n.restoreWithin(1<<20, dir, RestoreOptions{TakeOver: true, Resume: true}), "cannot take over: permission denied")
		wantError(t, n.restoreWithin(1<<20, dir, RestoreOptions{}), "503")
		want(t, "files without Resume", len(must.Get(os.ReadDir(filepath.Dir(dir)))(t)), 0)
		for range 2 {
			wantError(t, n.restoreWithin(3<<20, dir, RestoreOptions{Resume: true}), "503")
			want(t, "a broker refuses the directory", backup.WasInterrupted(dir), true)
		}
		must.Succeed(t, n.restoreWithin(3<<19, dir, RestoreOptions{Resume: true}))
		n.wantRestored(dir)
	})
}

func TestResumedDownloadDistrustsAFailedFsync(t *testing.T) {
	play(t, func(t *testing.T, n *node) {
		n.append(segment, strings.Repeat("0123456", 1000))
		elapse(testInterval)
		h := must.Get(List(t.Context(), n.store))(t)
		p := must.Get(h.Select(t.Context(), time.Time{}, ""))(t)
		disk := vfs.NewMem()
		place := func(name string) (string, error) { return name, disk.MakeDir(filepath.Dir(name)) }
		failing := &vfs.Faults{FS: disk, Check: func(op vfs.Op) error {
			if op.Kind == vfs.OpSync && op.Name == segment {
				return syscall.EIO
			}
			return nil
		}}
		wantError(t, h.Download(t.Context(), p, failing, place, nil), syscall.EIO.Error())
		must.Succeed(t, h.Download(t.Context(), p, disk, place, nil))
		stored := must.Get(vfs.ReadFile(disk.Synced(), segment, 1<<20))(t)
		want(t, "the disk has the segment", string(stored) == n.content()[segment], true)
	})
}

// Between two attempts, the broker writes a newer point, and a power failure damages the download.
func TestSimulationOfResumedRestores(t *testing.T) {
	seeded.Each(t, 10, 200, func(t *testing.T, seed uint64) {
		play(t, func(t *testing.T, n *node) {
			r := rand.New(rand.NewPCG(seed, 0))
			names := []string{"journal/2.seg", "journal/3.seg", openStream}
			grow := func() {
				for _, name := range names {
					n.append(name, strings.Repeat("abc", 1+r.IntN(200_000))+strings.Repeat("\x00", r.IntN(300_000)))
				}
				elapse(testInterval)
			}
			grow()
			grow()
			dir := t.TempDir()
			size := int64(len(n.content()[names[0]]))
			wantError(t, n.restoreWithin(size, dir, RestoreOptions{Resume: true}), "503")
			for _, name := range names {
				f := must.Get(os.OpenFile(filepath.Join(dir, name), os.O_WRONLY, 0))(t)
				must.Get(f.WriteAt(make([]byte, r.IntN(2)*4096), r.Int64N(2*size)))(t)
				must.Succeed(t, f.Close())
			}
			grow()
			removed := names[r.IntN(len(names))]
			n.remove(removed)
			elapse(testInterval)
			must.Succeed(t, n.restoreWithin(1<<30, dir, RestoreOptions{Resume: true}))
			n.wantRestored(dir)
			_, err := os.Stat(filepath.Join(dir, removed))
			want(t, "the removed file is gone", errors.Is(err, os.ErrNotExist), true)
		})
	})
}
