package fmq1

import (
	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/message"
	wire "github.com/firemq/firemq/frames/fmq1"
	"github.com/firemq/firemq/session/internal/driver"
)

// peer is the connection's driver together with its driver.Protocol.
type peer struct {
	driver.Driver
	s *Session
}

// Unlock stages the confirms that came due under the lock, so that a batch of them is one frame.
func (p *peer) Unlock() bool {
	s := p.s
	if !s.quiet {
		s.stageUpto()
	}
	return p.Driver.Unlock()
}

func (p *peer) Read(b []byte, _ int) (int, int) { return p.s.read(b) }
func (p *peer) AckTimeout(*broker.Channel)      { p.s.late() }
func (p *peer) Fail(e *broker.Error)            { p.s.fatal(0, refused(e)) }
func (p *peer) Shutdown(e *broker.Error)        { p.s.shut(e) }
func (p *peer) Code(e *broker.Error) uint16     { return refused(e).code }
func (p *peer) Blocked(r broker.Reason)         { p.s.flow(r != 0) }
func (p *peer) Expired()                        { p.Do(p.s.overdue) }
func (p *peer) Leaving()                        { p.s.endTurn() }

func (p *peer) Left() {
	p.s.state = closing
	p.s.o.Lock()
	p.s.quiet = true
	p.s.o.Unlock()
}

func (p *peer) EndTurn() {
	p.s.endTurn()
	if p.s.throttle {
		p.Throttle()
	}
	p.s.throttle = false
	p.s.syncFlow()
}

func (p *peer) Heartbeat() {
	if p.Lock(); !p.s.quiet {
		p.Put(wire.AppendEmpty(p.Tail(wire.Overhead), wire.OpPing))
	}
	if p.Unlock() {
		p.Flush()
	}
}

func (s *Session) classify(op wire.Op) driver.Class {
	switch op {
	case wire.OpPublish:
		return driver.Publish
	case wire.OpPing, wire.OpPong:
		return driver.Heartbeat
	case wire.OpAck, wire.OpNack, wire.OpCredit:
		return driver.Pipelined
	case wire.OpDeclareExchange, wire.OpDeleteExchange, wire.OpDeclareQueue, wire.OpDeleteQueue, wire.OpPurgeQueue,
		wire.OpBind, wire.OpUnbind, wire.OpCommitOffset:
		if s.ch != nil && !s.ch.Full() {
			return driver.Pipelined
		}
	}
	return driver.Barrier
}

// Skip implements driver.Skipper.
func (p *peer) Skip(b []byte) (size, messages int) {
	f, size, want, err := wire.Next(b, uint32(p.s.MaxMessage()))
	switch {
	case err != nil:
		return len(b), 0
	case size == 0:
		return want, 0
	case f.Op == wire.OpPublish:
		messages = 1
	}
	return size, messages
}

// sink is the session as broker.Sink: called with the outbox locked, from any goroutine.
type sink Session

// Deliver stages one message. Its properties are copied as they are when they came over this protocol,
// and a body from driver.ByReference bytes on is not copied at all.
func (k *sink) Deliver(d *broker.Delivery) {
	s := (*Session)(k)
	if d.Consumer == s.halted {
		// A client that stored this offset would skip the message before it, which was too large.
		d.Unsent = true
		tag := d.Tag
		s.peer.After(func() { s.failed(0, s.giveBack(tag)) })
		return
	}
	m := d.Msg
	exchange, key, props, headers := s.fields(m, d)
	h := wire.Deliver{
		Sub: d.Consumer.Handle, Tag: d.Tag, Redelivered: d.Redelivered, Exchange: exchange, Key: key, Props: props, Headers: headers,
		HasOffset: d.HasOffset, Offset: d.Offset,
	}
	room := wire.Overhead + len(h.Exchange) + len(h.Key) + len(props) + len(headers)
	if size := len(m.Body()); room+size > int(s.maxDelivery) {
		c, tag := d.Consumer, d.Tag
		s.withhold(d, room+size)
		if d.HasOffset {
			s.halted = c
			c.Suspend()
		}
		s.peer.After(func() { s.dropSubscription(c, tag, size) })
		return
	}
	if s.peer.Alarmed() {
		s.schedulePermit()
	}
	b := s.begin(room, m, wire.OpDeliver)
	start := len(b) - wire.PrefixSize
	s.finish(h.AppendTo(b), start, m)
}

