package stream

import (
	"strings"
	"syscall"
	"testing"

	wire "github.com/firemq/firemq/internal/frames/stream"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/rawstream"
)

// A stream fills the disk, with the disk alarm off. Deleting another stream must still be possible,
// and must let the publisher continue.
func TestFullDiskAsRoot(t *testing.T) {
	data := t.TempDir()
	if err := syscall.Mount("tmpfs", data, "tmpfs", 0, "size=200m"); err != nil {
		t.Skipf("cannot mount a file system: %v", err)
	}
	t.Cleanup(func() { must.Succeed(t, syscall.Unmount(data, 0)) })
	g := startFireMQ(t, data, "--disk-free-limit=0")
	admin, ledger := g.raw(t, "guest"), rawstream.Ledger{Stream: "ledger"}
	for _, name := range []string{"old", "new", "ledger"} {
		admin.Call(request(wire.Create).Text(name).Map(), wire.OK)
	}
	must.Succeed(t, ledger.Append(rawstream.Dial(g.addr, "guest"), func() bool { return ledger.Confirmed < 100 }))
	confirms := make(chan error, 200)
	fill := func(stream string, megabytes int) {
		c := rawstream.Dial(g.addr, "guest")
		defer c.Close()
		c.Call(publisher(stream), wire.OK)
		for range megabytes {
			c.Send(append(publishOne().U32(1e6), make([]byte, 1e6)...))
			c.Receive(wire.PublishConfirm)
			confirms <- c.Err
		}
	}
	fill("old", 100)
	go fill("new", 100)
	must.Eventually(t, "the publisher is blocked", func() bool {
		return strings.Contains(g.fire.Output(), "no space left for a publish; its connection is blocked")
	})
	if len(confirms) == cap(confirms) {
		t.Fatal("all messages were confirmed, although they do not fit on the disk")
	}
	admin.Call(request(wire.Delete).Text("old"), wire.OK)
	for range 200 {
		must.Succeed(t, must.Receive(t, confirms))
	}
	g.fire.Kill()
	g = startFireMQ(t, data, "--disk-free-limit=0")
	g.awaitHTTP(t, "/api/queues/%2F/new", `"committed_offset":99`)
	must.Succeed(t, ledger.Verify(rawstream.Dial(g.addr, "guest")))
}
