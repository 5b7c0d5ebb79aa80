package brokertest

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"github.com/firemq/firemq/internal/must"
)

// shrinkingDir deletes the entries named "freed" as soon as it has listed them.
type shrinkingDir string

func (d shrinkingDir) Open(name string) (fs.File, error) { return os.DirFS(string(d)).Open(name) }

func (d shrinkingDir) ReadDir(name string) ([]fs.DirEntry, error) {
	path := filepath.Join(string(d), name)
	entries, err := os.ReadDir(path)
	if err != nil {
		return nil, err
	}
	return entries, os.RemoveAll(filepath.Join(path, "freed"))
}

func TestDiskUsedSkipsFilesThatDisappear(t *testing.T) {
	dir := t.TempDir()
	must.Succeed(t, os.CopyFS(dir, fstest.MapFS{
		"freed/segment": {Data: make([]byte, 1000)},
		"journal/freed": {Data: make([]byte, 100)},
		"journal/kept":  {Data: make([]byte, 10)},
		"lock":          {Data: make([]byte, 1)},
	}))
	if used := must.Get(diskUsed(shrinkingDir(dir)))(t); used != 11 {
		t.Errorf("%d bytes are used, want 11", used)
	}
	if _, err := diskUsed(os.DirFS(filepath.Join(dir, "missing"))); err == nil {
		t.Error("a missing directory counts as empty")
	}
}
