package broker

import (
	"slices"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/frames/amqp10"
)

// This file has the operations that AMQP 1.0 links need. Unless stated otherwise, methods of Conn,
// Channel and Consumer belong to the connection's reader.

// EnableAMQP10Messages must succeed before a message with the encoding AMQP10 is published, because
// earlier releases cannot read it from the journal. Error: PreconditionFailed.
func (b *Broker) EnableAMQP10Messages() *Error {
	if err := b.requireExtendedFormat(); err != nil {
		return refuse(PreconditionFailed, "cannot accept AMQP 1.0 messages: %v", err)
	}
	return nil
}

// FindQueue checks that a queue or a direct reply-to address exists. Error: NotFound.
func (c *Conn) FindQueue(name string) *Error {
	if q, e := c.queue(name); q == nil && !c.b.replies(c.vhost.name, name) {
		return e
	}
	return nil
}

// DeclareTemporaryQueue creates an exclusive queue whose name starts with prefix.
func (c *Conn) DeclareTemporaryQueue(prefix string) (string, *Error) {
	status, e := c.declareQueue(&QueueDeclare{Exclusive: true}, prefix)
	return status.Name, e
}

// DeleteTemporaryQueue deletes one of the connection's exclusive queues, if it still exists.
func (c *Conn) DeleteTemporaryQueue(name string) {
	if q, _ := c.queue(name); q != nil && q.owner == c {
		c.b.deleteQueue(q, c.begin(), nil)
	}
}

// ConsumeVolatile consumes from a new direct reply-to queue and returns its name. The client puts
// that name into its requests, so a channel can have several.
func (ch *Channel) ConsumeVolatile(a *ConsumeArgs) (*Consumer, string, *Error) {
	args := *a
	args.Queue = ReplyTo
	c, e := ch.Consume(&args)
	name := ch.ReplyTo()
	ch.replies = nil
	return c, name, e
}

// Flush executes the channel's batched publishes and settlements. Errors: those of Settle.
func (ch *Channel) Flush() *Error { return ch.settleAndFlush() }

// SetCredit replaces the credit of a Credited consumer and returns the number of messages that
// remain ready. No delivery happens while credit runs, which may take the Peer's lock.
func (c *Consumer) SetCredit(credit func() uint64) (ready int) {
	t := c.ch.conn.begin()
	c.q.mu.Lock()
	defer c.q.mu.Unlock()
	n := credit()
	if _, ok := c.q.members[c]; !ok {
		return 0
	}
	c.q.sm.SetCredit(&c.Consumer, n)
	c.q.dispatch(t)
	return c.q.sm.Len()
}

// Expects reports whether the consumer has credit for messages that its queue already holds.
func (c *Consumer) Expects() bool {
	loading := !c.StreamCaughtUp() // first, because loading adds to the queue
	c.q.mu.Lock()
	defer c.q.mu.Unlock()
	_, member := c.q.members[c]
	return member && !c.q.sm.Spent(&c.Consumer) && c.q.sm.Serves(&c.Consumer) && (loading || c.q.sm.Len() > 0)
}

// Suspend stops deliveries after the current batch, until Start is called again. Sink.Deliver may
// call it.
func (c *Consumer) Suspend() { c.started.Store(false) }

// Close ends the consumer and requeues its unacked deliveries. No Sink method is called for it
// afterwards. The channel must have no batched settlements.
func (c *Consumer) Close() {
	c.ch.conn.costly()
	c.q.mu.Lock() // waits for a dispatch in progress
	c.Suspend()
	c.q.mu.Unlock()
	c.ch.Withdraw(Late{Consumer: c})
}

// Annotate sets annotations, given as the entries of an AMQP 1.0 map, on an unacked delivery that
// is about to be rejected. Only the message in memory changes, not its journal record. Errors:
// ResourceError if the properties would exceed limit bytes, InternalError.
func (ch *Channel) Annotate(tag uint64, annotations []byte, limit int) *Error {
	ch.peer.Lock()
	delivery := *ch.unacked.at(ch.unacked.find(tag))
	ch.peer.Unlock()
	if delivery.c.IsStream() { // neither redelivers nor dead-letters
		return nil
	}
	b, q := ch.conn.b, delivery.q
	q.mu.Lock() // keeps paging and compaction away from the entry
	defer q.mu.Unlock()
	if q.deleted {
		return nil
	}
	ch.peer.Lock()
	entry := ch.unacked.at(ch.unacked.find(tag)).e
	m := entry.Msg
	if m != nil {
		m.Retain(1)
	}
	ch.peer.Unlock()
	if m == nil {
		var err error
		if m, err = b.store.Load(entry.Pos); err != nil {
			return refuse(InternalError, "a message of %s cannot be read from disk", queueName(q.name, q.vhost))
		}
	}
	defer m.Release()
	props := b.annotatedProperties(m, annotations)
	if len(props) > limit {
		return refuse(ResourceError, "the annotations would make the message's properties exceed %d bytes", limit)
	}
	a := m.Attributes
	a.HasHeaders = true
	annotated := message.NewBlind(a, m.Exchange(), m.Key(), m.Blind(), props, len(m.Body()))
	copy(annotated.Body(), m.Body())
	ch.conn.charge(len(annotated.Bytes()) / bytesPerUnit)

	ch.peer.Lock()
	defer ch.peer.Unlock()
	e := &ch.unacked.at(ch.unacked.find(tag)).e
	if annotated.SetPosition(e.Position()); e.Msg != nil {
		e.Msg.Release()
	}
	e.Msg, e.Pos = annotated, 0
	return nil
}

func (b *Broker) annotatedProperties(m *message.Message, annotations amqp10.Entries) []byte {
	if m.Encoding == message.AMQP10 {
		return amqp10.Annotate(m.Props(), annotations)
	}
	p, _ := b.Codec(m).Decode(m.Props()) // validated when it was published
	added := (&amqp10.Message{Annotations: annotations}).AppendHeaders(nil)
	replaced := make(map[string]bool, len(added))
	for _, f := range added {
		replaced[f.Name] = true
	}
	p.Headers = append(slices.DeleteFunc(p.Headers, func(f table.Field) bool { return replaced[f.Name] }), added...)
	p.Has |= table.HasHeaders
	return b.reencode(m, &p)
}
