package broker

import (
	"slices"
	"strings"

	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/internal/guard"
	"github.com/firemq/firemq/broker/internal/trash"
)

// DeleteQueue deletes a queue and gives the number of ready and delayed messages that went with it; a missing
// queue is no error. Errors: AccessRefused, ResourceLocked, PreconditionFailed (in use, not empty).
func (c *Conn) DeleteQueue(name string, ifUnused, ifEmpty bool) (int, *Error) {
	if e := c.rights.AllowQueue(rightConfigure, name); e != nil {
		return 0, e
	}
	c.finishCollected()
	q, e := c.queue(name)
	if e != nil {
		if e.Kind == NotFound {
			c.promiseAll()
			return 0, nil
		}
		return 0, e
	}
	if e := c.rights.Guard().CheckDeletion(guard.Queue(name)); e != nil {
		return 0, e
	}
	if e := c.mayBypassTrash(q); e != nil {
		return 0, e
	}
	c.review.addStranded(c.b, c.vhost.name, routeChange{queues: []string{name}})
	return c.deletePermitted(q, ifUnused, ifEmpty)
}

// deletePermitted is DeleteQueue after the checks of permissions.
func (c *Conn) deletePermitted(q *Queue, ifUnused, ifEmpty bool) (int, *Error) {
	name := q.name
	if q.durable {
		defer c.promiseAll()
	}
	readByGroup := ifUnused && c.b.hubs.groupMembers(q) > 0
	n, e := c.b.deleteQueueIf(q, c.begin(), c.deleterOf(q), func() *Error {
		switch {
		case ifEmpty && q.contents().Messages.Waiting().Total() > 0:
			return refuse(PreconditionFailed, "%s not empty", queueName(name, c.vhost.name))
		case ifUnused && q.consumers.Len() > 0, readByGroup:
			return refuse(PreconditionFailed, "%s in use", queueName(name, c.vhost.name))
		}
		effect := q.contents().Deletion()
		if q.IsStream() && c.vhost.topics.Outlive(name) { // the user may not be allowed to see the topic's name
			effect.Note("It is a partition of a topic or super stream. That partition is offline until the stream exists again.")
		}
		return c.review.Approve(effect)
	})
	if e == nil {
		c.awaitCascades()
	}
	if e == nil && !q.exclusive && !q.autoDelete {
		c.audit("queue.delete", "queue", name)
	}
	return n, e
}

// deleteQueue deletes q unless it is deleted already; still is asked under its lock.
func (b *Broker) deleteQueue(q *Queue, t *turn, still func() bool) int {
	n, _ := b.deleteQueueIf(q, t, deleter{automatic: true}, func() *Error {
		if still != nil && !still() {
			return refuse(PreconditionFailed, "in use again")
		}
		return nil
	})
	return n
}

// deleteQueueIf deletes q when ok, called with its lock and that of the topology, allows it.
// Its consumers are told, its messages moved to the trash or dropped without dead-lettering, and
// its bindings removed.
func (b *Broker) deleteQueueIf(q *Queue, t *turn, by deleter, ok func() *Error) (int, *Error) {
	b.topo.Lock()
	listed := b.topo.storedQueue(q.vhost, q.name) == q // otherwise its topic or vhost has been deleted
	var steps, erasure []*change
	refused := false
	if listed && !isHidden(q.name) {
		steps = b.trash.planKeep(by, q.object(), q)
		erasure = b.trash.planErasure(by, []*Queue{q}, steps)
		refused = b.trash.lacksDisk(by.review, steps)
	}
	q.mu.Lock()
	if q.deleted || q.role == roleState && b.topo.deleted.Keeps(q.id) {
		q.mu.Unlock()
		b.topo.Unlock()
		return 0, nil
	}
	if e := ok(); e != nil {
		q.mu.Unlock()
		b.topo.Unlock()
		return 0, e
	}
	if refused {
		q.countRefused()
	}
	kept := q.enterTrash(steps)
	q.deleted = true
	waiting := q.sm.Delayed()
	left := q.newSweep(q.sm.Close(), RemovedQueueDeleted, q.deletionLabel())
	q.page(t)
	q.adopt(t)
	q.wakeLine(t)
	n := left.backlog.Len()
	if q.IsStream() {
		n = q.ready()
	}
	members := q.consumers.List()
	q.consumers.Clear()
	q.serves.Store(nil)
	watchers := q.deletionWatchers
	q.deletionWatchers = nil
	q.mu.Unlock()

	if listed {
		handover := q.owner != nil && q.owner.InHandover()
		deletion := &change{Op: catalog.OpDeleteQueue, VHost: q.vhost, Name: q.name, Local: changeState{handover: handover}}
		b.topo.mustCommit(append(append(steps, deletion), erasure...)...)
	}
	b.topo.Unlock()

	if waiting > 0 { // clients do not see these in the queue's length
		b.log.Warn("queue deleted with delayed messages that were not due yet", "queue", q.name, "vhost", q.vhost, "messages", waiting)
	}
	q.records.Each(b.store.Discard)
	b.upkeep.sweep(t, left)
	switch {
	case kept:
		b.trash.limitObjects()
	case q.IsStream():
		q.deleteLog()
	default:
		q.forgetTrash(trash.Emptied)
	}
	if len(erasure) > 0 {
		b.trash.free(trash.Emptied, endedBy(erasure))
	}
	b.timers.forget(q)
	if q.IsStream() {
		q.dropStream(t, members)
	}
	if q.owner != nil {
		q.owner.mu.Lock()
		delete(q.owner.exclusive, q)
		q.owner.mu.Unlock()
	}
	if !isHidden(q.name) {
		b.counters.QueuesDeleted.Add(1)
	}
	if len(members)+len(watchers) <= cascadeStep {
		q.reportDeleted(t, members, watchers, nil)
		return n, nil
	}
	b.inBackground(func() {
		t := b.newTurn()
		defer t.free()
		q.reportDeleted(t, members, watchers, &pacer{turn: t})
	})
	return n, nil
}

// reportDeleted tells the consumers and the watchers of a deleted queue. No lock is held.
func (q *Queue) reportDeleted(t *turn, consumers []*Consumer, watchers map[*func()]struct{}, p *pacer) {
	for deleted := range watchers {
		(*deleted)()
		p.count()
	}
	if len(consumers) == 0 {
		return
	}
	gone := refuse(NotFound, "%s is deleted", queueName(q.name, q.vhost))
	// In order of their tags, as a channel of RabbitMQ tells of its own.
	slices.SortFunc(consumers, func(a, b *Consumer) int { return strings.Compare(a.Tag, b.Tag) })
	for _, c := range consumers {
		c.forget()
		c.cancelled(t, gone)
		p.count()
	}
}
