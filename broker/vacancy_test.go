package broker

import (
	"sync/atomic"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/testuser"
	"github.com/firemq/firemq/internal/vfs"
)

// closeOwner leaves vacant queues and exchanges behind. Those named "back" get a user again.
func closeOwner(t *testing.T, b *Broker) {
	c := connect(t, b)
	for _, name := range []string{"back", "gone"} {
		for _, durable := range []bool{true, false} {
			name := vacancyName(name, durable)
			c.ok(c.DeclareExchange(&ExchangeDeclare{Name: name, Type: "fanout", Durable: durable, AutoDelete: true}))
			c.declare(QueueDeclare{Name: name, Durable: durable, AutoDelete: true})
			c.ok(c.BindQueue(name, name, "", nil))
			c.consume(ConsumeArgs{Queue: name})
		}
		c.ok(c.DeclareExchange(&ExchangeDeclare{Name: name, Type: "fanout", Durable: true, AutoDelete: true}))
		c.ok(c.BindQueue(c.declare(QueueDeclare{Exclusive: true}), name, "", nil))
	}
	c.declare(QueueDeclare{Name: "never consumed", Durable: true, AutoDelete: true})
	c.peer.onClose = c.Close
	b.CloseForHandover(t.Context(), &Error{Kind: ConnectionForced}, func(*ConnInfo) bool { return true })
}

func vacancyName(name string, durable bool) string {
	if durable {
		return name + ".durable"
	}
	return name + ".transient"
}

func TestVacanciesEndAfterTheGracePeriod(t *testing.T) {
	for _, newLeader := range []bool{false, true} {
		fs := vfs.NewMem()
		fs.MakeDir(testDir)
		var now atomic.Int64
		now.Store(1)
		open := func(start Snapshot) *Broker {
			b, _, err := Open(Options{FS: fs, JournalDir: testDir, Start: start, Now: now.Load})
			if err != nil {
				t.Fatal(err)
			}
			return b
		}
		b := open(Snapshot{VHosts: []string{"/"}})
		if err := testuser.AddGuest(b); err != nil {
			t.Fatal(err)
		}
		closeOwner(t, b)
		if newLeader {
			state, start := b.HandoverState(), b.Snapshot()
			b.Close()
			b = open(start)
			if err := b.RestoreHandoverState(state); err != nil {
				t.Fatal(err)
			}
		}

		now.Add(vacancyMillis - 1)
		b.timers.fire()
		c := connect(t, b)
		c.consume(ConsumeArgs{Queue: "back.durable"})
		c.consume(ConsumeArgs{Queue: "back.transient"})
		c.ok(c.BindQueue("never consumed", "back", "", nil))
		now.Add(1)
		b.timers.fire()
		for name, kept := range map[string]bool{"back": true, "gone": false} {
			for _, name := range []string{name, vacancyName(name, true), vacancyName(name, false)} {
				must.Eventually(t, "the fate of "+name, func() bool {
					_, queue := b.Queue("/", name)
					_, exchange := b.Exchange("/", name)
					return exchange == kept && (queue == kept || name == "back")
				})
			}
		}
		if _, kept := b.Queue("/", "never consumed"); !kept {
			t.Error("a queue that never had a consumer was deleted")
		}
		c.Close()
		b.Close()
	}
}
