package ctl

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

const (
	partialSuffix = ".partial-"
	// A running backup writes at least once per ctlTimeout, so an older file has no writer.
	abandonedAfter = time.Hour
)

// rotateBackups makes room for a new archive at name, so that keep archives exist with it. The
// caller must already have that archive on disk.
func rotateBackups(name string, keep int) error {
	numbered := func(n int) string {
		if n == 0 {
			return name
		}
		return name + "." + strconv.Itoa(n)
	}
	// Only archives before the first gap move, so an interrupted rotation costs no further archive.
	gap := 0
	for ; gap < keep-1; gap++ {
		if _, err := os.Lstat(numbered(gap)); errors.Is(err, fs.ErrNotExist) {
			break
		}
	}
	for n := gap; n > 0; n-- {
		if err := os.Rename(numbered(n-1), numbered(n)); err != nil {
			return err
		}
	}
	// These remain from a larger count.
	for n := keep; ; n++ {
		err := os.Remove(numbered(n))
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// removeAbandonedBackups deletes the temporary files of killed backups, which would otherwise fill
// the volume of a scheduled job. Errors are ignored, because they must not prevent a backup.
func removeAbandonedBackups(name string) {
	dir := filepath.Dir(name)
	entries, _ := os.ReadDir(dir)
	for _, entry := range entries {
		if !strings.HasPrefix(entry.Name(), filepath.Base(name)+partialSuffix) {
			continue
		}
		if info, err := entry.Info(); err == nil && time.Since(info.ModTime()) > abandonedAfter {
			os.Remove(filepath.Join(dir, entry.Name()))
		}
	}
}
