package broker

import (
	"slices"

	"github.com/firemq/firemq/broker/internal/browse"
	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/internal/trash"
)

// This file compares a restore with the ledger, and lists the evictions. No lock is held.

// TrashMissing is the part of a restore's selection that the trash no longer has.
type TrashMissing = trash.Missing

// beginRestore notes the entries that a restore selects, so that repeating it finds nothing missing.
func (tr *Trash) beginRestore(c *Conn, f TrashFilter) {
	added := false
	for _, e := range tr.List(c, f) {
		r := &trash.Row{ID: e.ID, Kind: e.Kind, VHost: e.VHost, Name: e.Name, Reason: e.Reason, Weight: e.Weight(), Until: e.KeptUntil}
		added = tr.ledger().Begin(r) || added
	}
	if added {
		tr.saveLedger()
	}
}

// compare sets what is missing of a restore that has ended. Only a selection by ID or by time stands
// for an action that is to be undone. Any other takes what the trash has, and gets a note.
func (tr *Trash) compare(c *Conn, f TrashFilter, a *Transfer, result *TrashRestored) {
	if a.Match != nil || a.Sequences != nil { // the lost messages may not match
		return
	}
	var missing TrashMissing
	rows := tr.selectedRows(c, &f)
	for i := range rows {
		r := &rows[i]
		if f.ID != 0 || f.Since != 0 && r.Evicted() > 0 || r.Early() {
			missing.Add(r)
		}
	}
	if f.ID != 0 && rows == nil && result.Scanned+len(result.Objects) == 0 && !browse.Continues(a.From) {
		entry := TrashFilter{Name: f.Name, Held: f.Held, ID: f.ID}
		missing.Unknown = len(tr.List(c, entry)) == 0 && tr.selectedRows(c, &entry) == nil
	}
	switch {
	case !missing.Any():
		return
	case f.ID != 0 || f.Since != 0:
		result.Missing = &missing
	default:
		result.note("The trash has evicted %s of this source, because %s.", missing.What(), missing.Why())
	}
	tr.markSeen(c.review, rows)
}

// selectedRows returns the rows that a filter selects in the connection's vhost, if the user may read
// their sources.
func (tr *Trash) selectedRows(c *Conn, f *TrashFilter) (rows []trash.Row) {
	matches := func(r *trash.Row) bool {
		e := trash.Entry{Label: trash.Label{ID: r.ID, Reason: r.Reason}, First: r.First, Last: r.Last}
		return r.VHost == c.vhost.name && !r.Sealed && !r.Summary && f.MatchesSource(r.Source()) && f.Matches(&e)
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

// MissingAmong returns what has left the purges and deletions of the matching queues, with IDs from
// first to last. known is false if the trash has no record of any such entry.
func (tr *Trash) MissingAmong(c *Conn, first, last uint64, matches func(queue string) bool) (missing TrashMissing, known bool) {
	rows := slices.DeleteFunc(tr.selectedRows(c, new(TrashFilter)), func(r trash.Row) bool {
		requested := r.Kind == inventory.Queue && (r.Reason == trash.Purged || r.Reason == trash.Deleted)
		return !requested || r.ID < first || r.ID > last || !matches(r.Name)
	})
	tr.markSeen(c.review, rows)
	if summary, found := tr.ledger().Summary(c.vhost.name); found && summary.ID >= first {
		rows = append(rows, summary)
	}
	return trash.MissingOf(rows), len(rows) > 0
}

// missingOfVHost returns what has left the deletion of a vhost, or nil. An ID of 0 selects the newest
// deletion with a loss of its own.
func (tr *Trash) missingOfVHost(name string, id uint64, review *Review) *TrashMissing {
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

// TrashEviction is a purge or a deletion that a bound of the trash has evicted, at least in part.
type TrashEviction struct {
	Object
	ID           uint64
	At           int64 // Unix ms
	VHostDeleted bool  // only administrators may see it
	Missing      TrashMissing
}

// Evictions returns those that no restore has reported yet, oldest first. With a connection, it returns
// the ones in its vhost whose source the user may read. With nil, it checks no permission.
func (tr *Trash) Evictions(c *Conn) (list []TrashEviction) {
	var rows []trash.Row
	if c == nil {
		rows = tr.ledger().List((*trash.Row).Early)
	} else {
		rows = tr.selectedRows(c, new(TrashFilter))
	}
	now := tr.now()
	for i, r := range rows {
		if r.Early() && !r.Seen && r.Until > now {
			list = append(list, TrashEviction{r.Source(), r.ID, r.At, r.Sealed, trash.MissingOf(rows[i : i+1])})
		}
	}
	return list
}
