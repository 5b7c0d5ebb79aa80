package crash

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const fragmentSize = 4096

// sharedFolder is a FUSE file system like the bind mounts of Docker Desktop, whose preferred transfer
// size is 256 times the unit of their block counts. Like many network file systems, it opens files for
// direct I/O, so that mmap fails with ENODEV, and it has no fallocate.
type sharedFolder struct {
	dir  string
	free atomic.Uint64 // bytes that statfs reports
}

func mountSharedFolder(t *testing.T) *sharedFolder {
	folder := &sharedFolder{dir: t.TempDir()}
	folder.free.Store(100_000 * fragmentSize)
	root := &folderNode{LoopbackNode: &fs.LoopbackNode{RootData: &fs.LoopbackRoot{Path: t.TempDir()}}, folder: folder}
	if _, err := os.Stat("/dev/fuse"); err != nil {
		t.Skipf("needs FUSE: %v", err)
	}
	// With passthrough, the kernel would map the underlying files.
	options := &fs.Options{MountOptions: fuse.MountOptions{DirectMountStrict: true, DisabledCapabilities: fuse.CAP_PASSTHROUGH}}
	server := must.Get(fs.Mount(folder.dir, root, options))(t)
	t.Cleanup(func() { must.Succeed(t, server.Unmount()) })
	return folder
}

type folderNode struct {
	*fs.LoopbackNode
	folder *sharedFolder
}

func (n *folderNode) WrapChild(_ context.Context, child fs.InodeEmbedder) fs.InodeEmbedder {
	return &folderNode{LoopbackNode: child.(*fs.LoopbackNode), folder: n.folder}
}

func (n *folderNode) Statfs(_ context.Context, out *fuse.StatfsOut) syscall.Errno {
	free := n.folder.free.Load() / fragmentSize
	*out = fuse.StatfsOut{Bsize: 1 << 20, Frsize: fragmentSize, Blocks: 1 << 18, Bfree: free, Bavail: free, NameLen: 255}
	return 0
}

func (n *folderNode) Open(ctx context.Context, flags uint32) (fs.FileHandle, uint32, syscall.Errno) {
	file, _, errno := n.LoopbackNode.Open(ctx, flags)
	return file, fuse.FOPEN_DIRECT_IO, errno
}

func (n *folderNode) Create(ctx context.Context, name string, flags, mode uint32, out *fuse.EntryOut) (*fs.Inode, fs.FileHandle, uint32, syscall.Errno) {
	node, file, _, errno := n.LoopbackNode.Create(ctx, name, flags, mode, out)
	return node, file, fuse.FOPEN_DIRECT_IO, errno
}

func (n *folderNode) Allocate(context.Context, fs.FileHandle, uint64, uint64, uint32) syscall.Errno {
	return syscall.EOPNOTSUPP
}

func TestFreeSpaceAgreesWithDfAsRoot(t *testing.T) {
	if !brokertest.Isolate(t) {
		return
	}
	folder := mountSharedFolder(t)
	b := brokertest.Start(t, brokertest.Options{Data: folder.dir})
	df := must.Get(exec.Command("df", "-B1", "--output=avail", folder.dir).Output())(t)
	want := must.Get(strconv.ParseInt(strings.Fields(string(df))[1], 10, 64))(t)
	var nodes []struct {
		Free  int64 `json:"disk_free"`
		Alarm bool  `json:"disk_free_alarm"`
	}
	b.API.Get(t, "/api/nodes", &nodes)
	if nodes[0].Free != want || nodes[0].Alarm {
		t.Fatalf("the broker reports %+v, and df %d bytes", nodes[0], want)
	}

	folder.free.Store(20 << 20)
	must.Eventually(t, "the disk alarm starts", func() bool {
		b.API.Get(t, "/api/nodes", &nodes)
		return nodes[0].Alarm
	})
	mentions(t, b.API.Call(t, "GET", "/api/health/report", nil), "disk-alarm")
}

func TestRestartWithoutMmapAndFallocateAsRoot(t *testing.T) {
	if !brokertest.Isolate(t) {
		return
	}
	folder := mountSharedFolder(t)
	probe := must.Get(os.Create(filepath.Join(folder.dir, "probe")))(t)
	_, mapErr := syscall.Mmap(int(probe.Fd()), 0, fragmentSize, syscall.PROT_READ, syscall.MAP_SHARED)
	allocateErr := syscall.Fallocate(int(probe.Fd()), 0, 0, fragmentSize)
	must.Succeed(t, probe.Close())
	if mapErr != syscall.ENODEV || allocateErr != syscall.EOPNOTSUPP {
		t.Fatalf("the file system is too capable: mmap gives %v, and fallocate %v", mapErr, allocateErr)
	}

	// Unlike openSession, this keeps fsync on, without which the journal does not preallocate.
	s := &session{t: t, data: filepath.Join(folder.dir, "data")}
	s.Broker = brokertest.Start(t, brokertest.Options{Data: s.data, Flags: []string{"--default-user", "admin", "--default-pass", "secret"}})
	s.use("")
	s.declare("orders", nil)
	s.publish("orders", "first")
	s.roll()
	s.populateStreams()
	s.Stop(t)

	s.Start(t)
	s.use("")
	s.publish("orders", "second")
	s.Crash(t)

	s.use("")
	s.expect("orders", "first", "second")
	s.expect("bulk", string(make([]byte, 32<<20)))
	s.verifyStreams()
	s.expectNoLoss()
}
