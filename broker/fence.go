package broker

import (
	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/queue"
)

// This file serves protocols that answer publishes and other requests in one sequence, and have no
// channels of their own. The methods belong to the connection's reader.

// Fence takes a place in the sequence of confirms without publishing. Sink.Confirm covers seq when
// all earlier publishes, and the connection's changes of topology, are on disk.
func (ch *Channel) Fence(seq uint64) {
	ch.flush()
	c := ch.conn
	ch.peer.Lock()
	ch.pledge(pledge{to: seq, pos: c.changed})
	ch.peer.Unlock()
	c.changed = 0
	ch.settleConfirms(c.begin())
}

// AwaitConfirms makes Conn.Kept true until the confirms that are pending now have been sent.
func (ch *Channel) AwaitConfirms() {
	ch.flush()
	ch.conn.kept.Add(1)
	ch.kept.Add(1)
	ch.peer.Lock()
	ch.pledge(pledge{answer: []byte{}})
	ch.peer.Unlock()
	ch.settleConfirms(ch.conn.begin())
}

// AwaitSettlements applies the collected acks and makes the next Fence wait for them.
func (ch *Channel) AwaitSettlements() *Error {
	e := ch.Settle()
	ch.conn.changed = max(ch.conn.changed, ch.conn.begin().record())
	return e
}

// SettleUpTo acks or rejects a delivery, and the earlier ones of the same consumer.
func (ch *Channel) SettleUpTo(tag uint64, verb Verb, requeue bool) *Error {
	if e := ch.Settle(); e != nil {
		return e
	}
	ch.peer.Lock()
	last := ch.unacked.find(tag)
	sole := true // no other consumer has an earlier delivery
	for i := range last {
		if s := ch.unacked.at(i); s.q != nil && s.c != ch.unacked.at(last).c {
			sole = false
		} else if s.q != nil {
			ch.ops = append(ch.ops, op{tag: s.tag, verb: verb, requeue: requeue})
		}
	}
	ch.peer.Unlock()
	ch.conn.charge(last / 8)
	earlier := ch.ops
	ch.ops = kept(ch.ops)
	for i := 0; i < len(earlier) && !sole; i++ { // addOp never writes ahead of i
		if e := ch.addOp(earlier[i]); e != nil {
			return e
		}
	}
	return ch.addOp(op{tag: tag, verb: verb, multiple: sole && last > 0, requeue: requeue})
}

// CheckPublish returns the error that Publish would. It does not take the message.
func (ch *Channel) CheckPublish(p *Publish) *Error { return ch.mayPublish(p) }

// txRecord is a State record that commits with a transaction.
type txRecord struct {
	queue *Queue
	value []byte
	id    RecordID
}

// Transact runs the publishes and settlements of verbs as one transaction, on a channel that is not
// transactional. A record that is not nil is added to the State in the same transaction. If verbs
// fails, nothing happens. Error: ResourceError if a queue refused a message; the other queues keep
// it, and the record is not added. After ErrDiskWait nothing has happened.
func (ch *Channel) Transact(record []byte, verbs func() *Error) (RecordID, *Error) {
	e, tx := ch.settleAndFlush(), new(transaction)
	if state := ch.conn.State(); e == nil && record != nil && state.Durable() {
		tx.record.value = record
		tx.record.queue, e = state.ensureQueue()
	}
	if e != nil {
		return 0, e
	}
	ch.tx = tx
	defer func() { ch.tx = nil }()
	if e := verbs(); e != nil {
		ch.rollback()
		return 0, e
	}
	switch ch.TxCommit() {
	case nil:
		return tx.record.id, nil
	case ErrNoSpace:
		cost := costOf(tx.pubs...)
		ch.rollback()
		return 0, ch.conn.restForDisk(cost)
	}
	return 0, refuse(ResourceError, "a destination queue is full")
}

// appendRecords writes the transaction's journal record.
func (c *txCommit) appendRecords(t *turn) (pos store.Position) {
	r := &c.ch.tx.record
	if r.queue == nil || c.partial {
		return t.record()
	}
	r.id, pos = r.queue.appendRecord(&t.changes, r.value, nil)
	return pos
}

// settleOnDelivery acks the entries for which the session set Delivery.Settled. The lock of the
// consumer's queue must be held.
func (ch *Channel) settleOnDelivery(t *turn, c *Consumer, entries []queue.Entry) {
	q := c.q
	for i := range entries {
		q.sm.Ack(c.state(), &entries[i])
		q.remove(t, &entries[i], RemovedAcknowledged)
	}
	q.stats.delivered(true, uint64(len(entries)), 0)
	t.reopened = true
	if ch.inflight.Add(-int64(len(entries))); ch.denials.Load() > 0 {
		t.refunded = append(t.refunded, ch)
	}
}
