package broker

import (
	"cmp"
	"math"
	"slices"

	"github.com/firemq/firemq/broker/internal/trash"
	"github.com/firemq/firemq/internal/acl"
)

// This file applies the ACLs of the topics that could reach a queue to the entries of its trash; see
// package provenance. No lock is held.

// deniedUntil returns the highest ID up to which a Deny covers the queue's entries, and its error.
func (c *Conn) deniedUntil(q *Queue) (last uint64, denial *Error) {
	g := c.rights.Guard()
	if !g.Restricts(acl.Read) {
		return 0, nil
	}
	for _, s := range c.b.topo.sourcesOf(c.vhost, q) {
		if s.Last() <= last {
			continue
		}
		if e := g.CheckRemoved(q.guarded(), s.Topic); e != nil {
			last = s.Last()
			denial = e
		}
	}
	return last, denial
}

// guardSources refuses a queue if a Deny covers all that it can have in the trash. Otherwise the
// caller needs hideDenied for its earlier entries.
func (c *Conn) guardSources(q *Queue) *Error {
	last, e := c.deniedUntil(q)
	if e == nil || last == math.MaxUint64 {
		return e
	}
	c.b.topo.RLock()
	defer c.b.topo.RUnlock()
	if o, kept := c.b.topo.deleted.Owner(q.id); kept && o.ID <= last {
		return e
	}
	return nil
}

// deniedEntries returns the IDs of the selected entries that a Deny covers, and its error if there are any.
func (c *Conn) deniedEntries(f *TrashFilter, q *Queue) (ids []uint64, _ *Error) {
	last, e := c.deniedUntil(q)
	if e == nil {
		return nil, nil
	}
	ids = slices.DeleteFunc(q.selectedEntries(f), func(id uint64) bool { return id > last })
	if len(ids) == 0 {
		return nil, nil
	}
	return ids, e
}

func (q *Queue) selectedEntries(f *TrashFilter) (ids []uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.trash.bin.Entries(func(e trash.Entry, _ trash.Usage) {
		if f.Matches(&e) {
			ids = append(ids, e.ID)
		}
	})
	return ids
}

// hideDenied makes a filter omit the entries that a Deny covers, of queues that mayReadTrash admits.
// It returns the error for the first of those that the filter had selected.
func (c *Conn) hideDenied(f *TrashFilter, queues []*Queue) (denial *Error) {
	var hidden []uint64
	for _, q := range queues {
		// An entry that still grows can enter the filter's period later.
		ids, _ := c.deniedEntries(new(TrashFilter), q)
		if len(ids) > 0 && denial == nil {
			_, denial = c.deniedEntries(f, q)
		}
		hidden = append(hidden, ids...)
	}
	if hidden != nil {
		trash.Hide(f, hidden)
	}
	return denial
}

// readableBins limits the queues of one name and their filter to what the user may read. It fails if
// that leaves nothing of the selection, so that a refusal does not look like an empty trash.
func (c *Conn) readableBins(f *TrashFilter, queues []*Queue) (readable []*Queue, denial *Error) {
	for _, q := range queues {
		if e := c.mayReadTrash(q); e == nil {
			readable = append(readable, q)
		} else if len(q.selectedEntries(f)) > 0 {
			denial = e
		}
	}
	denial = cmp.Or(c.hideDenied(f, readable), denial)
	selected := func(q *Queue) bool { return len(q.selectedEntries(f)) > 0 }
	if denial != nil && !slices.ContainsFunc(readable, selected) {
		return nil, denial
	}
	return readable, nil
}

// restorable omits the objects that the user may not read, if the filter selects something else. An
// earlier object of the same name must not keep users from undoing their own removals.
func (c *Conn) restorable(f TrashFilter, objects []keptObject) []keptObject {
	denied := func(o keptObject) bool { return c.mayReadTrash(o.queues...) != nil }
	if !slices.ContainsFunc(objects, denied) || len(c.b.trash.List(c, f)) == 0 {
		return objects
	}
	return slices.DeleteFunc(objects, denied)
}