// withhold tells the broker that a delivery's frame of size bytes is too large for the client.
func (s *Session) withhold(d *broker.Delivery, size int) {
	d.Unsent = true
	d.Excess = &broker.Excess{Limit: "frame limit", Size: size, Max: int(s.maxDelivery)}
}

// begin starts a frame of op in a block with room for header bytes and, when it is copied, m's body.
func (s *Session) begin(header int, m *message.Message, op wire.Op) []byte {
	if n := len(m.Body()); n < driver.ByReference {
		header += n
	}
	return wire.Begin(s.o.Tail(header), op)
}

// finish ends the frame at b[start] with m's body.
func (s *Session) finish(b []byte, start int, m *message.Message) {
	body := m.Body()
	b = wire.End(b, start, len(body))
	if len(body) < driver.ByReference {
		s.o.Put(append(b, body...))
		return
	}
	s.o.Put(b)
	m.Buf().Retain()
	s.o.Ref(m.Buf(), body)
}

// fields returns the parts of a message's frame header. They are valid until the next call.
func (s *Session) fields(m *message.Message, d *broker.Delivery) (exchange, key, props, headers []byte) {
	exchange, key = m.Exchange(), m.Key()
	maps := s.stored(m, d)
	if s.text != nil {
		e := &s.text.out
		e.Reset()
		exchange, key, maps = e.EscapeText(exchange), e.EscapeText(key), e.Escape(maps)
	}
	props, headers = wire.Split(maps)
	return exchange, key, props, headers
}

// stored is m's property bytes in this protocol's encoding, with the counts of d unless it is nil.
func (s *Session) stored(m *message.Message, d *broker.Delivery) []byte {
	if m.Encoding == message.FMQ1 && !d.HasCounts() && !s.amqpProps {
		return m.Props()
	}
	p, err := s.conn.Properties(m)
	if err != nil {
		panic("BUG: fmq1: a message in a queue has malformed properties: " + err.Error())
	}
	d.AddCounts(&p)
	if s.amqpProps {
		return amqpMaps(&p)
	}
	b := wire.Codec{}.Append(s.converted[:0], &p)
	if s.converted = b; cap(b) > keptScratch {
		s.converted = nil
	}
	return b
}

// stageGet answers a get; it is the send function of Channel.Get, called with the outbox locked.
func (s *Session) stageGet(d *broker.Delivery, remaining int) {
	m := d.Msg
	exchange, key, props, headers := s.fields(m, d)
	h := wire.GetOK{
		RID: s.get.rid, Tag: d.Tag, Redelivered: d.Redelivered, Exchange: exchange, Key: key,
		Remaining: uint64(remaining), Props: props, Headers: headers, Cursor: s.get.cursor,
	}
	// Overhead has room for a cursor (51 bytes at most), so every message that fits a get fits a peek.
	room := wire.Overhead + len(h.Exchange) + len(h.Key) + len(props) + len(headers)
	if room+len(m.Body()) > int(s.maxDelivery) {
		s.get.tooLarge, s.get.tag = len(m.Body()), d.Tag
		s.withhold(d, room+len(m.Body()))
		return
	}
	b := s.begin(room, m, wire.OpGetOK)
	start := len(b) - wire.PrefixSize
	s.finish(h.AppendTo(b), start, m)
}

var noRoute = []byte("NO_ROUTE")

func (k *sink) Return(seq uint64, m *message.Message) {
	s := (*Session)(k)
	s.peer.Replied()
	exchange, key, props, headers := s.fields(m, nil)
	h := wire.Return{Seq: seq, Code: wire.NoRoute, Msg: noRoute, Exchange: exchange, Key: key, Props: props, Headers: headers}
	b := s.begin(wire.Overhead+len(h.Exchange)+len(h.Key)+len(props)+len(headers), m, wire.OpReturn)
	start := len(b) - wire.PrefixSize
	s.finish(h.AppendTo(b), start, m)
}

func (k *sink) Cancelled(c *broker.Consumer, e *broker.Error) {
	s := (*Session)(k)
	f := refused(e)
	m := wire.Cancelled{Sub: c.Handle, Code: f.code, Msg: f.text}
	s.o.Put(wire.Append(s.o.Tail(wire.Overhead+m.Msgsize()), wire.OpCancelled, &m))
	s.peer.After(func() { s.forget(c) })
}

func (k *sink) Committed() { panic("BUG: fmq1: the protocol has no transactions") }
