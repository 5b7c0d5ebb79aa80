package crash

import (
	"context"
	"os"
	"os/exec"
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
// size is 256 times the unit of their block counts.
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
	options := &fs.Options{MountOptions: fuse.MountOptions{DirectMountStrict: true}}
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
