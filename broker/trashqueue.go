package broker

import (
	"cmp"
	"strings"

	"github.com/firemq/firemq/broker/internal/trash"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/broker/queue"
)

// This file moves messages from a queue into its bin. q.mu must be held, unless a comment says otherwise.

// queueTrash is a queue's part of the trash. Queue.mu guards it.
type queueTrash struct {
	bin      *trash.Bin  // nil while it is empty
	deletion *trash.Mark // the label and time of a deleted queue that is kept; otherwise nil
	// protected is the queue's next sequence number at the last action that can push messages out.
	// The bound of each queue does not apply to the earlier ones. A start counts as such an action,
	// because it requeues the unacknowledged messages and continues an interrupted trim.
	protected  uint64
	sweeps     int32  // backlogs on their way to the bin, which no checkpoint could find
	declaredAt uint32 // Unix time in seconds; 0 for a queue from before the start
	sealedBy   uint64 // the ID of the deletion of its vhost, or 0
}

// trashRules has the label that each Removal gives a message. The list has no keys, so that a new
// Removal does not compile without a row.
var trashRules [Removals]trashRule = [...]trashRule{
	{RemovedRejected, trash.Rejected, trash.Routine},
	{RemovedExpired, trash.Expired, trash.Routine},
	{RemovedMaxLength, trash.MaxLength, trash.Routine},
	{RemovedDeliveryLimit, trash.DeliveryLimit, trash.Incidental},
	{RemovedAcknowledged, trash.Acknowledged, trash.Processed}, // only with keep-acknowledged
	{RemovedPurged, trash.Purged, trash.Incidental},            // a whole purge has a label of its own
	{RemovedMoved, notKept, 0},                                 // another queue has it
	{RemovedQueueDeleted, trash.Deleted, trash.Incidental},     // see queueTrash.deletion
	{RemovedCorrupt, notKept, 0},                               // it cannot be read
}

type trashRule struct {
	why    Removal
	reason trash.Reason
	rank   trash.Rank
}

// notKept is the reason in a label that bypasses the trash, such as the zero label.
const notKept trash.Reason = 0

// usesTrash reports whether the trash keeps anything of the queue. It needs no lock.
func (q *Queue) usesTrash() bool {
	return q.journaled() && q.b.trash.enabled() && !q.settings.Load().NoTrash && !q.isMQTTSession()
}

func (q *Queue) isMQTTSession() bool {
	return strings.HasPrefix(q.name, policy.SessionQueuePrefix)
}

// labelOf returns the label for a removal.
func (q *Queue) labelOf(e *queue.Entry, why Removal) trash.Label {
	if why == RemovedQueueDeleted {
		return q.deletionLabel()
	}
	if !e.Journaled || why == RemovedAcknowledged && !q.keepsAcks || !q.usesTrash() {
		return trash.Label{}
	}
	l := trash.Label{Reason: trashRules[why].reason, Rank: trashRules[why].rank}
	if why == RemovedAcknowledged {
		l.Keep = q.settings.Load().KeepAcknowledged
	}
	if l.Rank == trash.Routine && e.Seq < q.trash.protected {
		l.Rank = trash.Incidental
	}
	return l
}

func (q *Queue) deletionLabel() trash.Label {
	if q.trash.deletion == nil {
		return trash.Label{}
	}
	return *q.trash.deletion.Label
}

// label returns the label for a dead message.
func (d *deadItem) label() trash.Label {
	if d.forwarded {
		return trash.Label{}
	}
	l := d.q.labelOf(&d.Entry, Removal(d.Reason))
	switch {
	case l.Reason == notKept || !d.lettered():
	case d.q.role == roleHolder:
		l.Reason, l.Rank = trash.Unroutable, trash.Incidental
	case d.Reason == queue.MaxLen: // a ring buffer stays bounded
		l.NoDestination = true
	default:
		l.NoDestination, l.Rank = true, trash.Incidental
	}
	return l
}

// purgeLabel returns the label for all waiting messages.
func (q *Queue) purgeLabel(c *Conn) trash.Label {
	if !q.usesTrash() || c.review.permanent() || q.persistent == 0 {
		return trash.Label{}
	}
	l := trash.Label{ID: q.b.trash.account.NewID(), Reason: trash.Purged, Rank: trash.Requested, By: c.actor()}
	if q.exceedsTrash() { // evicting other purges could not save it
		l.Rank = trash.Routine
	}
	return l
}

func (q *Queue) exceedsTrash() bool {
	const packedBytes = 4 // of a message among others of different sizes
	needed := trash.Usage{Bytes: q.persistentBytes + q.meanOverhead().Of(q.persistent), Memory: int64(q.persistent) * packedBytes}
	return q.b.trash.limits().Exceeded(needed)
}

// protect precedes the removals that an action can cause; see queueTrash.protected.
func (q *Queue) protect() { q.trash.protected = q.sm.NextSeq() }

// keep moves a stored entry to the bin, and reports whether the trash has room.
func (q *Queue) keep(t *turn, e *queue.Entry, l *trash.Label) bool {
	tr := q.b.trash
	if !tr.hasRoom() {
		tr.account.Refuse(q.rowOf(l, t.now), t.now)
		t.trashLost = true
		return false
	}
	it := trash.Item{Seq: e.Seq, Pos: e.Position(), Size: e.Size, At: uint32(t.now / 1000)}
	overhead := q.overheadOfEntry(e)
	entry := q.trash.bin.Continue(l, it, overhead)
	if entry == nil {
		entry = q.addToBin(l, it, overhead)
	}
	t.changes.Trash(q.id, entry, it)
	if l.Rank == trash.Routine {
		q.trash.bin.Trim(l.Reason, tr.opt.QueueBytes, func(it trash.Item) {
			q.settleTrashed(t, it)
			t.trashLost = true
		})
		q.closeEmptyBin()
	}
	return true
}

