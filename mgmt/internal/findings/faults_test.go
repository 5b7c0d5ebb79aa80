package findings

import (
	"strings"
	"syscall"
	"testing"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/vfs"
)

func TestFindingsOfUnreadableAndCorruptMessages(t *testing.T) {
	o, fault := disk(t)
	o.NoSync = true // otherwise the journal can leave its first segment before the publish
	s, b := watchedBroker(t, o)
	p := newClient(t, b)
	p.declare("q")
	p.publish("q", 9<<20) // too large to stay in memory
	for _, name := range []string{"first", "second"} {
		p.declare(name) // after two commits, the message has been paged out
		<-b.Settled()
	}
	get := func() {
		t.Helper()
		if _, e := p.ch.Get("q", true, func(*broker.Delivery, int) {}); e == nil {
			t.Fatal("the get succeeded")
		}
	}
	failReads := func(op vfs.Op) error {
		if op.Kind == vfs.OpRead {
			return syscall.EIO
		}
		return nil
	}
	fault.Store(&failReads)
	get()
	s.finding(t, "message-unreadable", "q")

	fault.Store(nil)
	f, err := o.FS.OpenWrite("j/0000000001.seg")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt([]byte("damage"), 1<<20); err != nil {
		t.Fatal(err)
	}
	get()
	s.finding(t, "messages-corrupt", "q")
}

func TestFindingOfAnOversizedMessage(t *testing.T) {
	o, _ := disk(t)
	s, b := watchedBroker(t, o)
	p := newClient(t, b)
	p.declare("a b")
	p.publish("a b", 200)
	ok, e := p.ch.Get("a b", false, func(d *broker.Delivery, _ int) { d.Excess = &broker.Excess{Limit: "frame_max", Size: 200, Max: 100} })
	if !ok || p.ch.Release(1, false) != nil || p.ch.Settle() != nil {
		t.Fatal("get and release:", e)
	}
	s.finding(t, "message-too-large", "a b")
}

func TestOversizedMessagesAreReplayedByTheirSourceQueue(t *testing.T) {
	var queue broker.QueueView
	queue.VHost = "shop"
	queue.Name = "new orders"
	var got string
	reportQueueFaults(broker.Faults{DeadLetterError: broker.OversizedError{}}, &queue, func(_, _, _, action string, args ...any) {
		got = rendered(action, args).Action
	})
	const want = `"firemq ctl replay --source-queue 'new orders' --vhost shop DEAD_LETTER_QUEUE"`
	if !strings.Contains(got, want) {
		t.Errorf("the action is %q, want the command %s", got, want)
	}
}
