package broker

import (
	"cmp"

	"github.com/firemq/firemq/broker/internal/deleted"
	"github.com/firemq/firemq/broker/internal/guard"
)

// BulkRemoval purges or deletes many queues as one action, with one review. It is not atomic, but it
// checks all permissions before the first change. It skips streams, because a pattern can match only
// some partitions of a topic.
type BulkRemoval struct {
	Queues            []*Queue
	Delete            bool // otherwise purge
	IfUnused, IfEmpty bool // skip the other queues

	// The result, or that of a preview.
	Done    int
	Skipped map[string]int // by the reason, which completes "3 skipped: "
	// FirstID and LastID enclose the IDs of the entries in the trash. They are 0 if there are none.
	FirstID, LastID uint64
	// Durable has a channel for each purge, as Conn.Purged returns it.
	Durable []<-chan struct{}
}

// counted is a queue with the messages that the review has counted as its loss.
type counted struct {
	q    *Queue
	lost int
}

// RemoveQueues needs an attached Review, and blocks. Errors: AccessRefused, and those of the review.
func (c *Conn) RemoveQueues(a *BulkRemoval) *Error {
	c.finishCollected()
	c.review.bulk = true
	a.Skipped = map[string]int{}
	var selected []counted
	for _, q := range a.Queues {
		if reason := c.whySkipped(a, q); reason != "" {
			a.Skipped[reason]++
			continue
		}
		if e := c.mayRemove(a, q); e != nil {
			return e
		}
		selected = append(selected, counted{q: q})
	}
	if a.Delete {
		c.reviewDeletions(selected)
	} else {
		c.reviewPurges(selected)
	}
	if e := c.review.Approve(); e != nil {
		a.Done = len(selected)
		return e
	}
	whole := c.review
	defer whole.Attach(c)
	whole.undo.ID = 0
	for _, s := range selected {
		c.removeCounted(a, whole, s)
		c.EndTurn() // its error concerns only channels, and this connection has none
	}
	whole.undo.Possible = whole.undo.Possible && a.LastID != 0
	return nil
}

// mayRemove makes the checks of PurgeQueue or DeleteQueue.
func (c *Conn) mayRemove(a *BulkRemoval, q *Queue) *Error {
	name := q.name
	if !a.Delete {
		return c.rights.AllowQueue(rightRead, name)
	}
	return cmp.Or(c.rights.AllowQueue(rightConfigure, name), c.rights.Guard().CheckDeletion(guard.Queue(name)), c.mayBypassTrash(q))
}

func (c *Conn) whySkipped(a *BulkRemoval, q *Queue) string {
	switch {
	case q.IsStream():
		return "streams"
	case c.unlocked(q) != nil:
		return "exclusive to a connection"
	case a.IfUnused && q.Counts().Consumers > 0:
		return "in use"
	case a.IfEmpty && q.Contents().Messages.Waiting().Total() > 0:
		return "not empty"
	}
	return ""
}

func (c *Conn) reviewPurges(selected []counted) {
	for i := range selected {
		s := &selected[i]
		before := c.review.Lost
		s.q.mu.Lock()
		c.review.addPurge(s.q, 0)
		s.q.mu.Unlock()
		s.lost = c.review.Lost - before
	}
}

func (c *Conn) reviewDeletions(selected []counted) {
	r := c.review
	names := make([]string, len(selected))
	var empty, filled int // of those that the trash keeps
	for i := range selected {
		s := &selected[i]
		names[i] = s.q.name
		before := r.Lost
		by := c.deleterOf(s.q)
		c.b.topo.Lock()
		plan := c.b.trash.planKeep(by, s.q.object(), s.q)
		c.b.topo.Unlock()
		r.Add(s.q.Contents().Deletion())
		s.lost = r.Lost - before
		if len(plan) > 0 && plan[0].Deletion.Empty {
			empty++
		} else if len(plan) > 0 {
			filled++
		}
	}
	if empty > deleted.MaxEmpty {
		r.limitUndo("The trash keeps at most 1,000 deleted queues without messages.")
	}
	if filled > deleted.MaxFilled {
		r.limitUndo("The trash keeps at most 10,000 deleted queues with messages.")
	}
	r.addStranded(c.b, c.vhost.name, routeChange{queues: names})
}

// removeCounted corrects the whole review by what the queue really loses. It skips a queue that has
// grown beyond the limit of that review.
func (c *Conn) removeCounted(a *BulkRemoval, whole *Review, s counted) {
	part := &Review{Permanent: whole.Permanent, By: whole.By, bulk: true}
	whole.Lost -= s.lost
	if whole.MaxLost != nil {
		part.MaxLost = new(*whole.MaxLost - whole.Lost)
	}
	part.Attach(c)
	var e *Error
	if a.Delete {
		_, e = c.deletePermitted(s.q, a.IfUnused, a.IfEmpty)
	} else {
		_, e = c.purge(s.q)
	}
	switch {
	case part.Stopped:
		a.Skipped["grown since the preview"]++
		return
	case e != nil || !part.Approved:
		a.Skipped["changed by another client"]++
		return
	case !a.Delete:
		c.audit("queue.purge", "queue", s.q.name)
		a.Durable = append(a.Durable, c.Purged())
	}
	a.Done++
	whole.Lost += part.Lost
	if id := part.undo.ID; id != 0 {
		a.FirstID, a.LastID = cmp.Or(a.FirstID, id), id
		whole.undo.Possible = true
	}
	for _, limit := range part.undo.Limits {
		whole.undo.Limit(limit)
	}
}
