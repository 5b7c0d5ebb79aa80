package broker

import (
	"cmp"
	"maps"
	"slices"

	"github.com/firemq/firemq/broker/internal/browse"
	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/internal/trash"
)

// This file compares a restore with the ledger, and lists the evictions. No lock is held.

// beginRestore notes the entries that a restore selects, so that repeating it finds nothing missing.
// Restore calls it, but one earlier call for many entries saves a record for each.
func (tr *Trash) beginRestore(entries []TrashEntry) {
	if len(entries) > 0 {
		tr.extendGrace() // the ledger's record takes disk space too
	}
	added := false
	for _, e := range entries {
		r := &trash.Row{ID: e.ID, Kind: e.Kind, VHost: e.VHost, Name: e.Name, Reason: e.Reason, Weight: e.Weight(), Until: e.KeptUntil}
		added = tr.ledger().Begin(r) || added
	}
	if added {
		tr.saveLedger()
	}
}

// compare sets what is missing of a restore that has ended.
func (tr *Trash) compare(c *Conn, f TrashFilter, a *Transfer, result *TrashRestored) {
	if a.Match != nil || a.Sequences != nil { // the lost messages may not match
		return
	}
	rows := tr.selectedRows(c, &f)
	var missing trash.Missing
	if f.ID == 0 { // the restore refuses an ID that the user may not read
		missing.Withheld = len(tr.withheld(c, &f, func(Object) bool { return true }))
	} else if rows == nil && result.Scanned+len(result.Objects) == 0 && !browse.Continues(a.From) {
		entry := TrashFilter{Name: f.Name, Held: f.Held, ID: f.ID}
		missing.Unknown = len(tr.List(c, entry)) == 0 && tr.selectedRows(c, &entry) == nil
	}
	if (f.ID != 0 || f.Since != 0) && result.Failed == 0 { // any other restore has a note or an error
		tr.countOutstanding(c, &f, func(*keptObject) bool { return true }, &missing)
	}
	tr.report(c, &f, rows, missing, result)
}

// countOutstanding adds the messages that the selected deleted queues still have, if the user may read them.
func (tr *Trash) countOutstanding(c *Conn, f *TrashFilter, selects func(*keptObject) bool, missing *trash.Missing) {
	for _, o := range tr.namedObjects(c, f) {
		selected := f.Matches(new(o.Entry(0))) && selects(&o) // also if its definition has returned
		if o.Kind != inventory.Queue || !selected || c.mayReadTrash(o.queues...) != nil {
			continue
		}
		// The deliveries come first, because a message can pass from them to the trash meanwhile.
		q := o.queues[0]
		q.mu.Lock()
		missing.Unacked += min(q.sm.Unacked(), q.persistent) // the trash keeps no transient message
		q.mu.Unlock()
		if !c.review.isDryRun() {
			missing.Left += o.binned(o.ID).Messages
		}
	}
}

// report adds the losses of rows to what is missing. Only a selection by ID or by time stands for an
// action that is to be undone. Any other takes what the trash has, and gets a note.
func (tr *Trash) report(c *Conn, f *TrashFilter, rows []trash.Row, missing trash.Missing, result *TrashRestored) {
	undoes := f.ID != 0 || f.Since != 0
	for i := range rows {
		if undoes || rows[i].Early() {
			missing.Add(&rows[i])
		}
	}
	switch {
	case !missing.Any():
		return
	case undoes:
		result.missing = &missing
	default:
		result.note("Not everything has returned: %s.", &missing)
	}
	tr.markSeen(c.review, rows)
}

// trashRange selects purges and deletions of queues, together with a filter whose ID is the first one or 0.
type trashRange struct {
	last    uint64
	matches func(queue string) bool
	// firstGone means that knows was false for the first ID when the restore began. Entries expire in
	// the order of their IDs, and leave no record.
	firstGone bool
}

// knows reports whether an ID has an entry or a record of its end, in any vhost.
func (tr *Trash) knows(id uint64) bool { return tr.countKnown(id, id) > 0 }

// compareRange ends the restore of a range, and sets what is missing of it.
func (tr *Trash) compareRange(c *Conn, f TrashFilter, among trashRange, result *TrashRestored) {
	selects := func(o Object) bool { return o.Kind == inventory.Queue && among.matches(o.Name) }
	outside := func(id uint64) bool { return id < f.ID || id > among.last }
	missing := trash.Missing{Unknown: among.firstGone}
	var rows []trash.Row
	for _, reason := range []trash.Reason{trash.Purged, trash.Deleted} {
		if f.Reason != 0 && f.Reason != reason {
			continue
		}
		part := &TrashFilter{Reason: reason, Since: f.Since, Until: f.Until}
		rows = append(rows, slices.DeleteFunc(tr.selectedRows(c, part), func(r trash.Row) bool { return outside(r.ID) || !selects(r.Source()) })...)
		missing.Withheld += len(slices.DeleteFunc(tr.withheld(c, part, selects), outside))
		tr.countOutstanding(c, part, func(o *keptObject) bool { return !outside(o.ID) && selects(o.Source()) }, &missing)
	}
	summary, found := tr.ledger().Summary(c.vhost.name)
	overlaps := found && f.ID != 0 && summary.ID >= f.ID && summary.From <= among.last
	if overlaps && tr.countKnown(f.ID, among.last) <= among.last-f.ID {
		rows = append(rows, summary)
	}
	tr.report(c, &f, rows, missing, result)
}

