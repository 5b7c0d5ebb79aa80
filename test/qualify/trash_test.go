//go:build linux

package qualify

import (
	"encoding/json"
	"errors"
	"sync"
	"time"

	"github.com/firemq/firemq/mgmt/api"
)

const (
	undoneQueue    = "undone"
	undoneMessages = 200 // several batches of a restore
)

// undoAcrossFailovers returns a fault that removes a queue's messages with a DELETE request. One leader
// dies after that, and the next during the restore. Each message must return once, in its order.
func undoAcrossFailovers(suffix string) func(*campaign, *node) func() {
	return func(c *campaign, _ *node) func() {
		const path = "/api/queues/%2F/" + undoneQueue
		leader := c.healthy()
		leader.call("PUT", path, arguments{"durable": true})
		c.load.publishBodies(undoneQueue, undoneMessages)
		c.await("the trash has room after the last fault", func() error { return leader.canUndo(path + suffix) })
		leader.call("DELETE", path+suffix, nil)
		losePower(c, leader)()

		leader = c.healthy()
		var interrupted sync.WaitGroup
		interrupted.Go(func() { _ = leader.restoreUndone() }) // its result is unknown in any case
		c.hold(100 * time.Millisecond)
		kill(c, leader)()
		interrupted.Wait()

		leader = c.healthy()
		c.await("the restore is complete", leader.restoreUndone)
		c.checkBodies(leader, undoneQueue, undoneMessages)
		leader.call("DELETE", path+"?permanent=true", nil)
		return nil
	}
}

func (n *node) canUndo(path string) error {
	var preview api.Preview
	text, err := n.api().Try("DELETE", "/api"+api.PreviewPrefix+path[len("/api"):], nil)
	if err != nil || json.Unmarshal([]byte(text), &preview) != nil || preview.Undo == nil || len(preview.Undo.Limits) > 0 {
		return errors.Join(err, errors.New(text))
	}
	return nil
}

// restoreUndone makes one request, and returns an error until the trash has nothing of the queue.
func (n *node) restoreUndone() error {
	_, text := n.api().Request("POST", "/api/trash/%2F/restore", arguments{"source": undoneQueue})
	var trash struct{ Entries []any }
	err := n.api().TryGet("/api/trash/%2F?source="+undoneQueue, &trash)
	if len(trash.Entries) > 0 {
		return errors.New(text)
	}
	return err
}

// emptyTrash lets the cycle's last checks see the resources that are really in use.
func (n *node) emptyTrash() { n.call("POST", "/api/trash/%2F/empty", arguments{"all": true}) }
