//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// sectorSize is the unit of the kernel's block statistics on every device.
const sectorSize = 512

// deviceBytes are the counters of a block device.
type deviceBytes struct{ read, written int64 }

// readDevice syncs the file system of dir, and returns the counters of its device.
func readDevice(dir string) (deviceBytes, error) {
	syncFileSystem(dir)
	return readDeviceCounters(dir)
}

func readDeviceCounters(dir string) (deviceBytes, error) {
	var stat unix.Stat_t
	if err := unix.Stat(dir, &stat); err != nil {
		return deviceBytes{}, fmt.Errorf("find the device of %s: %w", dir, err)
	}
	text, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(stat.Dev), unix.Minor(stat.Dev)))
	if err != nil {
		return deviceBytes{}, fmt.Errorf("find the device of %s: %w; use a file system on one block device, such as ext4 or XFS", dir, err)
	}
	return parseDeviceStat(string(text))
}

func parseDeviceStat(text string) (deviceBytes, error) {
	var read, written, other int64
	if _, err := fmt.Sscan(text, &other, &other, &read, &other, &other, &other, &written); err != nil {
		return deviceBytes{}, fmt.Errorf("parse the device statistics %q: %w", text, err)
	}
	return deviceBytes{read * sectorSize, written * sectorSize}, nil
}

// awaitWrites waits until the device of dir is hardly written. It stops waiting after ten seconds,
// because other programs may use the device.
func awaitWrites(ctx context.Context, dir string) error {
	const window, maxWindows, idleBytes = 500 * time.Millisecond, 20, 256 << 10
	var last deviceBytes
	for i := range maxWindows {
		now, err := readDevice(dir)
		if err != nil || i > 0 && now.written-last.written < idleBytes {
			return err
		}
		last = now
		if err := sleep(ctx, window); err != nil {
			return err
		}
	}
	return nil
}

// evict removes the files under dir from the page cache, except for pages that are mapped.
func evict(dir string) error {
	syncFileSystem(dir)
	return filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			err = evictFile(path)
		}
		if errors.Is(err, fs.ErrNotExist) { // the broker has removed the file
			return nil
		}
		return err
	})
}

func evictFile(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
}