// countKnown counts the IDs of a range for knows.
func (tr *Trash) countKnown(first, last uint64) uint64 {
	known := map[uint64]bool{}
	for _, e := range tr.Entries(TrashFilter{}) {
		known[e.ID] = true
	}
	for _, r := range tr.ledger().List(func(r *trash.Row) bool { return !r.Summary }) {
		known[r.ID] = true
	}
	maps.DeleteFunc(known, func(id uint64, _ bool) bool { return id < first || id > last })
	return uint64(len(known))
}

// withheld returns the IDs of the selected entries that the user may not read.
func (tr *Trash) withheld(c *Conn, f *TrashFilter, selects func(Object) bool) (ids []uint64) {
	for _, q := range tr.sources(c, f) {
		switch {
		case !selects(q.object()):
		case c.mayReadTrash(q) != nil:
			ids = append(ids, q.selectedEntries(f)...)
		default:
			denied, _ := c.deniedEntries(f, q)
			ids = append(ids, denied...)
		}
	}
	for _, o := range tr.namedObjects(c, f) {
		if o.Matches(f) && selects(o.Source()) && c.mayReadTrash(o.queues...) != nil {
			ids = append(ids, o.ID)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// selectedRows returns the rows that a filter selects in the connection's vhost, if the user may read
// their sources.
func (tr *Trash) selectedRows(c *Conn, f *TrashFilter) (rows []trash.Row) {
	matches := func(r *trash.Row) bool {
		last := cmp.Or(r.Last, r.Until) // a crash can precede the first count
		e := trash.Entry{Label: trash.Label{ID: r.ID, Reason: r.Reason}, First: r.First, Last: last}
		return r.VHost == c.vhost.name && !r.Sealed() && !r.Summary && f.MatchesSource(r.Source()) && f.Matches(&e)
	}
	if f.ID == 0 || f.Name == "" {
		rows = tr.ledger().List(matches)
	} else if r, found := tr.ledger().Get(trash.KeyOf(f.ID, c.sourceOf(f))); found && matches(&r) {
		rows = []trash.Row{r} // a restore of many queues comes here for each
	}
	rows = slices.DeleteFunc(rows, func(r trash.Row) bool { return c.allowSource(rightRead, r.Source()) != nil })
	if len(rows) == 0 {
		return nil
	}
	return rows
}

// markSeen ends the health findings about these rows, unless the action is a preview.
func (tr *Trash) markSeen(review *Review, rows []trash.Row) {
	if !review.isDryRun() && tr.ledger().MarkSeen(rows) {
		tr.signal()
	}
}

// missingOfVHost returns what has left the deletion of a vhost, or nil. An ID of 0 selects the newest
// deletion with a loss of its own.
func (tr *Trash) missingOfVHost(name string, id uint64, review *Review) *trash.Missing {
	rows := tr.ledger().List(func(r *trash.Row) bool { return r.VHost == name && !r.Summary })
	for i := len(rows) - 1; i >= 0 && id == 0; i-- {
		if rows[i].Kind == inventory.VHost {
			id = rows[i].ID
		}
	}
	rows = slices.DeleteFunc(rows, func(r trash.Row) bool { return r.ID != id })
	missing := trash.MissingOf(rows)
	if !missing.Any() {
		return nil
	}
	tr.markSeen(review, rows)
	return &missing
}

// trashEviction is a purge or a deletion that a bound of the trash has evicted, at least in part.
type trashEviction struct {
	Object
	ID           uint64
	At           int64 // Unix ms
	VHostDeleted bool  // only administrators may see it
	Missing      trash.Missing
}

// evictions returns those that no restore has reported yet, oldest first. With a connection, it returns
// the ones in its vhost whose source the user may read. With nil, it checks no permission.
func (tr *Trash) evictions(c *Conn) (list []trashEviction) {
	var rows []trash.Row
	if c == nil {
		rows = tr.ledger().List((*trash.Row).Early)
	} else {
		rows = tr.selectedRows(c, new(TrashFilter))
	}
	now := tr.now()
	for i, r := range rows {
		if r.Early() && !r.Seen && r.Until > now {
			list = append(list, trashEviction{r.Source(), r.ID, r.At, r.Sealed(), trash.MissingOf(rows[i : i+1])})
		}
	}
	return list
}
