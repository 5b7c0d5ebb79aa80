package broker

import (
	"sync"
	"sync/atomic"

	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/internal/trash"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/internal/quota"
	"github.com/firemq/firemq/internal/usage"
)

// This file measures what one queue stores, for the usage report and for the limits on bytes.

// queueLock is Queue.mu. Under a limit on bytes, each unlock reports the queue's size, so no path that
// adds or removes messages can miss that.
type queueLock struct {
	sync.Mutex
	metered atomic.Pointer[meteredQueue] // nil without a limit
}

type meteredQueue struct {
	q      *Queue
	meter  *quota.Meter
	groups int // that its vhost has counted; guarded by q.mu
}

func (l *queueLock) Unlock() {
	if m := l.metered.Load(); m != nil && !m.q.IsStream() { // a stream's log sets its meter
		stored := m.q.stored()
		m.meter.SetQueue(m.q.isWorkedOn(), stored[usage.DeadLetters])
		m.meter.Set(stored.Total())
		m.countGroups()
	}
	l.Mutex.Unlock()
}

// Meter returns nil unless a limit on bytes covers the queue. Its type is internal to FireMQ.
func (q *Queue) Meter() *quota.Meter {
	if m := q.mu.metered.Load(); m != nil {
		return m.meter
	}
	return nil
}

// setMeter replaces the queue's meter. q.mu must be held, unless the queue is new.
func (q *Queue) setMeter(newMeter func(name string) *quota.Meter) {
	meter := newMeter(usage.NameForLimits(q.usageName()))
	var metered *meteredQueue
	if meter != nil {
		metered = &meteredQueue{q: q, meter: meter}
		if q.IsStream() {
			meter.MarkStream()
		}
	}
	q.mu.metered.Store(metered)
	if q.IsStream() {
		q.stream.Log.SetMeter(meter)
	}
}

func (q *Queue) usageName() (usage.Kind, string) {
	switch q.role {
	case roleStream:
		return usage.Stream, q.name
	case roleHolder:
		return usage.Exchange, q.heldExchange()
	case roleState:
		return usage.ProtocolState, ""
	}
	return usage.Queue, q.name
}

// The methods from here to usage require q.mu.

// isWorkedOn reports whether a consumer could free space, unless it waits for a publish of its own.
func (q *Queue) isWorkedOn() bool {
	return !q.deleted && (q.sm.Unacked() > 0 || q.consumers.Len() > 0 && q.sm.Len() > 0)
}

// stored returns the bytes that count toward a limit. Those of a deleted queue belong to the trash.
func (q *Queue) stored() (b usage.Bytes) {
	switch {
	case q.deleted:
	case q.role == roleStream:
		b[usage.InStream] = q.stream.Log.LocalBytes()
	case q.role == roleState:
		records, bytes := q.records.Size()
		b[usage.Protocol] = bytes + int64(records)*usage.MinOverhead
	default:
		retained, retainedBytes := q.sm.Retained()
		overhead := q.meanOverhead()
		b[usage.Ready] = q.sm.Bytes() + overhead.Of(q.sm.Len())
		b[usage.Unacked] = q.sm.UnackedBytes() + overhead.Of(q.sm.Unacked())
		b[usage.Delayed] = q.sm.DelayedBytes() + overhead.Of(q.sm.Delayed())
		b[usage.DeadLetters] = retainedBytes + q.limboBytes + overhead.Of(retained+q.limbo)
	}
	if q.role == roleHolder {
		return usage.Bytes{usage.Held: b.Total()}
	}
	return b
}

func (q *Queue) storedMessages() int {
	retained, _ := q.sm.Retained()
	return q.ready() + q.sm.Unacked() + q.sm.Delayed() + retained + q.limbo
}

// countLimbo adds an entry to Queue.limbo if n is 1, and takes it out if n is -1.
func (q *Queue) countLimbo(e *queue.Entry, n int) {
	q.limbo += n
	q.limboBytes += int64(n) * int64(e.Size)
}

// overheadOf returns what a message takes beyond its body of size bytes.
func overheadOf(m *message.Message, size uint32) int64 { return store.RecordSize(m, 1) - int64(size) }

func (q *Queue) meanOverhead() usage.Mean { return q.overhead.Mean(q.storedMessages()) }

// noteOverhead follows the enqueuing of an entry. Most queues have similar messages, which need no account.
func (q *Queue) noteOverhead(t *turn, seq uint64, bytes int64) {
	if !usage.Similar(q.typicalOverhead, bytes) {
		q.noteUnusualOverhead(t, seq, bytes)
	}
}

func (q *Queue) noteUnusualOverhead(t *turn, seq uint64, bytes int64) {
	alone := q.storedMessages()+len(t.fx.Dead) == 1 && q.trash.sweeps == 0 && q.overhead.Empty()
	if alone {
		q.overhead.Assume(bytes)
		q.typicalOverhead, q.unmeasured = bytes, false
		return
	}
	q.typicalOverhead = 0
	q.overhead.Add(seq, bytes)
}

// overheadOfEntry returns what a stored entry takes beyond its body.
func (q *Queue) overheadOfEntry(e *queue.Entry) trash.Overhead {
	if e.Msg != nil {
		return trash.Overhead{Bytes: overheadOf(e.Msg, e.Size)}
	}
	bytes, assumed := q.overhead.Estimate(e.Seq)
	return trash.Overhead{Bytes: bytes, Guessed: assumed && q.unmeasured}
}

// spareReserve follows the effects of an enqueue.
func (q *Queue) spareReserve(t *turn) {
	if meter := q.Meter(); meter != nil && t.belowLimits {
		meter.SetAdmitted(q.stored().Total())
	}
}

// usage returns the queue's part of a report, before usage.Report.AttributeDisk.
func (q *Queue) usage() usage.Object {
	c := q.counts()
	o := usage.Object{Published: c.Stats.Publish, Delivered: c.Stats.Delivered(), Shared: q.sharesRecords}
	o.Kind, o.Name = q.usageName()
	o.Messages, o.Stored = int64(q.storedMessages()), q.stored()
	o.Memory = c.Memory.Index + c.Memory.Queues + q.sm.Resident()
	switch {
	case !q.b.store.Durable():
		o.Memory += o.Stored[usage.InStream] + o.Stored[usage.Unacked]
	case q.role == roleQueue:
		o.Disk = min(c.JournalBytes()+q.meanOverhead().Of(max(c.Persistent, c.PagedOut)), o.Stored.Total())
	default:
		o.Disk = o.Stored.Total()
	}
	if c.Stream != nil {
		o.Offloaded = c.Stream.OffloadedBytes
	}
	return o
}
