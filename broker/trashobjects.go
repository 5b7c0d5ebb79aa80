package broker

import (
	"cmp"
	"slices"

	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/internal/deleted"
	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/internal/trash"
	"github.com/firemq/firemq/internal/acl"
)

// This file lists, browses and empties the deleted objects in the trash. No lock is held.

// keptObject is a deleted object with its kept queues. Only a vhost can have none.
type keptObject struct {
	deleted.Object
	queues []*Queue
}

// objects returns the matching objects with a name, or with any for "", newest first. match runs under
// the topology lock.
func (tr *Trash) objects(name string, match func(*deleted.Object) bool) (list []keptObject) {
	t := &tr.b.topo
	t.RLock()
	defer t.RUnlock()
	for _, o := range t.deleted.Named(name, match) {
		list = append(list, keptObject{o, t.keptQueues(o.ID)})
	}
	return list
}

// namedObjects returns the objects that have the filter's name, if any. c is nil for all vhosts.
func (tr *Trash) namedObjects(c *Conn, f *TrashFilter) []keptObject {
	return tr.objects(f.Name, func(o *deleted.Object) bool { return f.MatchesSource(o.Source()) && (c == nil || c.sees(o)) })
}

// sees requires the topology lock.
func (c *Conn) sees(o *deleted.Object) bool {
	return o.Kind != inventory.VHost && !o.Sealed() && c.b.topo.vhosts[o.VHost] == c.vhost
}

// guardKept applies the ACLs of the topics that a deleted stream was part of. It admits a queue that is not kept.
func (c *Conn) guardKept(op acl.Operation, q *Queue) *Error {
	g := c.rights.Guard()
	if !g.Restricts(op) {
		return nil
	}
	c.b.topo.RLock()
	o, kept := c.b.topo.deleted.Owner(q.id)
	c.b.topo.RUnlock()
	if !kept {
		return nil
	}
	topics := o.Origins(q.name)
	if q.IsStream() {
		topics = append(topics, q.name)
	}
	return g.CheckDeleted(op, q.name, topics)
}

// mayReadTrash checks that the user may read the trash of these queues.
func (c *Conn) mayReadTrash(queues ...*Queue) (e *Error) {
	for i := 0; i < len(queues) && e == nil; i++ {
		e = cmp.Or(c.allowSource(rightRead, queues[i].object()), c.guardKept(acl.Read, queues[i]), c.guardSources(queues[i]))
	}
	return e
}

// mayEmptyTrash is mayReadTrash for a permanent removal.
func (c *Conn) mayEmptyTrash(queues ...*Queue) *Error {
	e := c.mayReadTrash(queues...)
	for i := 0; i < len(queues) && e == nil; i++ {
		e = cmp.Or(c.allowSource(rightConfigure, queues[i].object()), c.guardKept(acl.Delete, queues[i]))
	}
	return e
}

// streamed returns the contents of the object's streams.
func (o *keptObject) streamed() (messages int, bytes int64) {
	for _, q := range o.queues {
		if q.IsStream() {
			messages += q.ready()
			bytes += q.stream.Bytes()
		}
	}
	return messages, bytes
}

// binned adds up the entries in the object's bins that have an ID, or all for 0.
func (o *keptObject) binned(id uint64) (sum TrashEntry) {
	for _, q := range o.queues {
		q.mu.Lock()
		q.trash.bin.Entries(func(e trash.Entry, _ trash.Usage) {
			if id == 0 || e.ID == id {
				sum.Messages += e.Messages
				sum.Bytes += e.Bytes
			}
		})
		q.mu.Unlock()
	}
	return sum
}

// entry returns the object's row, with all messages that were deleted with it.
func (o *keptObject) entry(keep int64) TrashEntry {
	e, binned := o.Entry(keep), o.binned(o.ID)
	e.Messages, e.Bytes = o.streamed()
	e.Messages += binned.Messages
	e.Bytes += binned.Bytes
	return e
}

