package broker

import (
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/internal/dataformat"
)

// An earlier release would ignore the groups and the delivery limits of a queue. Groups therefore raise
// the data format, and limits raise a cluster's version.

// enableWorkQueues can wait for the disk and the cluster.
func (b *Broker) enableWorkQueues(groups bool) error {
	if enable := b.opt.EnableWorkQueues; enable != nil {
		if err := enable(groups); err != nil {
			return err
		}
	}
	if groups {
		b.storesGroups.Store(true)
	}
	return nil
}

// EnableStoredGroups raises the data format if a durable queue has message groups, as after an edit of
// the definitions. It is internal to FireMQ.
func (b *Broker) EnableStoredGroups() error {
	b.topo.RLock()
	found := false
	for _, q := range b.topo.byID {
		found = found || q.durable && q.grouped
	}
	b.topo.RUnlock()
	if !found {
		return nil
	}
	return b.enableWorkQueues(true)
}

// enableFormatFor precedes the declaration of a queue. Errors: PreconditionFailed, ErrReadWait.
func (c *Conn) enableFormatFor(q *Queue) *Error {
	b, groups := c.b, q.own.Config.Grouped
	switch {
	case !q.durable || b.opt.EnableWorkQueues == nil:
		return nil
	case groups && b.storesGroups.Load():
		return nil
	case !groups && (q.own.Limits == queue.Limits{} || b.requireFormat(dataformat.WorkQueues) == nil):
		return nil
	}
	enable := func() *Error {
		if err := b.enableWorkQueues(groups); err != nil {
			return refuse(PreconditionFailed, "cannot declare %s with message groups, a delivery rate or max-unacked: %v", queueName(q.name, q.vhost), err)
		}
		return nil
	}
	if !c.onEventLoop() {
		return enable()
	}
	r := c.reading()
	if e := r.formatError.Swap(nil); e != nil {
		return e
	}
	c.kept.Add(1)
	b.commits.pending.Go(func() {
		r.formatError.Store(enable())
		c.kept.Add(-1)
		c.peer.Answered()
	})
	return ErrReadWait
}
