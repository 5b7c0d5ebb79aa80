//go:build linux

package qualify

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// The sparse queue shares its segments with the purged one, so compaction copies it during the burst.
const (
	sparseQueue, purgedQueue, burstQueue = "sparse", "purged", "burst"
	sparseMessages                       = 64
)

// damageTrailingLog damages the first entry after a state that trails the log. The node must rejoin.
// A copy of it is recovered as the last survivor, and must have all that was confirmed before.
func damageTrailingLog(c *campaign, n *node) func() {
	before := c.load.mark()
	c.compactDuringBurst(n)
	splitAt := c.load.mark()
	n.kill()
	if c.rng.IntN(2) == 0 {
		c.note("  power loss")
		n.disk.CutPower(c)
	}
	state := brokertest.ReadRaftState(c, n.Options.Data)
	entries := state.Entries(c)
	erase := c.rng.IntN(3) > 0
	switch {
	case state.Ahead <= state.Index: // damage to the last write would look like an unfinished one
		c.note("  no damage: the state has caught up")
	case erase:
		c.note("  erase entry %d; the checkpoint was at entry %d", entries[0].Index, state.Ahead)
		entries[0].Erase(c)
	default:
		c.note("  flip a bit in entry %d; the checkpoint was at entry %d", entries[0].Index, state.Ahead)
		entries[0].FlipData(c)
	}
	brokertest.Shell(c, "sync --file-system $1; cp -a $1 $2", n.Options.Data, c.restored.Options.Data)
	return func() {
		n.start()
		c.firemq("cluster", "recover", "--data", c.restored.Options.Data)
		// The copy needs the offloaded segments. A point that it does not know makes it a guest,
		// but only with lenient ownership. It would otherwise contest the cluster's prefix.
		c.syncBucket()
		c.restored.Options.Env = append([]string{"FIREMQ_BUCKET_OWNERSHIP=lenient"}, n.Options.Env...)
		c.restored.start()
		c.restored.Options.Env = nil
		c.checkBodies(c.restored, sparseQueue, sparseMessages)
		c.checkBodies(c.restored, oldQueue, oldMessages)
		c.load.auditBackup(before, splitAt)
		c.restored.wipe()
		for _, queue := range []string{sparseQueue, purgedQueue, burstQueue} {
			c.healthy().call("DELETE", "/api/queues/%2F/"+queue, nil)
		}
	}
}

// compactDuringBurst lets compaction copy the sparse queue, and returns while the state of n trails.
func (c *campaign) compactDuringBurst(n *node) {
	leader := c.healthy()
	for queue, length := range map[string]int{sparseQueue: sparseMessages, purgedQueue: sparseMessages, burstQueue: 1} {
		leader.call("PUT", "/api/queues/%2F/"+queue, map[string]any{"durable": true, "arguments": map[string]int{"x-max-length": length}})
	}
	filler := bytes.Repeat([]byte("f"), 1<<20)
	c.await("the sparse queue is filled", func() error { // its length limit drops an interrupted attempt
		return c.publishConfirmed(leader, 2*sparseMessages, func(i int) (string, []byte) {
			if i%2 == 0 {
				return sparseQueue, oldBody(i / 2)
			}
			return purgedQueue, filler
		})
	})
	var filled uint64
	for _, member := range must.Get(c.healthy().status())(c).Nodes {
		filled = max(filled, member.Log.Commit)
	}
	watch := brokertest.RemovalWatch{Data: n.Options.Data}
	c.await("the state has the sparse queue", func() error {
		state := brokertest.ReadRaftState(c, n.Options.Data)
		if state.Index < filled {
			return fmt.Errorf("it has entry %d of %d", state.Index, filled)
		}
		watch.Segments = state.Segments
		return nil
	})
	burstUntil := func(what string, done func() bool) {
		c.await(what, func() error {
			err := c.publishConfirmed(leader, 12, func(int) (string, []byte) { return burstQueue, filler })
			if err == nil && !done() {
				return errors.New("the burst continues; it needs 7 MiB/s and 1 GiB of free space")
			}
			return err
		})
	}
	trails := func() bool {
		state := brokertest.ReadRaftState(c, n.Options.Data)
		return state.Ahead > state.Index
	}
	burstUntil("the state trails the log", trails)
	remaining := brokertest.ReadRaftState(c, n.Options.Data).Segments
	watch.Segments = slices.DeleteFunc(watch.Segments[:len(watch.Segments)-1], func(name string) bool { return !slices.Contains(remaining, name) })
	leader.call("DELETE", "/api/queues/%2F/"+purgedQueue+"/contents?permanent=true", nil)
	// Beside a large backlog, compaction may not be due. The burst's own segments are removed in any case.
	const maxRounds = 12
	rounds := 0
	burstUntil("a checkpoint follows the compaction", func() bool {
		rounds++
		return (watch.Seen(c) || rounds >= maxRounds) && trails()
	})
}

func (c *campaign) publishConfirmed(n *node, count int, message func(i int) (queue string, body []byte)) error {
	ctx, cancel := context.WithTimeout(context.Background(), *patience)
	defer cancel()
	ch, err := openChannel(ctx, n.url("amqp", "amqp"))
	if err != nil {
		return err
	}
	if err := ch.Confirm(false); err != nil {
		return err
	}
	confirms := make([]*amqp.DeferredConfirmation, count)
	for i := range confirms {
		queue, body := message(i)
		confirms[i], err = ch.PublishWithDeferredConfirm("", queue, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: body})
		if err != nil {
			return err
		}
	}
	for i, confirm := range confirms {
		if acked, err := confirm.WaitContext(ctx); !acked {
			return fmt.Errorf("message %d was not confirmed (%v)", i, err)
		}
	}
	return nil
}
