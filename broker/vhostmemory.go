package broker

import (
	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/internal/quota"
)

// This file counts a vhost's open transactions, consumers and message groups, which cannot be paged.
// Package quota has their bounds.

// hold accounts for a publish that takes size bytes in the journal. Error: ResourceError; nothing is then held.
func (tx *transaction) hold(ch *Channel, p *publish, size int64) *Error {
	c := ch.conn
	if ch.mode != ModeTx { // Transact commits within its turn
		return c.Hold(size)
	}
	if c.limits.Active() { // a full vhost then stops the next message, and not only the commit
		c.noteRoute(p.queues, size)
	}
	uncommitted := quota.TransactionSize{
		Stored: store.RecordSize(p.msg, 1) * int64(len(p.queues)),
		Memory: int64(cap(p.msg.Buf().B)) + messageCost,
	}
	if err := c.limits.HoldUncommitted(&c.account, uncommitted); err != nil {
		return resourceError(err)
	}
	if e := c.Hold(size); e != nil {
		c.limits.ReleaseUncommitted(uncommitted)
		return e
	}
	tx.uncommitted.Add(uncommitted)
	return nil
}

// releaseUncommitted precedes the enqueuing, so that no message counts twice.
func (tx *transaction) releaseUncommitted(c *Conn, release func(*quota.Client, quota.TransactionSize)) {
	if !c.quiet && tx.uncommitted != (quota.TransactionSize{}) { // Quiesce has released everything
		release(&c.limits, tx.uncommitted)
	}
	tx.uncommitted = quota.TransactionSize{}
}

// memory estimates the bytes of a consumer, with the private queue that some have.
func (c *Consumer) memory() int64 {
	switch c.q.role {
	case roleReply:
		return consumerMemory + c.kept + queueMemory
	case roleCursor:
		return consumerMemory + c.kept + cursorMemory
	}
	return consumerMemory + c.kept
}

// admitConsumer must succeed before remember. Errors: PreconditionFailed (a limit of the vhost),
// ResourceError (the broker's memory).
func (c *Conn) admitConsumer(k *Consumer) *Error {
	c.b.topo.RLock()
	limit, limited := catalog.Limit(c.vhost.limits, quota.MaxConsumers)
	c.b.topo.RUnlock()
	if !limited {
		limit = -1
	}
	owner := c.vhost.account.limits
	if err := owner.AddConsumer(k.memory(), limit, c.b.budget.MemoryLimit()); err != nil {
		return refuse(PreconditionFailed, "cannot add a consumer: %v", err)
	}
	e := c.reserve(k.memory(), true)
	if e != nil {
		owner.RemoveConsumer(k.memory())
	}
	return e
}

// countGroups adds the queue's groups to its vhost's sum, once for each batch. q.mu must be held.
func (m *meteredQueue) countGroups() {
	switch q := m.q; {
	case !q.grouped:
	case q.deleted:
		m.setGroups(0)
	default:
		m.setGroups(q.sm.Groups())
	}
}

func (m *meteredQueue) setGroups(n int) {
	if n != m.groups {
		m.meter.Owner().AddGroups(n - m.groups)
		m.groups = n
	}
}

// maxVHostGroups returns the number of groups that all queues of the vhost may have, or 0 for any number.
func (m *meteredQueue) maxVHostGroups() int {
	if m == nil {
		return 0
	}
	return int(m.meter.Owner().MemoryShare(m.q.b.budget.MemoryLimit()) / queue.GroupMemory)
}

// vhostHasMaxGroups requires q.mu.
func (q *Queue) vhostHasMaxGroups() bool {
	m := q.mu.metered.Load()
	limit := m.maxVHostGroups()
	return limit > 0 && m.meter.Owner().Groups()-m.groups+q.sm.Groups() >= limit
}
