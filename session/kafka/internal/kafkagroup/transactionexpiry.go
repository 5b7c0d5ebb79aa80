package kafkagroup

import (
	"container/heap"
	"slices"
	"time"

	"github.com/firemq/firemq/broker"
)

// expiryBatch is how many IDs expire in one hold of the coordinator's lock.
const expiryBatch = 256

// expireTransactionalIDs forgets the IDs that have been unused for Limits.TransactionalIDExpiry.
// Both clocks must agree.
func (c *Coordinator) expireTransactionalIDs(now int64, mono time.Time) {
	for c.expireSomeTransactionalIDs(now, mono) == expiryBatch {
	}
}

// expireSomeTransactionalIDs returns how many IDs it has forgotten. After a step of the wall clock,
// an ID that waits for the monotonic clock can delay the others by up to one retention period.
func (c *Coordinator) expireSomeTransactionalIDs(now int64, mono time.Time) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	all, limit := &c.transactions, c.hub.limits.TransactionalIDExpiry
	var records []broker.RecordID
	for !c.closed && len(all.byUse) > 0 && len(records) < expiryBatch {
		t := all.byUse[0]
		if now <= t.lastUsed+limit.Milliseconds() || mono.Sub(t.usedAt) <= limit {
			break
		}
		heap.Pop(&all.byUse)
		records = append(records, all.remove(t))
	}
	c.forget(records...)
	return len(records)
}

// usageHeap has the least recently used ID first. A list in the order of use would not do, because
// the wall clock can step back. Coordinator.mu guards it.
type usageHeap []*transaction

// update must follow each change of an ID's state.
func (h *usageHeap) update(t *transaction) {
	if t.place > 0 {
		heap.Remove(h, t.place-1)
	}
	if t.state != Ongoing {
		heap.Push(h, t)
	}
}

func (h usageHeap) Len() int           { return len(h) }
func (h usageHeap) Less(i, j int) bool { return h[i].lastUsed < h[j].lastUsed }

func (h usageHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].place, h[j].place = i+1, j+1
}

func (h *usageHeap) Push(x any) {
	t := x.(*transaction)
	*h = append(*h, t)
	t.place = len(*h)
}

func (h *usageHeap) Pop() any {
	last := len(*h) - 1
	t := (*h)[last]
	*h = slices.Delete(*h, last, last+1)
	t.place = 0
	return t
}
