package crash

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// A broker that starts on a full disk cannot create the socket's directory. Local commands, such as
// the drain before a shutdown, must work again once there is space.
func TestAdminSocketAppearsWhenSpaceReturnsAsRoot(t *testing.T) {
	if !brokertest.Isolate(t) {
		return
	}
	// The journal has its own file system, because a start can free a segment and thereby make room.
	// The path is too long for a socket address, so the listener's address changes with the bind.
	disk := t.TempDir()
	data := filepath.Join(disk, strings.Repeat("d", 100))
	brokertest.Shell(t, "mount -t tmpfs -o nr_inodes=32 none $1; mkdir -p $2/journal; mount -t tmpfs none $2/journal", disk, data)
	t.Cleanup(func() { brokertest.Shell(t, "umount -l $1", disk) })
	b := brokertest.Start(t, brokertest.Options{Data: data})
	b.Stop(t)

	filler := must.Get(os.MkdirTemp(disk, "filler"))(t)
	for err := error(nil); err == nil; {
		_, err = os.MkdirTemp(filler, "")
	}
	b.Start(t)
	b.AwaitLog(t, "cannot create admin socket until there is disk space")
	must.Succeed(t, os.RemoveAll(filler))
	b.AwaitLog(t, "admin socket created")
	if r := brokertest.Run(t, "", []string{"FIREMQ_DATA=" + data}, "rabbitmqctl", "list_users"); r.Code != 0 {
		t.Errorf("a local command failed: %+v", r)
	}
}