// withObjects replaces the entries of each deletion with one row.
func (tr *Trash) withObjects(c *Conn, f TrashFilter, entries []TrashEntry) []TrashEntry {
	var rows []TrashEntry
	listed := map[uint64]bool{}
	for _, o := range tr.namedObjects(c, &f) {
		if o.Matches(&f) && (c == nil || c.mayReadTrash(o.queues...) == nil) {
			rows = append(rows, o.entry(tr.keep()))
			listed[o.ID] = true
		}
	}
	return append(slices.DeleteFunc(entries, func(e TrashEntry) bool { return listed[e.ID] }), rows...)
}

// deletedStream finds the deleted stream or topic that f names, by its own name or a partition's.
func (tr *Trash) deletedStream(c *Conn, f TrashFilter) (_ keptObject, found bool) {
	objects := tr.objects("", func(o *deleted.Object) bool {
		named := o.Name == f.Name || slices.ContainsFunc(o.Defs.Queues, func(d QueueDef) bool { return d.Name == f.Name })
		return named && !f.Held && c.sees(o) && o.Matches(&f)
	})
	if len(objects) == 0 || objects[0].Kind == inventory.Queue {
		return keptObject{}, false
	}
	return objects[0], true
}

// IsStream reports whether Browse reads a stream for f, and thus needs Browse.Start.
func (tr *Trash) IsStream(c *Conn, f TrashFilter) bool {
	_, found := tr.deletedStream(c, f)
	return found
}

// browseObject reads a deleted stream, which can be a partition of a deleted topic.
func (tr *Trash) browseObject(c *Conn, f TrashFilter, a *Browse, each func(*Browsed, TrashLabel, int64) bool) (page Page, found bool, e *Error) {
	page.Next = a.From
	o, found := tr.deletedStream(c, f)
	if !found {
		return page, false, nil
	}
	i := slices.IndexFunc(o.queues, func(q *Queue) bool { return q.name == f.Name })
	q := o.queues[max(i, 0)]
	if e := c.mayReadTrash(q); e != nil {
		return page, true, e
	}
	if i < 0 && len(o.queues) > 1 {
		return page, true, refuse(PreconditionFailed, "cannot browse the deleted topic '%s' as a whole; name a partition, such as '%s'", o.Name, q.name)
	}
	page, e = q.browser().StreamPage(q.stream.Stream, queueName(q.name, q.vhost), a, func(m *Browsed) bool {
		return each(m, o.Label(), o.At)
	})
	return page, true, e
}

// emptyObjects follows the emptying of the bins, whose messages its effects omit.
func (tr *Trash) emptyObjects(c *Conn, f TrashFilter, dryRun bool) (effects []Effect) {
	var ended []catalog.Deletion
	for _, o := range tr.namedObjects(c, &f) {
		selected := o.Matches(&f)
		if !selected && !o.Restored || c.mayEmptyTrash(o.queues...) != nil {
			continue
		}
		if selected {
			messages, _ := o.streamed()
			effects = append(effects, o.removal(messages))
		}
		switch {
		case dryRun:
		case o.drained() || selected && o.binned(0).Messages == 0:
			ended = append(ended, catalog.Deletion{ID: o.ID})
		case selected: // the filter omits some of its entries
			tr.b.topo.Lock()
			tr.b.topo.mustCommit(o.restoration())
			tr.b.topo.Unlock()
		}
	}
	tr.forget(trash.Emptied, ended...)
	return effects
}

func (o *keptObject) removal(messages int) Effect {
	return Effect{Object: o.Source(), Deleted: true, Lost: Inventory{inventory.Stored: messages}, Notes: []string{"It is erased from the trash."}}
}

// drained reports whether no message is in the object's bins or on the way there.
func (o *keptObject) drained() bool { return !slices.ContainsFunc(o.queues, (*Queue).hasTrash) }

func (q *Queue) hasTrash() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return !q.trashIsEmpty()
}

// syncTopology follows a change, and waits for the disk. Error: InternalError.
func (tr *Trash) syncTopology() *Error {
	tr.b.topo.RLock()
	latest := Snapshot{Position: tr.b.topo.pos}
	tr.b.topo.RUnlock()
	if err := tr.b.Commit(&latest); err != nil {
		return refuse(InternalError, "cannot change the trash: the journal failed; see the broker's log")
	}
	return nil
}
