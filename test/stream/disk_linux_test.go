package stream

import (
	"strings"
	"syscall"
	"testing"

	wire "github.com/firemq/firemq/internal/streamwire"
	"github.com/firemq/firemq/test/internal/brokertest"
	"github.com/firemq/firemq/test/internal/rawstream"
)

// A stream fills the disk, with the disk alarm off. Deleting another stream must still be possible,
// and must let the publisher continue.
func TestFullDiskAsRoot(t *testing.T) {
	data := t.TempDir()
	if err := syscall.Mount("tmpfs", data, "tmpfs", 0, "size=200m"); err != nil {
		t.Skipf("cannot mount a file system: %v", err)
	}
	t.Cleanup(func() { check(t, syscall.Unmount(data, 0)) })
	g := startFireMQ(t, data, "--disk-free-limit=0")
	admin := g.raw(t, "guest")
	fill := func(l *rawstream.Ledger, count uint64) error {
		return l.Append(rawstream.Dial(g.addr, "guest"), func() bool { return l.Confirmed < count })
	}
	admin.Call(request(wire.Create).Text("old").Map(), wire.OK)
	admin.Call(request(wire.Create).Text("new").Map(), wire.OK)
	c := g.raw(t, "guest")
	c.Call(publisher("old"), wire.OK)
	for range 100 {
		c.Send(append(publishOne().U32(1e6), make([]byte, 1e6)...))
		c.Receive(wire.PublishConfirm)
	}
	ledger, done := &rawstream.Ledger{Stream: "new"}, make(chan error, 1)
	go func() { done <- fill(ledger, 150_000) }()
	brokertest.Eventually(t, patience, "the disk is full", func() bool { return strings.Contains(g.fire.Output(), "no space left") })
	admin.Call(request(wire.Delete).Text("old"), wire.OK)
	check(t, next(t, done))
	g.fire.Kill()
	t.Log(g.fire.Output())
	check(t, ledger.Verify(rawstream.Dial(startFireMQ(t, data, "--disk-free-limit=0").addr, "guest")))
}
