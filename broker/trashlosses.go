package broker

import (
	"cmp"
	"slices"
	"time"

	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/internal/trash"
)

// This file keeps the ledger of what has left the trash early. The ledger travels in topology records
// and in the definitions, where earlier releases skip it.

const (
	// ledgerInterval is how often the counts of routine evictions are stored. Each time costs a save of
	// the definitions.
	ledgerInterval = 30 * time.Second
	rowsPerRecord  = 1000
)

func (tr *Trash) ledger() *trash.Ledger { return &tr.account.Ledger }

// rowOf describes an entry of the queue. last is the time of its last removal, in Unix ms. q.mu must be held.
func (q *Queue) rowOf(l *trash.Label, last int64) *trash.Row {
	o := q.object()
	return &trash.Row{
		ID: l.ID, Kind: o.Kind, VHost: o.VHost, Name: o.Name, Reason: l.Reason, Weight: l.Weight(),
		Until: last + q.keepFor(l), Within: q.trash.sealedBy,
	}
}

// noteLoss is called by the queue's bin. q.mu must be held.
func (q *Queue) noteLoss(l *trash.Label, entryLast int64, loss trash.Loss) {
	loss.At = q.b.opt.Now()
	q.b.trash.ledger().Add(q.rowOf(l, entryLast), loss)
}

// rowOfEntry is rowsOf for one ID.
func (q *Queue) rowOfEntry(id uint64) []*trash.Row {
	q.mu.Lock()
	defer q.mu.Unlock()
	e, found := q.trash.bin.Entry(id)
	if !found {
		return nil
	}
	return []*trash.Row{q.rowOf(&e.Label, e.Last)}
}

// rowsOf describes the matching entries of the queue's bin. No lock is held.
func (q *Queue) rowsOf(match func(*trash.Entry) bool) (rows []*trash.Row) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.trash.bin.Entries(func(e trash.Entry, _ trash.Usage) {
		if match(&e) {
			rows = append(rows, q.rowOf(&e.Label, e.Last))
		}
	})
	return rows
}

// bracket precedes a removal from these entries. Its record precedes those of the removal, so no crash
// can hide the loss. The caller calls done afterwards. No lock is held.
func (tr *Trash) bracket(why trash.Cause, rows ...*trash.Row) (done func()) {
	// Routine evictions happen all the time, so only the first one of an entry gets a record.
	rows = slices.DeleteFunc(rows, func(r *trash.Row) bool { return r.Weight == trash.Expected && tr.ledger().ShowsLoss(r) })
	if len(rows) == 0 || why == trash.Restored || why == trash.TimedOut || tr.b.topo.recovering() {
		return func() {}
	}
	opened := false
	for _, r := range rows {
		opened = tr.ledger().Open(r) || opened
	}
	if opened {
		tr.saveLedger()
	}
	return func() {
		for _, r := range rows {
			tr.ledger().Close(r)
		}
		tr.signal() // the goroutine stores the counts, unless the caller does that earlier
	}
}

// noteForgotten precedes Trash.forget. It counts the definitions and the streams, and the bins count
// their own messages. No lock is held.
func (tr *Trash) noteForgotten(why trash.Cause, list []catalog.Deletion) (done func()) {
	if why == trash.Restored {
		return func() {}
	}
	var rows []*trash.Row
	for _, d := range list {
		o, found := tr.objectWithID(d.ID)
		if !found || o.Restored || d.Empty { // see shrinkVHost
			continue
		}
		if d.Kept != nil {
			o.queues = slices.DeleteFunc(o.queues, func(q *Queue) bool { return !slices.Contains(d.Kept, q.id) })
		}
		loss := trash.Loss{Why: why, Definition: d.Kept == nil, First: o.At, Last: o.At, At: tr.b.opt.Now()}
		loss.Messages, _ = o.streamed()
		row := tr.rowOfObject(&o)
		tr.ledger().Add(row, loss)
		rows = append(rows, row)
	}
	return tr.bracket(why, rows...)
}

// noteOversized counts the streams of a deleted vhost that have not fit into the trash. No lock is held.
func (tr *Trash) noteOversized(d *catalog.Deletion, streams []*Queue) {
	o, found := tr.objectWithID(d.ID)
	loss := trash.Loss{Why: trash.SizeBound, First: d.At, Last: d.At, At: d.At}
	if limits := tr.limits(); limits.Room < limits.Bytes {
		loss.Why = trash.LowDisk
	}
	for _, q := range streams {
		q.mu.Lock()
		if q.usesTrash() && !slices.Contains(d.Kept, q.id) {
			loss.Messages += q.ready()
		}
		q.mu.Unlock()
	}
	if found && loss.Messages > 0 {
		tr.ledger().Add(tr.rowOfObject(&o), loss)
		tr.saveLedger()
	}
}

