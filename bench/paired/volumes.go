//go:build linux

package main

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/firemq/firemq/internal/procgroup"
)

// volumes provides the data directories of one broker. Call close also after an error.
type volumes struct {
	userDir   string // if set, the directories are created there and nothing is mounted
	size      int64  // bytes of each volume
	throttled bool
	speed     int           // MiB/s if throttled; 0: the default
	latency   time.Duration // of each request if throttled; 0: the default
	undo      []func() error
}

// cloudVolumes returns throttled volumes of this size each, or directories in that of -dir.
func (s *settings) cloudVolumes(mib int) *volumes {
	return &volumes{userDir: s.userDir, size: int64(mib) * mebibyte, throttled: true, speed: s.volumeSpeed, latency: s.volumeLatency}
}

// provide returns a new directory for each node.
func (v *volumes) provide(nodes int) (dirs []string, err error) {
	parent := v.userDir
	if parent == "" {
		if parent, err = imageDir(int64(nodes) * v.size); err != nil {
			return nil, err
		}
	}
	for range nodes {
		dir, err := os.MkdirTemp(parent, "paired-")
		if err != nil {
			return nil, err
		}
		v.onClose(func() error { return os.RemoveAll(dir) })
		root := dir
		if v.userDir == "" {
			if root, err = v.mount(dir); err != nil {
				return nil, fmt.Errorf("create a simulated volume: %w", err)
			}
		}
		dirs = append(dirs, filepath.Join(root, "data"))
	}
	return dirs, nil
}

// imageDir prefers memory, so that the machine's own disk adds no delay. It leaves a third of the
// available memory to the brokers and the page cache.
func imageDir(bytes int64) (string, error) {
	dirs := []string{"/dev/shm", os.TempDir()}
	_, available, _ := strings.Cut(readText("/proc/meminfo"), "MemAvailable:")
	fitsMemory := float64(bytes) < field(available, 0)*1024*2/3
	for _, dir := range dirs {
		var stat unix.Statfs_t
		if unix.Statfs(dir, &stat) == nil && bytes < int64(stat.Bavail)*int64(stat.Frsize) && (fitsMemory || stat.Type != unix.TMPFS_MAGIC) {
			return dir, nil
		}
	}
	return "", fmt.Errorf("no room for %d MiB of volumes in %s: lower -scale or set TMPDIR", bytes/mebibyte, strings.Join(dirs, " or "))
}

// mount creates an ext4 image in dir, mounts it through a loop device, and returns the mount point.
func (v *volumes) mount(dir string) (string, error) {
	image := filepath.Join(dir, "image")
	served := filepath.Join(dir, "fuse")
	root := filepath.Join(dir, "ext4")
	err := errors.Join(os.Mkdir(served, 0o700), os.Mkdir(root, 0o700), os.WriteFile(image, nil, 0o600), os.Truncate(image, v.size))
	if err != nil {
		return "", err
	}
	// Lazy initialization would write during the measurement.
	if _, err := runTool("mkfs.ext4", "-q", "-T", "default", "-m", "0", "-E", "lazy_itable_init=0,lazy_journal_init=0", image); err != nil {
		return "", err
	}
	source := []string{image}
	if v.throttled {
		if err := v.serve(image, served); err != nil {
			return "", err
		}
		source = []string{"--direct-io=on", filepath.Join(served, "image")}
	}
	loop, err := runTool("losetup", append([]string{"--find", "--show"}, source...)...)
	if err != nil {
		return "", err
	}
	v.onClose(func() error {
		_, err := runTool("losetup", "--detach", loop)
		return err
	})
	if _, err := runTool("blockdev", "--setra", fmt.Sprint(128<<10/sectorSize), loop); err != nil {
		return "", err
	}
	if err := unix.Mount(loop, root, "ext4", 0, ""); err != nil {
		return "", fmt.Errorf("mount %s: %w", loop, err)
	}
	v.onClose(func() error { return unmount(root) })
	return root, nil
}

// serve starts the FUSE server in its own process group, because it must outlive Ctrl-C until the
// file system above it is unmounted.
func (v *volumes) serve(image, dir string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	// The server would otherwise inherit the cores to which an earlier turn pinned the clients.
	cmd := exec.Command("taskset", "--cpu-list", allCores, self, serveDiskMode, image, dir, fmt.Sprint(v.speed), v.latency.String())
	cmd.Stderr = os.Stderr
	procgroup.Isolate(cmd)
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return err
	}
	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		return fmt.Errorf("start the FUSE server, which needs /dev/fuse: %w", errors.Join(err, cmd.Wait()))
	}
	v.onClose(func() error {
		defer kill(cmd)
		return unmount(dir)
	})
	return nil
}

func (v *volumes) onClose(undo func() error) { v.undo = append(v.undo, undo) }

func (v *volumes) close() (err error) {
	for _, undo := range slices.Backward(v.undo) {
		err = errors.Join(err, undo())
	}
	return err
}

// unmount retries, because killed processes and detached loop devices close their files with a
// delay. After that it leaves the unmount to the kernel.
func unmount(dir string) error {
	err := unix.Unmount(dir, 0)
	for began := time.Now(); errors.Is(err, unix.EBUSY) && time.Since(began) < stallTimeout; {
		time.Sleep(20 * time.Millisecond)
		err = unix.Unmount(dir, 0)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("unmount %s: %w", dir, err), unix.Unmount(dir, unix.MNT_DETACH))
	}
	return nil
}

// runTool shields a program from Ctrl-C, which could leave a device attached.
func runTool(name string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.Command(name, args...)
	cmd.Stderr = &stderr
	procgroup.Isolate(cmd)
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", name, err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}
