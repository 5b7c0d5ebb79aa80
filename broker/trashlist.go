package broker

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/internal/trash"
)

// Entries returns the entries of all vhosts, newest first. It checks no permission.
func (tr *Trash) Entries(f TrashFilter) []TrashEntry { return tr.list(nil, f, tr.sources(nil, &f)) }

// List returns the entries of the connection's vhost whose source its user may read, newest first.
func (tr *Trash) List(c *Conn, f TrashFilter) []TrashEntry {
	hidden := func(q *Queue) bool { return c.mayReadTrash(q) != nil }
	sources := slices.DeleteFunc(tr.sources(c, &f), hidden)
	c.hideDenied(&f, sources)
	return tr.list(c, f, sources)
}

func (tr *Trash) list(c *Conn, f TrashFilter, sources []*Queue) (entries []TrashEntry) {
	for _, q := range sources {
		q.mu.Lock()
		q.trash.bin.Entries(func(e trash.Entry, _ trash.Usage) {
			e.Object, e.KeptUntil = q.object(), e.Last+q.keepFor(&e.Label)
			e.SourceDeleted, e.VHostDeleted = q.deleted, q.trash.sealedBy != 0
			if f.Matches(&e) {
				entries = append(entries, e)
			}
		})
		q.mu.Unlock()
	}
	entries = tr.withObjects(c, f, entries)
	tr.setEvicted(entries)
	slices.SortFunc(entries, func(a, b TrashEntry) int { return cmp.Or(cmp.Compare(b.ID, a.ID), strings.Compare(a.Name, b.Name)) })
	return entries
}

// sources returns the queues whose bins the filter can select, oldest first. c is nil for all vhosts.
func (tr *Trash) sources(c *Conn, f *TrashFilter) []*Queue {
	queues := slices.DeleteFunc(tr.withBins(f.Name), func(q *Queue) bool {
		if c != nil && q.vhost != c.vhost.name || !f.MatchesSource(q.object()) {
			return true
		}
		q.mu.Lock()
		defer q.mu.Unlock()
		return q.gone() || c != nil && q.trash.sealedBy != 0
	})
	slices.SortFunc(queues, compareIDs)
	return queues
}

// completeSources is sources after the purges and deletions in progress. Error: ResourceError.
func (tr *Trash) completeSources(c *Conn, f *TrashFilter) ([]*Queue, *Error) {
	sweeping := func(q *Queue) bool {
		q.mu.Lock()
		defer q.mu.Unlock()
		return q.trash.sweeps > 0
	}
	queues, deadline := tr.sources(c, f), time.Now().Add(trimWait)
	for _, q := range queues {
		for sweeping(q) {
			if time.Now().After(deadline) {
				return nil, refuse(ResourceError, "the messages of %s are still moving to the trash; try again", queueName(q.name, q.vhost))
			}
			<-time.After(time.Millisecond) // as in finishTrim
		}
	}
	return queues, nil
}

// allowSource checks a permission on the source of an entry.
func (c *Conn) allowSource(right auth.Right, o Object) *Error {
	if o.Kind == inventory.Exchange {
		return c.rights.AllowExchange(right, o.Name)
	}
	return c.rights.AllowQueue(right, o.Name)
}

// sourceOf returns the object that a filter names.
func (c *Conn) sourceOf(f *TrashFilter) Object {
	if f.Held {
		return Object{Kind: inventory.Exchange, VHost: c.vhost.name, Name: f.Name}
	}
	return Object{Kind: inventory.Queue, VHost: c.vhost.name, Name: f.Name}
}

func (c *Conn) mayEmpty(o Object) *Error {
	return cmp.Or(c.allowSource(rightRead, o), c.allowSource(rightConfigure, o))
}

// Empty permanently removes what the filter selects, and returns when that is on disk. It needs the
// read and configure permissions, and skips other sources if the filter names none. Errors:
// AccessRefused, ResourceError, InternalError, and those of an attached Review.
func (tr *Trash) Empty(c *Conn, f TrashFilter) (messages int, e *Error) {
	if f.Name != "" {
		e = c.mayEmpty(c.sourceOf(&f))
	}
	if e != nil {
		return 0, e
	}
	sources, e := tr.completeSources(c, &f)
	if e != nil {
		return 0, e
	}
	sources = slices.DeleteFunc(sources, func(q *Queue) bool { return c.mayEmptyTrash(q) != nil })
	c.hideDenied(&f, sources)
	effects := tr.emptyObjects(c, f, true)
	counts := make([]int, len(sources))
	for i, q := range sources {
		counts[i] = q.countTrashed(&f)
		if counts[i] > 0 {
			effects = append(effects, erasure(q.object(), counts[i]))
		}
	}
	if c.review != nil {
		c.review.Permanent = true
	}
	if e := c.review.Approve(effects...); e != nil {
		return 0, e
	}
	var last store.Position
	for i, q := range sources {
		n, pos := q.emptyBin(&f, counts[i])
		messages += n
		last = max(last, pos)
	}
	for _, effect := range tr.emptyObjects(c, f, false) {
		messages += effect.Lost.Total()
	}
	tr.markSeen(nil, tr.selectedRows(c, &f))
	tr.saveLedger()
	c.promiseAll()
	if err := tr.b.store.Sync(max(last, c.changed)); err != nil {
		return messages, refuse(InternalError, "cannot empty the trash: the journal failed")
	}
	return messages, nil
}

func erasure(o Object, messages int) Effect {
	return Effect{Object: o, Lost: Inventory{inventory.Stored: messages}, Notes: []string{"They are erased from its trash."}}
}

// countTrashed returns the number of messages that a filter selects. No lock is held.
func (q *Queue) countTrashed(f *TrashFilter) (n int) {
	q.mu.Lock()
	end := q.sm.NextSeq() // a busy queue keeps adding
	q.mu.Unlock()
	var found []trash.Found
	for after, more := uint64(0), true; more && after < end; {
		q.mu.Lock()
		found, after, more = q.trash.bin.Next(f, after)
		q.mu.Unlock()
		n += len(found)
	}
	return n
}

// emptyBin removes up to limit messages, and returns the position of the last record. No lock is held.
func (q *Queue) emptyBin(f *TrashFilter, limit int) (n int, last store.Position) {
	defer q.b.trash.bracket(trash.Emptied, q.rowsOf(f.Matches)...)()
	var found []trash.Found
	var seqs []uint64
	for after, more := uint64(0), true; more && n < limit; n += len(seqs) {
		t := q.b.newTurn()
		q.mu.Lock()
		found, after, more = q.trash.bin.Next(f, after)
		seqs = seqs[:0]
		for _, m := range found[:min(len(found), limit-n)] {
			seqs = append(seqs, m.Seq)
		}
		q.removeTrashed(t, seqs, trash.Emptied)
		q.mu.Unlock()
		last = max(last, t.record())
		t.free()
		q.b.trash.pace(last)
	}
	return n, last
}

// removeTrashed settles the messages with these ascending sequence numbers. q.mu must be held.
func (q *Queue) removeTrashed(t *turn, seqs []uint64, why trash.Cause) {
	q.trash.bin.Remove(seqs, why, func(it trash.Item) bool {
		q.settleTrashed(t, it)
		return true
	})
	q.closeEmptyBin()
}
