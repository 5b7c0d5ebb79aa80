//go:build amd64 || arm64

package journal

import (
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/vfs"
)

func TestTryReadTakesOnlyCachedRecords(t *testing.T) {
	j, _ := mustOpen(t, Options{FS: vfs.OS{}, Dir: t.TempDir(), manual: true})
	defer mustClose(t, j)
	e := publish(j, strings.Repeat("x", 300_000), Target{1, 1, 0})
	j.step()
	found := func(now int64) (ok bool) {
		j.TryRead(e.pos, now, func(p []byte) { ok = string(p) == e.payload })
		return ok
	}
	if found(0) {
		t.Error("TryRead has opened a file")
	}
	if !j.Warm(e.pos, 1<<20, 0) || !found(0) {
		t.Fatal("a cached record is not found")
	}

	f := must.Get(os.Open(j.cur.name))(t)
	defer f.Close()
	must.Succeed(t, syscall.Madvise(j.cur.m.data, syscall.MADV_DONTNEED))
	const dontNeed = 4 // POSIX_FADV_DONTNEED
	if _, _, errno := syscall.Syscall6(syscall.SYS_FADVISE64, f.Fd(), 0, 0, dontNeed, 0, 0); errno != 0 {
		t.Fatal(errno)
	}
	if vfs.CachedPages(j.cur.m.data) != 0 {
		t.Log("this file system keeps its files in memory")
		return
	}
	if found(checkMillis) || vfs.CachedPages(j.cur.m.data) != 0 {
		t.Error("TryRead has read from the disk")
	}
	if !j.Warm(e.pos, 1<<20, checkMillis) || !found(checkMillis) {
		t.Error("the record is not found after Warm")
	}
}