func (tr *Trash) objectWithID(id uint64) (_ keptObject, found bool) {
	t := &tr.b.topo
	t.RLock()
	defer t.RUnlock()
	o, found := t.deleted.Get(id)
	return keptObject{o, t.keptQueues(id)}, found
}

func (tr *Trash) rowOfObject(o *keptObject) *trash.Row {
	label := o.Label()
	r := &trash.Row{
		ID: o.ID, Kind: o.Kind, VHost: o.VHost, Name: o.Name, Reason: trash.Deleted, Weight: label.Weight(),
		Until: o.At + tr.keep(), Within: o.SealedBy(),
	}
	if r.Weight == trash.Wanted && o.Small && o.Brief && o.Kind == inventory.Queue {
		r.Weight = trash.Trivial
	}
	return r
}

// saveLedger appends the ledger's changes to the journal, and logs new early evictions. No lock is held.
func (tr *Trash) saveLedger() {
	t := &tr.b.topo
	t.Lock()
	changes, early := tr.ledger().TakeChanges()
	for changes != nil {
		n := min(len(changes.Rows), rowsPerRecord)
		t.log(&change{Op: catalog.OpForget, Deletion: new(catalog.Deletion), Trash: &trash.Notes{LastID: changes.LastID, Rows: changes.Rows[:n]}})
		changes.Rows = changes.Rows[n:]
		if len(changes.Rows) == 0 {
			break
		}
	}
	tr.ledger().Stored()
	t.Unlock()
	tr.logEvictions(early)
}

// saveFirstLosses precedes the records of messages that the trash has refused or trimmed. That happens
// under a queue's lock, where bracket cannot. No lock of a queue or of the topology is held.
func (tr *Trash) saveFirstLosses() {
	if tr.ledger().HidesLoss() && !tr.b.topo.recovering() {
		tr.saveLedger()
	}
}

// logEvictions writes one line, because a lack of disk space can evict any number of entries at once.
func (tr *Trash) logEvictions(rows []trash.Row) {
	if len(rows) == 0 {
		return
	}
	all := trash.MissingOf(rows)
	largest := slices.MaxFunc(rows, func(a, b trash.Row) int { return cmp.Compare(a.Messages(), b.Messages()) })
	tr.b.log.Warn("the trash has evicted a purge or a deletion early, so it cannot be undone completely",
		"vhost", largest.VHost, "source", largest.Name, "id", largest.ID, "other_entries", len(rows)-1,
		"messages_so_far", all.Messages, "cause", all.Why())
}

// maintainLedger is a step of Trash.run. lastSave belongs to that goroutine.
func (tr *Trash) maintainLedger(lastSave *time.Time) {
	due := time.Since(*lastSave) >= ledgerInterval
	if tr.ledger().Crowded() || due && tr.hasOutdatedRows() {
		tr.ledger().Prune(tr.now(), tr.liveKeys())
	}
	if due || tr.ledger().Urgent() {
		tr.saveLedger()
		*lastSave = time.Now()
	}
}

// flushLedger precedes a snapshot. A record after the last snapshot of a run would prevent the
// checkpoint of a clean stop. No lock is held.
func (tr *Trash) flushLedger() {
	if tr.enabled() && tr.ledger().Urgent() {
		tr.saveLedger()
	}
}

func (tr *Trash) hasOutdatedRows() bool {
	now := tr.now()
	return len(tr.ledger().List(func(r *trash.Row) bool { return r.Until <= now })) > 0
}

func (tr *Trash) liveKeys() map[trash.Key]bool {
	live := map[trash.Key]bool{}
	for _, q := range tr.withBins("") {
		q.mu.Lock()
		q.trash.bin.Entries(func(e trash.Entry, _ trash.Usage) { live[trash.KeyOf(e.ID, q.object())] = true })
		q.mu.Unlock()
	}
	return live
}

// loadLedger applies notes during a recovery.
func (tr *Trash) loadLedger(notes *trash.Notes) {
	tr.ledger().Load(notes)
	tr.account.Recovered(notes.LastID)
}

// setEvicted sets TrashEntry.Evicted. The entry of a vhost stands for all sources with its ID.
func (tr *Trash) setEvicted(entries []TrashEntry) {
	var byID map[uint64]int
	for i := range entries {
		e := &entries[i]
		if e.Kind != inventory.VHost {
			r, _ := tr.ledger().Get(trash.KeyOf(e.ID, e.Object))
			e.Evicted = r.Evicted()
			continue
		}
		if byID == nil {
			byID = map[uint64]int{}
			for _, r := range tr.ledger().List((*trash.Row).HasLoss) {
				byID[r.ID] += r.Evicted()
			}
		}
		e.Evicted = byID[e.ID]
	}
}
