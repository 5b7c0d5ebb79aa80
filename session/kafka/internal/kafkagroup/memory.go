package kafkagroup

import (
	"container/heap"
	"time"

	"github.com/firemq/firemq/broker"
)

// Groups and transactional IDs each have a budget. At its limit, the longest-idle ones make way, so
// that abandoned state never keeps a live client out. Unexported methods require c.mu.

// Usage describes one budget of a vhost.
type Usage struct {
	Count   int
	Bytes   int    // estimated; see Limits.Memory
	Evicted uint64 // since the broker started
}

// Usage returns the figures of both budgets.
func (c *Coordinator) Usage() (groups, transactionalIDs Usage) {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := &c.transactions
	return Usage{len(c.groups), c.memory, c.evicted}, Usage{len(all.byID), all.memory, all.evicted}
}

// fits reports whether a group, which may not exist yet, can grow by n bytes. It can remove other groups.
func (c *Coordinator) fits(id string, n int) bool {
	own, limit := 0, c.hub.limits.Memory
	if g := c.groups[id]; g != nil {
		own = g.memory
	}
	if n <= 0 || own+n <= min(maxGroupMemory, limit) && c.evictGroups(limit-n, id) {
		return true
	}
	c.hub.log.Warn("cannot grow consumer group: memory limit reached; split a large group, or raise kafka.coordinator_memory",
		"group", id, "vhost", c.vhost, "group_bytes", own, "all_groups_bytes", c.memory)
	return false
}

// evictGroups reports whether it has brought the groups down to a number of bytes.
func (c *Coordinator) evictGroups(bytes int, keep string) bool {
	for left := c.byUse.Len(); left > 0 && c.memory > bytes; left-- {
		g := c.byUse.Front().Value.(*group)
		if g.id == keep || !g.idle() || g.inTransaction() {
			c.byUse.MoveToBack(g.use)
			continue
		}
		if len(g.offsets) > 0 {
			c.evicted++
			c.hub.log.Warn("deleted the offsets of the longest-unused consumer group: memory limit reached; raise kafka.coordinator_memory",
				"group", g.id, "vhost", c.vhost, "last_used", time.UnixMilli(g.lastUsed).UTC())
		}
		c.remove(g)
	}
	return c.memory <= bytes
}

func (g *group) idle() bool { return g.state == Empty && len(g.invited) == 0 }

// inTransaction reports whether an offset is pending. After an abort, consumers need the earlier one.
func (g *group) inTransaction() bool { return g.c.transactions.pending[g.id] > 0 }

// fits reports whether a transactional ID can take a number of bytes. It can remove other IDs.
func (t *transaction) fits(bytes int) bool {
	all, limit := &t.c.transactions, t.c.hub.limits.Memory
	growth := bytes - t.memory
	switch {
	case growth <= 0:
		return true
	case bytes > min(maxGroupMemory, limit):
		return false
	case all.memory+growth > limit:
		const batchDivisor = 1024 // a batch shares its journal record, and the search for unused IDs
		t.c.evictTransactionalIDs(limit-growth-limit/batchDivisor, t)
	}
	return all.memory+growth <= limit
}

// evictTransactionalIDs keeps the IDs of open transactions and of connected producers.
func (c *Coordinator) evictTransactionalIDs(bytes int, keep *transaction) {
	all := &c.transactions
	var kept []*transaction
	var records []broker.RecordID
	for len(all.byUse) > 0 && all.memory > bytes {
		t := heap.Pop(&all.byUse).(*transaction)
		if t == keep || t.connections > 0 {
			kept = append(kept, t)
		} else {
			records = append(records, all.remove(t))
		}
	}
	for _, t := range kept {
		heap.Push(&all.byUse, t)
	}
	if all.evicted == 0 && len(records) > 0 {
		c.hub.log.Warn("forgetting the longest-idle transactional IDs from now on: memory limit reached; "+
			"lower kafka.transactional_id_expiry or raise kafka.coordinator_memory", "vhost", c.vhost, "kept", len(all.byID))
	}
	all.evicted += uint64(len(records))
	c.forget(records...)
}

// remove forgets an ID that has left byUse, and returns its record.
func (all *transactions) remove(t *transaction) broker.RecordID {
	delete(all.byID, t.id)
	all.memory -= t.memory
	return t.record
}
