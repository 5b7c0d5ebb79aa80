package bucket_test

import (
	"context"
	"io/fs"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/internal/bucket"
	"github.com/firemq/firemq/internal/must"
)

func openDirectory(t *testing.T, dir string) *bucket.Client {
	u := url.URL{Scheme: "file", Path: path.Join("/", filepath.ToSlash(dir))}
	c := must.Get(bucket.Open(bucket.Config{URL: u.String()}))(t)
	t.Cleanup(c.Close)
	return c
}

func TestFirstPutCreatesPrivateDirectory(t *testing.T) {
	root := filepath.Join(t.TempDir(), "new")
	c := openDirectory(t, filepath.Join(root, "my backups"))
	wantList(t, c, "")
	must.Succeed(t, c.Delete(t.Context(), "data/a"))
	wantFailure(t, c.Put(t.Context(), "../a", bucket.Bytes(nil)), "invalid path")
	_, err := os.Stat(root)
	wantIs(t, err, fs.ErrNotExist)

	large := make([]byte, 8<<20+1) // needs two fsyncs
	must.Succeed(t, c.Put(t.Context(), "data/a", bucket.Bytes(large)))
	must.Succeed(t, get(t.Context(), c, "data/a", 0, large))
	must.Succeed(t, filepath.Walk(root, func(name string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode()&0o077 != 0 && runtime.GOOS != "windows" {
			t.Errorf("%s has the mode %v", name, info.Mode())
		}
		return err
	}))
}

func TestPutRemovesAbandonedFiles(t *testing.T) {
	root := t.TempDir()
	incomplete := filepath.Join(root, ".incomplete")
	must.Succeed(t, os.Mkdir(incomplete, 0o700))
	for _, name := range []string{"abandoned", "running"} {
		must.Succeed(t, os.WriteFile(filepath.Join(incomplete, name), nil, 0o600))
	}
	must.Succeed(t, os.Chtimes(filepath.Join(incomplete, "abandoned"), time.Time{}, time.Now().Add(-2*time.Hour)))
	must.Succeed(t, put(t.Context(), openDirectory(t, root)))
	if left := must.Get(os.ReadDir(incomplete))(t); len(left) != 1 || left[0].Name() != "running" {
		t.Errorf("the incomplete files are %v", left)
	}
}

func TestUnmountedDirectoryIsNotRecreated(t *testing.T) {
	root := filepath.Join(t.TempDir(), "mount")
	c := openDirectory(t, root)
	must.Succeed(t, put(t.Context(), c))
	must.Succeed(t, os.Rename(root, root+"-away"))
	must.Succeed(t, os.Mkdir(root, 0o700))
	for _, action := range []string{"s3:PutObject", "s3:GetObject", "s3:ListBucket"} {
		wantFailure(t, operations[action](t.Context(), c), "unmounted")
	}
	must.Succeed(t, os.Remove(root))
	must.Succeed(t, os.Rename(root+"-away", root))
	must.Succeed(t, put(t.Context(), c))
}

func TestHungMount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := openDirectory(t, t.TempDir())
		var stuck atomic.Int64
		resume := make(chan struct{})
		c.HangMount(func() { stuck.Add(1) }, resume)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		wantIs(t, c.Delete(ctx, "data/a"), context.DeadlineExceeded)
		for range 10 {
			wantFailure(t, c.Delete(t.Context(), "data/a"), "check the disk or mount")
		}
		if stuck.Load() != 10 {
			t.Errorf("%d threads are stuck, want 10", stuck.Load())
		}
		close(resume)
		must.Succeed(t, c.Delete(t.Context(), "data/a"))
	})
}
