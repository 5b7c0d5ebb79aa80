//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"runtime"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
)

// serveDiskMode is the first argument of the process that serves a simulated disk.
const serveDiskMode = "serve-disk"

// The limits are the baseline of an AWS gp3 volume, for reads and writes together.
const (
	diskLatency           = time.Millisecond
	diskRequestsPerSecond = 3000
	diskBytesPerSecond    = 125 * mebibyte
	diskMaxRequest        = 256 << 10
	diskQueueDepth        = 32
	diskBurst             = 20 * time.Millisecond // the idle time that the disk can make up for
)

// cloudDisk is a FUSE file with the limits of a cloud volume.
type cloudDisk struct {
	fs.Inode
	file    *os.File
	speed   int           // bytes per second; 0: diskBytesPerSecond
	latency time.Duration // of each request; 0: diskLatency
	size    int64

	mu   sync.Mutex
	free time.Time // guarded by mu; when all earlier requests will have been transferred
}

// serveDisk serves an image under its own name in dir, until dir is unmounted. It prints a line
// when it is ready.
func serveDisk(image, dir, speed, latency string, out io.Writer) error {
	mibPerSecond, err := strconv.Atoi(speed)
	if err != nil {
		return err
	}
	perRequest, err := time.ParseDuration(latency)
	if err != nil {
		return err
	}
	// Each request sleeps in a system call. Without spare Ps, the runtime would poll for such threads,
	// and take that CPU time from the brokers.
	runtime.GOMAXPROCS(2 * diskQueueDepth)
	file, err := os.OpenFile(image, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	root := &fs.Inode{}
	server, err := fs.Mount(dir, root, &fs.Options{
		MountOptions: fuse.MountOptions{DirectMount: true, MaxWrite: diskMaxRequest, MaxBackground: diskQueueDepth, ExtraCapabilities: fuse.CAP_ASYNC_DIO},
		OnAdd: func(ctx context.Context) {
			disk := &cloudDisk{file: file, size: info.Size(), speed: mibPerSecond * mebibyte, latency: perRequest}
			root.AddChild(info.Name(), root.NewPersistentInode(ctx, disk, fs.StableAttr{}), false)
		},
	})
	if err != nil {
		return err
	}
	fmt.Fprintln(out, "started")
	server.Wait()
	return nil
}

// admit queues a request of n bytes and returns the time of its completion.
func (d *cloudDisk) admit(now time.Time, n int) time.Time {
	d.mu.Lock()
	defer d.mu.Unlock()
	if earliest := now.Add(-diskBurst); d.free.Before(earliest) {
		d.free = earliest
	}
	speed := cmp.Or(d.speed, diskBytesPerSecond)
	d.free = d.free.Add(max(time.Second/diskRequestsPerSecond, time.Duration(n)*time.Second/time.Duration(speed)))
	latency := cmp.Or(d.latency, diskLatency)
	if d.free.Before(now) {
		return now.Add(latency)
	}
	return d.free.Add(latency)
}

// sleepUntil avoids Go timers, which can be a millisecond late.
func sleepUntil(t time.Time) {
	for time.Until(t) > 0 {
		rest := syscall.NsecToTimespec(int64(time.Until(t)))
		_ = syscall.Nanosleep(&rest, nil) // the loop repeats an interrupted sleep
	}
}

func (d *cloudDisk) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	out.Mode = 0o600
	out.Size = uint64(d.size)
	return 0
}

func (d *cloudDisk) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return nil, fuse.FOPEN_DIRECT_IO | fuse.FOPEN_PARALLEL_DIRECT_WRITES, 0
}

func (d *cloudDisk) Read(_ context.Context, _ fs.FileHandle, p []byte, off int64) (fuse.ReadResult, syscall.Errno) {
	defer sleepUntil(d.admit(time.Now(), len(p)))
	n, err := d.file.ReadAt(p, off)
	return fuse.ReadResultData(p[:n]), fs.ToErrno(err)
}

func (d *cloudDisk) Write(_ context.Context, _ fs.FileHandle, p []byte, off int64) (uint32, syscall.Errno) {
	defer sleepUntil(d.admit(time.Now(), len(p)))
	n, err := d.file.WriteAt(p, off)
	return uint32(n), fs.ToErrno(err)
}

// Fsync is free, because such a volume has no volatile cache.
func (d *cloudDisk) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno { return 0 }
