package brokertest

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"github.com/firemq/firemq/internal/must"
)

// Disk is an ext4 file system that can fill up, hang and lose its power.
type Disk struct {
	Dir   string // the mount point
	image string
	// source is the file behind the loop device. It is the image, except during UseFaultyDevice.
	source string
}

// NewDisk mounts an empty file system until the test ends. The test must be isolated, and is skipped
// without loop devices. The image is in memory, so that the machine's disk does not set the pace.
func NewDisk(t testing.TB, mib int) *Disk {
	t.Helper()
	dir := t.TempDir()
	d := &Disk{Dir: filepath.Join(dir, "disk"), image: filepath.Join(dir, "image")}
	d.source = d.image
	Shell(t, "mount -t tmpfs none $1", dir)
	t.Cleanup(func() { Shell(t, "umount -l $1", dir) })
	// Reserved blocks would give root, and thus the broker, more space than statfs reports.
	Shell(t, "mkdir $1; truncate -s $3 $2; mkfs.ext4 -q -m 0 $2", d.Dir, d.image, fmt.Sprint(mib, "M"))
	out, err := exec.Command("mount", "-o", "loop", d.image, d.Dir).CombinedOutput()
	if err != nil {
		t.Skipf("needs a loop device: %s", out)
	}
	return d
}

// Used returns the number of bytes in use.
func (d *Disk) Used(t testing.TB) int64 {
	t.Helper()
	var fs syscall.Statfs_t
	must.Succeed(t, syscall.Statfs(d.Dir, &fs))
	return int64(fs.Blocks-fs.Bfree) * fs.Frsize
}

// Fill takes all space but free bytes, until release is called.
func (d *Disk) Fill(t testing.TB, free int64) (release func()) {
	t.Helper()
	var fs syscall.Statfs_t
	must.Succeed(t, syscall.Statfs(d.Dir, &fs))
	filler := must.Get(os.Create(filepath.Join(d.Dir, "filler")))(t)
	defer filler.Close()
	err := syscall.Fallocate(int(filler.Fd()), 0, 0, max(int64(fs.Bavail)*fs.Frsize-free, 1))
	if !errors.Is(err, syscall.ENOSPC) { // another process has written meanwhile
		must.Succeed(t, err)
	}
	must.Succeed(t, filler.Sync())                                     // or CutPower could remove it
	return func() { Shell(t, "rm $1; sync $2", filler.Name(), d.Dir) } // or CutPower could bring it back
}

// Hang blocks every write until resume is called. A process cannot exit while its write is blocked.
func (d *Disk) Hang(t testing.TB) (resume func()) {
	t.Helper()
	// The script resumes the disk at the end of its input, so also when the test process dies. Its
	// own session keeps Ctrl-C from it, and it survives printing to a test that has already died.
	const script = `trap '' PIPE; fsfreeze --freeze "$1" || exit; echo; cat; fsfreeze --unfreeze "$1"`
	var stderr bytes.Buffer
	cmd := exec.Command("sh", "-c", script, "sh", d.Dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Stderr = &stderr
	input := must.Get(cmd.StdinPipe())(t)
	output := must.Get(cmd.StdoutPipe())(t)
	must.Succeed(t, cmd.Start())
	resume = sync.OnceFunc(func() {
		input.Close()
		if err := cmd.Wait(); err != nil {
			t.Fatalf("fsfreeze %s: %v: %s", d.Dir, err, &stderr)
		}
	})
	t.Cleanup(resume)
	if _, err := output.Read(make([]byte, 1)); err != nil {
		resume() // reports why the script ended
	}
	return resume
}

// Stall blocks all writes again and again, as a throttled cloud volume does, until the test ends.
func (d *Disk) Stall(t testing.TB, stall, gap time.Duration) {
	t.Helper()
	// As in Hang, the script ends with its input, and never leaves the disk frozen.
	const script = `exec 3<&0; cat <&3 >/dev/null & input=$!
		while kill -0 $input 2>/dev/null; do
			fsfreeze --freeze "$1"; sleep $2; fsfreeze --unfreeze "$1"; sleep $3
		done`
	var stderr bytes.Buffer
	cmd := exec.Command("sh", "-ec", script, "sh", d.Dir, fmt.Sprint(stall.Seconds()), fmt.Sprint(gap.Seconds()))
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Stderr = &stderr
	input := must.Get(cmd.StdinPipe())(t)
	must.Succeed(t, cmd.Start())
	t.Cleanup(func() {
		input.Close()
		if err := cmd.Wait(); err != nil {
			t.Errorf("stall %s: %v: %s", d.Dir, err, &stderr)
		}
	})
}

// CutPower discards what has not been synced, and mounts the file system again. No file may be open.
func (d *Disk) CutPower(t testing.TB) {
	t.Helper()
	const shutdown = 0x8004587d // EXT4_IOC_SHUTDOWN
	flags := uint32(2)          // EXT4_GOING_FLAGS_NOLOGFLUSH
	root := must.Get(os.Open(d.Dir))(t)
	_, _, errno := syscall.Syscall(syscall.SYS_IOCTL, root.Fd(), shutdown, uintptr(unsafe.Pointer(&flags)))
	root.Close()
	if errno != 0 {
		t.Fatalf("shut down the file system %s: %v", d.Dir, errno)
	}
	d.Remount(t)
}

// Remount forgets the page cache, as a clean reboot does. No file may be open.
func (d *Disk) Remount(t testing.TB) {
	t.Helper()
	Shell(t, "umount $1; mount -o loop $2 $1", d.Dir, d.source)
	if d.source != d.image {
		// FUSE splits a large request. Without direct I/O, the error of a later part becomes a short
		// write, which the loop device reports as a success.
		Shell(t, "losetup --direct-io=on $(findmnt --noheadings --output SOURCE $1)", d.Dir)
	}
}
