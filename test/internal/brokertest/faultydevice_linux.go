package brokertest

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/firemq/firemq/internal/must"
)

// FaultyDevice is the device below a Disk, and can fail one write. The file system and the page cache
// above it are the kernel's, so they react as they do to a brief error of a network volume.
type FaultyDevice struct {
	// Remove mounts the Disk without the device again. No file may be open.
	Remove func()

	file *deviceFile
}

// UseFaultyDevice mounts the file system again, on a device that the test process serves through
// FUSE. No file may be open.
func (d *Disk) UseFaultyDevice(t testing.TB) *FaultyDevice {
	t.Helper()
	if _, err := os.Stat("/dev/fuse"); err != nil {
		t.Skipf("needs FUSE: %v", err)
	}
	image := must.Get(os.OpenFile(d.image, os.O_RDWR, 0))(t)
	file := &deviceFile{image: image, size: must.Get(image.Stat())(t).Size()}
	const name = "device"
	dir := must.Get(os.MkdirTemp(filepath.Dir(d.image), "fuse"))(t)
	root := &fs.Inode{}
	server := must.Get(fs.Mount(dir, root, &fs.Options{
		MountOptions: fuse.MountOptions{DirectMountStrict: true, ExtraCapabilities: fuse.CAP_ASYNC_DIO},
		OnAdd: func(ctx context.Context) {
			root.AddChild(name, root.NewPersistentInode(ctx, file, fs.StableAttr{}), false)
		},
	}))(t)
	closeFUSEOnExec(t)
	d.source = filepath.Join(dir, name)
	d.Remount(t)

	var removal sync.Once
	// A broker may still use the disk when the test ends, so this does not wait for the server.
	t.Cleanup(func() { removal.Do(func() { Shell(t, "umount -l $1 $2", d.Dir, dir) }) })
	remove := func() {
		// The kernel detaches the loop device in the background, and FUSE is busy until then.
		Shell(t, "umount $1; umount -l $2", d.Dir, dir)
		server.Wait()
		image.Close()
		d.source = d.image
		Shell(t, "mount -o loop $2 $1", d.Dir, d.image)
	}
	return &FaultyDevice{Remove: func() { removal.Do(remove) }, file: file}
}

// closeFUSEOnExec keeps the server's descriptor from the brokers. If the test is killed, a broker would
// otherwise keep the device alive and wait for it forever, and so would every later loop mount.
func closeFUSEOnExec(t testing.TB) {
	const descriptors = "/proc/self/fd"
	for _, entry := range must.Get(os.ReadDir(descriptors))(t) {
		// A descriptor can be closed meanwhile.
		if target, _ := os.Readlink(filepath.Join(descriptors, entry.Name())); target == "/dev/fuse" {
			syscall.CloseOnExec(must.Get(strconv.Atoi(entry.Name()))(t))
		}
	}
}

// FailWrite fails the next write that contains marker with EIO.
func (d *FaultyDevice) FailWrite(marker string) { d.file.marker.Store(new([]byte(marker))) }

// Armed reports whether that write has yet to come.
func (d *FaultyDevice) Armed() bool { return d.file.marker.Load() != nil }

// deviceFile passes requests on to the image.
type deviceFile struct {
	fs.Inode
	image  *os.File
	size   int64
	marker atomic.Pointer[[]byte]
}

func (f *deviceFile) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	out.Mode = 0o600
	out.Size = uint64(f.size)
	return 0
}

// Open bypasses the cache of the file, which would delay the error of a write.
func (*deviceFile) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return nil, fuse.FOPEN_DIRECT_IO, 0
}

func (f *deviceFile) Read(_ context.Context, _ fs.FileHandle, p []byte, off int64) (fuse.ReadResult, syscall.Errno) {
	n, err := f.image.ReadAt(p[:min(int64(len(p)), max(0, f.size-off))], off)
	return fuse.ReadResultData(p[:n]), fs.ToErrno(err)
}

func (f *deviceFile) Write(_ context.Context, _ fs.FileHandle, p []byte, off int64) (uint32, syscall.Errno) {
	marker := f.marker.Load()
	if marker != nil && bytes.Contains(p, *marker) && f.marker.CompareAndSwap(marker, nil) {
		return 0, syscall.EIO
	}
	n, err := f.image.WriteAt(p, off)
	return uint32(n), fs.ToErrno(err)
}

// Fsync has nothing to do, because the image is in memory.
func (*deviceFile) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno { return 0 }
