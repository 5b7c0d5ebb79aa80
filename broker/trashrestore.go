package broker

import (
	"cmp"
	"slices"

	"github.com/firemq/firemq/broker/internal/access"
	"github.com/firemq/firemq/broker/internal/browse"
	"github.com/firemq/firemq/broker/internal/transfer"
	"github.com/firemq/firemq/broker/internal/trash"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/internal/dataformat"
)

// TrashRestored is the result of one request of a restore.
type TrashRestored struct {
	has[TrashRestored, privateTrashRestored]

	Transferred
	Objects []Object // that the request has created again
	Notes   []string // sentences, such as one for each binding that could not be restored
	// missing is set by the last request of a restore by ID or by time, if the trash has lost a part of it.
	missing *trash.Missing
}

// trashReader is the trash of one name, as the source of a browser or a transfer.
type trashReader struct {
	*browseSource // an empty queue of that name
	c             *Conn
	filter        TrashFilter
	queues        []*Queue      // with their bins, in ascending id
	batch         []trash.Found // the last result of After
}

// openReader checks the read permission. Errors: PreconditionFailed, AccessRefused, ResourceError.
func (tr *Trash) openReader(c *Conn, f TrashFilter, from Cursor) (*trashReader, *Error) {
	switch {
	case f.Name == "":
		return nil, refuse(PreconditionFailed, "name the queue whose trash to read")
	case from.Stage != StageReady:
		return nil, refuse(PreconditionFailed, "invalid cursor: use the cursor of the previous response")
	}
	if e := c.allowSource(rightRead, c.sourceOf(&f)); e != nil {
		return nil, e
	}
	queues, e := tr.completeSources(c, &f)
	if e == nil {
		queues, e = c.readableBins(&f, queues)
	}
	empty := tr.b.privateQueue(roleQueue, c.vhost.name, f.Name, policy.Settings{Config: queue.Plain})
	return &trashReader{browseSource: (*browseSource)(empty), c: c, filter: f, queues: queues}, e
}

func (r *trashReader) browser() *browse.Browser {
	b := &browse.Browser{Source: r, Removed: r, Numbering: r.b.trash.numbering}
	if r.filter.Held { // topic permissions apply even if the exchange is gone
		b.Visible = func(m *message.Message) bool {
			return m != nil && r.c.rights.Permits(access.OnTopic(rightRead, r.name, string(m.Key())))
		}
	}
	return b
}

// Load implements browse.Source.
func (r *trashReader) Load(pos uint64) (*message.Message, error) { return r.b.store.LoadRemoved(pos) }

// After implements browse.Removed.
func (r *trashReader) After(from queue.Place) (id uint64, entries []queue.Entry) {
	for _, q := range r.queues {
		var after uint64
		if q.id == from.Seq {
			after = from.Key
		}
		for more := q.id >= from.Seq; more; {
			q.mu.Lock()
			r.batch, after, more = q.trash.bin.Next(&r.filter, after)
			q.mu.Unlock()
			if len(r.batch) == 0 {
				continue
			}
			entries = make([]queue.Entry, len(r.batch))
			for i, m := range r.batch {
				entries[i] = m.Entry()
			}
			return q.id, entries
		}
	}
	return 0, nil
}

