package backup

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/firemq/firemq/internal/vfs"
)

// unfinished is the content of node.json during a restore. A broker refuses to start with it.
const unfinished = "An interrupted firemq restore left this directory. Empty it and restore again.\n"

// RestoredFile has the time of the restore that created a directory, in Unix ms.
const RestoredFile = "restored"

// Restore extracts an archive into dir, which must be empty or absent. After an error, dir is as
// it was before.
func Restore(r io.Reader, dir string) (err error) {
	entries, err := os.ReadDir(dir)
	absent := errors.Is(err, fs.ErrNotExist)
	if err != nil && !absent {
		return err
	}
	for _, e := range entries {
		if e.Name() != "lost+found" { // the root of a new file system
			return fmt.Errorf("data directory %s is not empty and was not changed; restore into a new or empty directory", dir)
		}
	}
	if err := (vfs.OS{}).MakeDir(filepath.Clean(dir)); err != nil {
		return err
	}
	marker, created := filepath.Join(dir, formatFile), map[string]bool{}
	defer func() {
		if err == nil {
			return
		}
		for name := range created {
			os.RemoveAll(filepath.Join(dir, name))
		}
		if os.Remove(marker); absent {
			os.Remove(dir)
		}
	}()
	if err := vfs.WriteFile(vfs.OS{}, marker, []byte(unfinished)); err != nil {
		return err
	}
	var format []byte
	buffer := make([]byte, 256<<10)
	err = read(r, func(name string, content io.Reader) (err error) {
		top, _, _ := strings.Cut(name, "/")
		switch top {
		case formatFile:
			format, err = io.ReadAll(io.LimitReader(content, 64<<10))
			return err
		case "lost+found":
			return fmt.Errorf("%w: unexpected entry %q", ErrInvalid, name)
		}
		created[top], name = true, filepath.Join(dir, name)
		if err := (vfs.OS{}).MakeDir(filepath.Dir(name)); err != nil {
			return err
		}
		return vfs.WriteFileFrom(vfs.OS{}, name, func(w io.Writer) error {
			_, err := io.CopyBuffer(w, content, buffer)
			return err
		})
	})
	if err != nil {
		return err
	}
	created[RestoredFile] = true
	err = vfs.WriteFile(vfs.OS{}, filepath.Join(dir, RestoredFile), fmt.Appendln(nil, time.Now().UnixMilli()))
	if err != nil {
		return err
	}
	return vfs.WriteFile(vfs.OS{}, marker, format)
}