func (q *Queue) addToBin(l *trash.Label, it trash.Item, overhead trash.Overhead) *trash.Label {
	// An entry expires as a whole, so it covers only a small part of the time.
	const maxWindow, windowsPerKeep = 600, 10
	q.openBin()
	keep := q.keepFor(l)
	entry, created := q.trash.bin.Add(l, it, overhead, uint32(min(keep/(1000*windowsPerKeep)+1, maxWindow)))
	if created {
		q.b.trash.expectExpiry(int64(it.At)*1000 + keep)
	}
	return entry
}

// keepFor returns how long the trash keeps an entry, in ms. A new keep-acknowledged also applies to
// earlier messages, which gives an operator time to repair a consumer.
func (q *Queue) keepFor(l *trash.Label) int64 {
	if l.Reason == trash.Acknowledged && q.keepsAcks {
		return q.settings.Load().KeepAcknowledged
	}
	return cmp.Or(l.Keep, q.b.trash.keep())
}

func (q *Queue) openBin() {
	if q.trash.bin == nil {
		q.trash.bin = trash.NewBin(&q.b.trash.account, q.noteLoss)
		q.b.trash.register(q, true)
	}
}

func (q *Queue) closeEmptyBin() {
	if q.trash.bin != nil && q.trash.bin.Empty() && q.trash.sweeps == 0 {
		q.trash.bin = nil
		q.b.trash.register(q, false)
	}
}

// settleTrashed frees the record of a message that has left the bin.
func (q *Queue) settleTrashed(t *turn, it trash.Item) {
	e := it.Entry()
	if q.gone() {
		q.b.store.Discard(&e)
	} else {
		t.changes.Settle(q.id, &e)
	}
}

// recoverTrashed adds a replayed message. m is nil for one that left with its deleted queue.
func (q *Queue) recoverTrashed(e queue.Entry, m *trash.Mark) {
	if m == nil {
		m = q.trash.deletion
	}
	q.addToBin(m.Label, trash.Item{Seq: e.Seq, Pos: e.Pos, Size: e.Size, At: m.At}, guessedOverhead)
}

// gone reports whether the queue is deleted and not kept. A replay then drops all its records.
func (q *Queue) gone() bool { return q.deleted && q.trash.deletion == nil }

// keepDeleted sends the messages of a queue that is about to be deleted to its bin. Unacked ones
// follow when their consumers return them. at is in Unix ms.
func (q *Queue) keepDeleted(l trash.Label, at int64) {
	if q.exceedsTrash() { // as in purgeLabel
		l.Rank = trash.Routine
	}
	q.trash.deletion = &trash.Mark{Label: &l, At: uint32(at / 1000)}
	if q.sm.Unacked() > 0 {
		for ch := range q.consumers.Channels() {
			q.stray(ch)
		}
	}
}

// concludeDeleted settles a delivery of a deleted queue.
func (q *Queue) concludeDeleted(t *turn, s *slot, verb Verb) {
	label := q.deletionLabel()
	if !q.gone() {
		q.sm.Ack(s.Consumer.state(), &s.Entry)
	}
	if verb == VerbAck {
		label = q.labelOf(&s.Entry, RemovedAcknowledged)
	}
	q.removeAs(t, &s.Entry, RemovedQueueDeleted, &label)
}

// trashIsEmpty reports whether a kept queue has no message in its bin or on the way there.
func (q *Queue) trashIsEmpty() bool {
	return q.trash.bin.Empty() && q.trash.sweeps == 0 && q.sm.Unacked()+q.limbo+len(q.orphans) == 0
}

// forgetTrash empties the bin of a deleted queue, after the record that ends the queue is appended.
// No lock is held.
func (q *Queue) forgetTrash(why trash.Cause) {
	var ids []uint64
	var messages int
	q.mu.Lock()
	q.trash.deletion = nil
	q.trash.bin.Entries(func(e trash.Entry, _ trash.Usage) {
		ids = append(ids, e.ID)
		messages += e.Messages
	})
	q.mu.Unlock()
	if messages > sweepNow && !q.b.topo.recovering() { // the caller can be an event loop
		q.b.inBackground(func() { q.evictAll(ids, why) })
		return
	}
	q.evictAll(ids, why)
}

func (q *Queue) evictAll(ids []uint64, why trash.Cause) {
	for _, id := range ids {
		q.evict(id, trash.Everything, why)
	}
}

// evict implements trash.Candidate.Evict for an entry of the bin. No lock is held.
func (q *Queue) evict(id uint64, bytes int64, why trash.Cause) {
	if why != trash.TimedOut {
		defer q.b.trash.bracket(why, q.rowOfEntry(id)...)()
	}
	for freed := int64(1); bytes > 0 && freed > 0; bytes -= freed {
		t := q.b.newTurn()
		q.mu.Lock()
		freed = 0
		if q.trash.bin != nil {
			freed = q.trash.bin.Evict(id, bytes, why, func(it trash.Item) { q.settleTrashed(t, it) })
		}
		q.closeEmptyBin()
		q.mu.Unlock()
		q.b.trash.pace(t.record())
		t.free()
	}
}