// Live implements browse.Removed.
func (r *trashReader) Live() (id, nextSeq uint64) {
	r.b.topo.RLock()
	q := r.c.vhost.queues[r.name]
	if r.filter.Held {
		q = r.c.vhost.hidden[holderPrefix+r.name]
	}
	r.b.topo.RUnlock()
	if q == nil {
		return 0, 0
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.id, q.sm.NextSeq()
}

// Browse is Conn.Browse for the trash of the source that f names. The messages have their original
// order. removedAt is in Unix ms. Errors: PreconditionFailed, AccessRefused, ResourceError.
func (tr *Trash) Browse(c *Conn, f TrashFilter, a *Browse, each func(m *Browsed, l TrashLabel, removedAt int64) (more bool)) (Page, *Error) {
	if page, found, e := tr.browseObject(c, f, a, each); found || e != nil {
		return page, e
	}
	r, e := tr.openReader(c, f, a.From)
	if e != nil {
		return Page{Next: a.From}, e
	}
	return r.browser().Page(a, func(m *Browsed) bool {
		i, found := slices.BinarySearchFunc(r.batch, m.Seq, func(m trash.Found, seq uint64) int { return cmp.Compare(m.Seq, seq) })
		if m.Msg != nil {
			m.Due = m.Msg.Delay
		}
		return !found || each(m, *r.batch[i].Label, int64(r.batch[i].At)*1000)
	}), nil
}

// Restore moves messages from the trash to their source, or to a.To. It first creates a deleted source
// again. It continues like Conn.Transfer, and has its errors. A crash leaves each message in exactly
// one place.
func (tr *Trash) Restore(c *Conn, f TrashFilter, a *Transfer) (TrashRestored, *Error) {
	f.Unprocessed = true
	if e := tr.b.refuseDuringAlarm(); e != nil {
		return TrashRestored{Transferred: Transferred{Page: Page{Next: a.From}}}, e
	}
	if !browse.Continues(a.From) && !c.review.isDryRun() {
		tr.beginRestore(tr.List(c, f))
	}
	result, e := tr.restore(c, f, a)
	previewed := c.review != nil && c.review.Stopped
	sourceGone := e != nil && e.Kind == NotFound && a.To == ""
	if !result.More && (e == nil || previewed || sourceGone) {
		tr.compare(c, f, a, &result)
	}
	if m := result.missing; sourceGone && m != nil && !m.Unknown {
		e = refuse(NotFound, "cannot restore %s: %s", queueName(f.Name, c.vhost.name), m)
	}
	return result, e
}

func (tr *Trash) restore(c *Conn, f TrashFilter, a *Transfer) (TrashRestored, *Error) {
	result := TrashRestored{Transferred: Transferred{Page: Page{Next: a.From}}}
	if !browse.Continues(a.From) {
		if done, e := tr.restoreObjects(c, f, a, &result); done || e != nil {
			return result, e
		}
	}
	r, e := tr.openReader(c, f, a.From)
	if e != nil {
		return result, e
	}
	x, e := r.newRestore(a, &result.Transferred)
	if e != nil {
		return result, e
	}
	var pinned []uint64
	if !c.review.isDryRun() {
		pinned = r.selectedIDs()
	}
	tr.pin(pinned, true)
	if c.review.isDryRun() {
		e = r.preview(x)
	} else {
		e = x.Run()
		result.noteLifetime(queueOf(x.To[0]), a)
		result.noteDelayedExcess(queueOf(x.To[0]))
	}
	if e == nil && !result.More {
		tr.releaseObjects(c, f)
	}
	if e == nil && !result.More && result.Failed == 0 {
		tr.pin(pinned, false)
	}
	if result.Scanned == 0 && f.Reason == 0 && f.ID == 0 && !browse.Continues(a.From) {
		f.Reason = trash.Acknowledged
		if len(tr.List(c, f)) > 0 {
			result.note("Acknowledged messages return only with --reason acknowledged or --id.")
		}
	}
	return result, e
}

// noteLifetime warns of a destination that is less durable than the trash. A name may have been reused.
func (r *TrashRestored) noteLifetime(to *Queue, a *Transfer) {
	switch {
	case r.Done == 0, browse.Continues(a.From):
	case !to.durable:
		r.note("Queue '%s' is not durable, so a restart deletes the restored messages. Consume them, or move them to a durable queue.", to.name)
	case to.autoDelete:
		r.note("Queue '%s' is deleted when its last consumer leaves, with the restored messages that it still has.", to.name)
	}
}

// noteDelayedExcess warns of a length limit that delayed messages meet only when they are due. They
// are restored nevertheless, because a queue with consumers can validly have any number of them.
func (r *TrashRestored) noteDelayedExcess(to *Queue) {
	cfg := &to.settings.Load().Config
	if r.Done == 0 || cfg.Overflow != queue.DropHead || to.IsStream() {
		return
	}
	to.mu.Lock()
	defer to.mu.Unlock()
	retries, retryBytes := to.sm.Retries() // HasRoom counts them
	if n := to.sm.Delayed() - retries; n > 0 && !to.sm.HasRoom(cfg, n, to.sm.DelayedBytes()-retryBytes) {
		r.note("Queue '%s' will exceed its length limit when its delayed messages are due. Consume messages before that, or raise the limit.", to.name)
	}
}

// newRestore returns a move from the trash. Errors: those of a destination.
func (r *trashReader) newRestore(a *Transfer, result *Transferred) (*transfer.Transfer, *Error) {
	request := *a
	request.Deed = Move
	target := r.c.newTransferTarget((*Queue)(r.browseSource), &request)
	target.restores = true
	to, e := r.destination(target, a.To)
	if e != nil {
		return nil, e
	}
	mode := transfer.StopAtLimit
	if a.AllowDrops {
		mode = transfer.AllowDrops
	}
	x := target.newTransfer(result)
	x.Guard = transfer.NewGuard(mode, transfer.FromTrash, a.From)
	x.KeepsDelays = true
	x.Browser, x.Source, x.To = r.browser(), &trashSource{r, target, queueOf(to[0])}, to
	return x, nil
}

// destination returns the named queue, or the source of the messages if name is empty.
func (r *trashReader) destination(target *transferTarget, name string) ([]transfer.Queue, *Error) {
	c := r.c
	if name != "" {
		return target.named(name)
	}
	if !r.filter.Held {
		to, e := target.named(r.name)
		if n := len(r.queues); c.review.isDryRun() && n > 0 && e != nil && e.Kind == NotFound {
			// The restore would declare the queue as it was.
			old := r.queues[n-1]
			q := r.b.privateQueue(roleQueue, r.vhost, r.name, old.settings.Load().Settings)
			q.durable, q.autoDelete = true, old.autoDelete
			return destinationsOf(q), nil
		}
		return to, e
	}
	if e := c.rights.AllowExchange(rightWrite, r.name); e != nil {
		return nil, e
	}
	r.b.topo.RLock()
	exchange := c.vhost.exchanges[r.name]
	r.b.topo.RUnlock()
	if exchange == nil || exchange.Type != typeDelayed {
		return nil, refuse(NotFound, "no delayed %s; declare and bind it again, or restore to a queue", exchangeName(r.name, r.vhost))
	}
	holder, e := r.b.ensureHidden(c.vhost, holderPrefix+r.name, dataformat.Retries)
	return destinationsOf(holder), e
}

// trashSource is the transfer.Source of a restore.
type trashSource struct {
	*trashReader
	target *transferTarget
	to     *Queue
}

// Allow also applies the topic permissions to a message that returns to its exchange.
func (s *trashSource) Allow(m *message.Message, origin *browse.Origin, to []transfer.Queue) *Error {
	if s.to.role == roleHolder {
		if e := s.c.rights.AllowKey(rightWrite, s.name, string(m.Key())); e != nil {
			return e
		}
	}
	return queueSource{s.target}.Allow(m, origin, to)
}

// CheckQuota never refuses an undo.
func (*trashSource) CheckQuota(*Browsed, []transfer.Queue) *Error { return nil }

// Copy gives the copy the due time that has not passed yet, and keeps it stored.
func (s *trashSource) Copy(m *message.Message, origin *browse.Origin) *message.Message {
	out := transfer.CopyOf(m, origin)
	switch due := m.Delay; {
	case s.to.role == roleHolder, due > 0 && due > s.b.opt.Now() && !s.to.IsStream():
		out.Delay, out.DueAt = max(due, 1), true
		out.StoreDelayed()
	case !out.Persistent:
		out.EndDelay()
	}
	return out
}

// Take leaves the messages in their bins until their copies are enqueued. One record has both changes.
func (s *trashSource) Take(run []transfer.Item, put func([]transfer.Item) []transfer.Refusal) {
	s.b.trash.restoring.Lock()
	defer s.b.trash.restoring.Unlock()
	s.b.store.Transactions.RLock()
	defer s.b.store.Transactions.RUnlock()
	t := s.target.t
	t.batch = new(txBatch)
	for _, q := range s.queues {
		present := q.stillTrashed(run)
		var restored []uint64
		for i, refusal := range put(present) {
			if refusal.Err == nil {
				restored = append(restored, present[i].Place.Key)
			}
		}
		q.mu.Lock()
		q.removeTrashed(t, restored, trash.Restored)
		q.mu.Unlock()
	}
	t.changes.Atomic = true
	pos := t.record()
	placed(t.batch.spans, pos)
	t.appended(pos)
	s.target.last = max(s.target.last, pos)
	t.leaveBatch()
}

// stillTrashed returns the queue's part of a batch. It drops the messages that an eviction or another
// restore has taken since they were read. No lock is held.
func (q *Queue) stillTrashed(batch []transfer.Item) []transfer.Item {
	first := slices.IndexFunc(batch, func(p transfer.Item) bool { return p.Place.Seq == q.id })
	if first < 0 {
		return nil
	}
	seqs := make([]uint64, 0, len(batch))
	for _, p := range batch[first:] {
		if p.Place.Seq == q.id {
			seqs = append(seqs, p.Place.Key)
		}
	}
	found := make([]bool, len(seqs))
	q.mu.Lock()
	q.trash.bin.Remove(seqs, trash.Restored, func(it trash.Item) bool {
		i, _ := slices.BinarySearch(seqs, it.Seq)
		found[i] = true
		return false
	})
	q.mu.Unlock()
	present := batch[first:first]
	for i, p := range batch[first:][:len(seqs)] {
		if found[i] {
			present = append(present, p)
		} else {
			p.Copy.Release()
		}
	}
	return present
}

// preview is Conn.previewTransfer for a restore, whose source loses nothing.
func (r *trashReader) preview(x *transfer.Transfer) *Error {
	review := r.c.review
	f, e := x.Preview(func(m *Browsed, to []transfer.Queue) { review.noteArrival(m, nil, to) })
	if e != nil {
		return e
	}
	r.b.newOutlook(f, r.vhost, new(routeChange)).addTo(review)
	isSource := true // the forecast reports that first
	f.Report(func(e Effect) {
		if !isSource {
			review.Add(e)
		}
		isSource = false
	})
	return review.Approve()
}
