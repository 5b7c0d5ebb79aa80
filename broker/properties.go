package broker

import (
	"slices"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/frames/amqp10"
)

// Reading and changing the properties of stored messages, whatever protocol published them.

// Codec returns the codec of a message's properties.
func (b *Broker) Codec(m *message.Message) message.Codec { return b.codecs[m.Encoding] }

// reencode returns m's properties after the broker has decoded them into p and changed p. An
// AMQP 1.0 message keeps its bare message and gets the changes as annotations.
func (b *Broker) reencode(m *message.Message, p *table.Properties) []byte {
	return b.reencodeInto(nil, m, p)
}

// reencodeInto is reencode with an empty buffer that the result may use.
func (b *Broker) reencodeInto(buffer []byte, m *message.Message, p *table.Properties) []byte {
	if m.Encoding == message.AMQP10 {
		return amqp10.Update(m.Props(), p, b.opt.Now())
	}
	return b.codecs[m.Encoding].Append(buffer, p)
}

// copyWith returns a copy of m with other attributes and properties.
func copyWith(m *message.Message, a message.Attributes, props []byte) *message.Message {
	out := message.NewBlind(a, m.Exchange(), m.Key(), m.Blind(), props, len(m.Body()))
	copy(out.Body(), m.Body())
	return out
}

// Properties decodes a message's properties whatever protocol published it, for a delivery that
// crosses protocols. Strings may alias the message.
func (c *Conn) Properties(m *message.Message) (table.Properties, error) { return c.b.properties(m) }

// properties also gives a persistent message its delivery mode, which is no property of every protocol.
func (b *Broker) properties(m *message.Message) (table.Properties, error) {
	p, err := b.codecs[m.Encoding].Decode(m.Props())
	if m.Persistent && p.Has&table.HasDeliveryMode == 0 {
		p.Has |= table.HasDeliveryMode
		p.DeliveryMode = 2
	}
	return p, err
}

// Annotate sets annotations, given as the entries of an AMQP 1.0 map, on an unacked delivery that
// is about to be rejected. Only the message in memory changes, not its journal record. Errors:
// ResourceError if the properties would exceed limit bytes, AccessRefused, InternalError, ErrReadWait.
func (ch *Channel) Annotate(tag uint64, annotations []byte, limit int) *Error {
	if ch.timedOut != nil && ch.timedOut.Has(tag) { // its queue has taken it back
		return nil
	}
	for {
		e := ch.annotate(tag, annotations, limit)
		if !ch.conn.awaitedRead(e) {
			return e
		}
	}
}

func (ch *Channel) annotate(tag uint64, annotations []byte, limit int) *Error {
	ch.peer.Lock()
	delivery := *ch.unacked.At(ch.unacked.Find(tag))
	ch.peer.Unlock()
	if delivery.Consumer != nil && delivery.Consumer.IsStream() { // neither redelivers nor dead-letters
		return nil
	}
	b, q := ch.conn.b, delivery.Queue
	keysRefused := ch.conn.guardAddedKeys(q)
	q.mu.Lock() // keeps paging and compaction away from the entry
	defer q.mu.Unlock()
	if q.deleted {
		return nil
	}
	ch.peer.Lock()
	entry := ch.unacked.At(ch.unacked.Find(tag)).Entry
	m := entry.Msg
	if m != nil {
		m.Retain(1)
	}
	ch.peer.Unlock()
	if m == nil {
		var err error
		m, err = ch.conn.load(entry.Pos)
		if err == ErrReadWait {
			return ErrReadWait
		}
		if err != nil {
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
	annotated := copyWith(m, a, props)
	ch.conn.pace.Charge(len(annotated.Bytes()) / bytesPerUnit)
	if keysRefused != nil && b.addsKeys(m, annotated) {
		annotated.Release()
		return keysRefused
	}

	ch.peer.Lock()
	defer ch.peer.Unlock()
	e := &ch.unacked.At(ch.unacked.Find(tag)).Entry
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
