package brokertest

import (
	"errors"
	"io/fs"
	"os"
	"testing"

	"github.com/firemq/firemq/internal/must"
)

// DiskUsed returns the total size of the files below a directory, in bytes. The directory may belong
// to a running broker.
func DiskUsed(t testing.TB, dir string) int64 {
	t.Helper()
	return must.Get(diskUsed(os.DirFS(dir)))(t)
}

// diskUsed skips files and directories that are deleted or renamed after their parent was listed.
// A missing root is an error, because a wrong path would otherwise satisfy every upper bound.
func diskUsed(root fs.FS) (total int64, err error) {
	err = fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			var info fs.FileInfo
			if info, err = entry.Info(); err == nil {
				total += info.Size()
			}
		}
		if name != "." && errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
	return total, err
}
