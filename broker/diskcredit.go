package broker

import (
	"slices"

	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/internal/flow"
)

// Every writer of message bytes reserves them in a flow.DiskCredit first. A turn holds the
// reservations until it ends, and enqueue counts what they really used. Settlements, topology changes
// and stored offsets need no credit: Options.DiskSpace leaves room for them.
//
// Without credit, a client's write waits in diskwait.go, a dead letter stays in its queue, paging
// pauses, and an operator's request fails.
const (
	// recordOverdraft is for records that keep clients working, such as MQTT sessions.
	recordOverdraft = 4 << 20
	// smallRecord is the size up to which a State record is stored without credit, like an ack.
	smallRecord = 1 << 10
	// maintenanceOverdraft exceeds a journal segment. Otherwise, when messages have used all credit,
	// one live segment could keep compaction from freeing all that was purged behind it.
	maintenanceOverdraft = 40 << 20
	// smallMaintenance is a step that always runs, because it frees several times its size.
	smallMaintenance = 8 << 20
	// targetBytes is the size of one queue's entry in a publish record.
	targetBytes = 24
	// spareCredit is the part of the journal's reserve file that messages may use.
	spareCredit = 24 << 20
)

var (
	// ErrNoSpace refuses a message that does not fit on the disk.
	ErrNoSpace = &Error{Kind: ResourceError, Text: "not enough disk space to store the message; free disk space"}
	// ErrDiskWait reports that a request had no effect because it does not fit on the disk yet. The
	// session repeats it when the connection no longer Rests.
	ErrDiskWait = &Error{Kind: ResourceError, Text: "the request waits for disk space"}
)

// diskSpace returns the space for messages.
func (b *Broker) diskSpace() int64 {
	if b.store.HasReserve() {
		return max(b.opt.DiskSpace(), spareCredit)
	}
	return b.opt.DiskSpace()
}

// diskMargin returns the space that messages can take before publishers are blocked.
func (b *Broker) diskMargin() int64 {
	if b.opt.DiskFreeLimit == nil {
		return b.opt.DiskSpace()
	}
	return b.opt.DiskSpace() - b.opt.DiskFreeLimit()
}

// fanout counts the destinations of a route by how they store a message.
type fanout struct{ streams, quorum, durable int }

func fanoutOf(queues []*Queue) (f fanout) {
	for _, q := range queues {
		switch {
		case q.IsStream(), q.role == roleHolder: // each stores a copy
			f.streams++
		case q.quorum:
			f.quorum++
		case q.durable:
			f.durable++
		}
	}
	return f
}

// cost returns the disk space of a message: one record for all queues, and a copy for each stream.
func (f fanout) cost(size int64, persistent bool) int64 {
	cost, targets := int64(f.streams)*streamCost(size), f.quorum
	if persistent {
		targets += f.durable
	}
	if targets > 0 {
		cost += size + int64(targets)*targetBytes
	}
	return cost
}

// streamCost counts a write twice, because it may pass through the journal.
func streamCost(size int64) int64 { return 2 * size }

// footprint is what decides the disk space of a routed message. It can outlive the message.
type footprint struct {
	queues     []*Queue
	size       int64
	persistent bool
}

func footprints(pubs ...publish) []footprint {
	list := make([]footprint, len(pubs))
	for i, p := range pubs {
		list[i] = footprint{p.queues, store.RecordSize(p.msg, 0), p.msg.Durable()}
	}
	return list
}

// diskCost returns the disk space of messages. It locks their queues, to omit the deleted ones.
func diskCost(messages []footprint) (cost int64) {
	var f fanout
	for i, m := range messages {
		if i == 0 || !slices.Equal(m.queues, messages[i-1].queues) {
			f = fanoutOf(slices.DeleteFunc(slices.Clone(m.queues), (*Queue).isDeleted))
		}
		cost += f.cost(m.size, m.persistent)
	}
	return cost
}

func (q *Queue) isDeleted() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.deleted
}

// maxCost is an upper bound of diskCost that takes no lock and does not allocate.
func (t *turn) maxCost(p *publish) int64 {
	switch n := len(p.queues); {
	case n == 0:
		return 0
	case n == 1:
		return singleCost(p.msg)
	case n != len(t.route) || &p.queues[0] != &t.route[0]:
		t.route, t.fanout = p.queues, fanoutOf(p.queues)
	}
	return t.fanout.cost(store.RecordSize(p.msg, 0), p.msg.Durable())
}

// singleCost bounds the cost for any one destination. Reading the queue's type would wait for the
// memory that Queue.warm fetches ahead.
func singleCost(m *message.Message) int64 { return streamCost(store.RecordSize(m, 1)) }

// reserve takes credit for n bytes that are appended before the turn ends.
func (t *turn) reserve(n int64) bool { return t.disk.Reserve(t.b.disk.credit, n) }

// reservePublish takes credit for a message that is enqueued before the turn ends. No lock is held.
func (t *turn) reservePublish(p *publish) bool {
	return t.reserve(t.maxCost(p)) || t.reserve(diskCost(footprints(*p)))
}

// reserveCommit takes credit for the open transaction. The commit may outlast the turn, so the
// caller passes the result to releaseCommit when the record is appended.
func (ch *Channel) reserveCommit() (reserved int64, ok bool) {
	t, credit := ch.conn.begin(), ch.conn.b.disk.credit
	for i := range ch.tx.pubs {
		p := &ch.tx.pubs[i]
		if ch.conn.limits.Active() && !ch.conn.mayStoreIn(p.queues, ch.tx.bytes, ch.tx.bytes <= flow.LargeMessage) {
			return 0, false
		}
		reserved += t.maxCost(p)
	}
	if credit.Reserve(reserved, 0) {
		return reserved, true
	}
	reserved = diskCost(footprints(ch.tx.pubs...))
	return reserved, credit.Reserve(reserved, 0)
}

// releaseCommit counts the whole reservation as used, because the turn that knows the exact amount
// may not have ended. The next sample corrects that.
func (b *Broker) releaseCommit(reserved int64) { b.disk.credit.Settle(reserved, reserved) }

// ReserveStreamWrite takes disk credit for a StreamPublisher.Publish of size bytes in this turn. If
// it fails, the session keeps the entries and calls AwaitStreamWrite.
func (c *Conn) ReserveStreamWrite(size int) bool {
	t, cost := c.begin(), streamCost(int64(size))
	if !t.reserve(cost) {
		return false
	}
	t.disk.Used += cost
	return true
}

// spendDisk takes credit for n bytes that the caller appends at once.
func (b *Broker) spendDisk(n, overdraft int64) bool {
	if !b.disk.credit.Reserve(n, overdraft) {
		return false
	}
	b.disk.credit.Settle(n, n)
	return true
}
