package broker

import (
	"github.com/firemq/firemq/broker/internal/stats"
	"github.com/firemq/firemq/internal/frames/kafka"
)

// Produce appends a batch to a stream and returns its offset. The caller has checked the write
// permission and reserved disk space with ReserveStreamWrite. It must call CommitProduced before the
// turn ends.
func (ch *Channel) Produce(q *Queue, b *kafka.Checked) (offset uint64, e *kafka.Error) {
	t := ch.conn.begin()
	offset, duplicate, e := q.stream.Produce(b, t.now)
	if e != nil {
		return 0, e
	}
	if !q.b.store.Durable() {
		q.b.store.CommitStream(q.stream.Log)
	}
	records := uint64(b.Count())
	q.mu.Lock()
	if duplicate {
		q.stats.Duplicate += records
	} else {
		q.stats.Publish += records
	}
	q.noteChange()
	q.mu.Unlock()
	stats.CountBatch(&ch.fresh, b.Count(), len(b.Batch))
	ch.fresh.PublishConfirm += records
	ch.fresh.Routed += records
	ch.grown += int64(len(b.Batch))
	ch.stored = true
	ch.conn.pace.CountMessages(b.Count(), t.mono)
	return offset, nil
}

// CommitProduced starts one commit for all batches of the turn. Sink.Confirm is called with seq when
// they, or the batches that they duplicate, are on disk.
func (ch *Channel) CommitProduced(seq uint64) {
	if s := ch.conn.b.store; s.Durable() {
		ch.conn.promise(s.Barrier())
	}
	ch.Fence(seq)
	ch.pushBack()
}

// AwaitLeadership makes the next Channel.Answer wait until the cluster has confirmed that this node
// still leads it. A deposed leader would otherwise report old offsets as current.
func (c *Conn) AwaitLeadership() {
	if s := c.b.store; s.Replicated() {
		c.promise(s.Barrier())
	}
}

// AwaitTopology makes the next Channel.Answer wait until all changes of the topology are on disk.
func (c *Conn) AwaitTopology() { c.promiseAll() }
