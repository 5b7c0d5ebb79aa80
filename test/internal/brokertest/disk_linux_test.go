package brokertest

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/firemq/firemq/internal/must"
)

// A test that is interrupted runs no cleanup. Its disk must resume all the same, because a broker
// with a blocked write cannot be killed and keeps every loop device of the test.
func TestHangEndsWithItsProcessAsRoot(t *testing.T) {
	const diskVariable = "BROKERTEST_HANG"
	if dir := os.Getenv(diskVariable); dir != "" {
		(&Disk{Dir: dir}).Hang(t)
		syscall.Kill(0, syscall.SIGKILL) // the whole process group, as a terminal signals it
	}
	if !Isolate(t) {
		return
	}
	disk := NewDisk(t, 16)
	t.Cleanup(func() { exec.Command("fsfreeze", "--unfreeze", disk.Dir).Run() })
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), diskVariable+"="+disk.Dir, "TMPDIR="+t.TempDir())
	child := Spawn(t, cmd)
	if code := child.Wait(t); code != -1 {
		t.Fatalf("the child exited with status %d instead of a signal\n%s", code, child.Output())
	}

	written := make(chan error, 1)
	go func() { written <- os.WriteFile(filepath.Join(disk.Dir, "file"), []byte("data"), 0o600) }()
	must.Succeed(t, must.Receive(t, written))
}
