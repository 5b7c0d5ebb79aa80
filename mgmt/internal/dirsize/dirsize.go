// Package dirsize measures a directory as du does.
package dirsize

import (
	"io/fs"
	"os"
)

// Of returns the disk space of a directory and its contents, in bytes. It skips the entries that it
// cannot read, such as lost+found and the files that are deleted meanwhile.
func Of(dir string) (total int64) {
	counted := map[uint64]bool{}
	fs.WalkDir(os.DirFS(dir), ".", func(_ string, entry fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = entry.Info()
		}
		if err == nil {
			total += allocated(info, counted)
		}
		return nil
	})
	return total
}
