package fmq1

import (
	"bytes"
	"log/slog"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/message"
	wire "github.com/firemq/firemq/frames/fmq1"
	"github.com/firemq/firemq/frames/table"
)

// maxExpiration is the longest time to live of a message in ms, ten years, as RabbitMQ has it.
const maxExpiration = 315360000000

// frameReserve is what a deliver frame may need beside a message's names, maps and body: a message is
// taken only if it can be delivered in one frame, too.
const frameReserve = wire.Overhead + 2

// replyToGrowth is how much longer than the pseudo-queue's name the token is that takes its place.
const replyToGrowth = 24

// delayGrowth is by how much longer a delay may be with a sign than without.
const delayGrowth = 8

// noMaps are the stored property bytes of a message without properties and headers.
var noMaps = []byte{0x80, 0x80}

// publish hands one message to the broker. Its confirm comes through sink; a refusal by the broker or a
// malformed header is answered here, with a confirm when the client wanted one.
func (s *Session) publish(f wire.Frame) {
	if s.peer.Alarmed() {
		s.throttle = true
		s.permits.open.Store(false)
	}
	p := &s.pub
	err := tooLarge(f)
	if err == nil {
		err = p.Decode(f.Header)
	}
	if err != nil {
		if seq := wire.Request(f.Header, "seq"); s.inSequence(seq) {
			s.refuse(seq, malformed(err))
		}
		return
	}
	if !s.inSequence(p.Seq) {
		return
	}
	if p.Expiration > maxExpiration {
		s.refuse(p.Seq, faultOf(wire.PreconditionFailed, "invalid expiration '%d': {value_too_large,%d}", p.Expiration, p.Expiration))
		return
	}
	size := len(p.Exchange) + len(p.Key) + len(p.Props) + len(p.Headers) + len(f.Payload)
	if string(p.ReplyTo) == broker.ReplyTo {
		size += replyToGrowth
	}
	needed := broker.NeedsPrepare(p.ReplyTo, p.Headers)
	if needed && bytes.Contains(p.Headers, []byte("x-delay")) {
		size += delayGrowth
	}
	if size > int(s.opt.MaxFrame)-frameReserve {
		s.refuse(p.Seq, misfit(len(f.Payload), s.opt.MaxFrame))
		return
	}
	if len(f.Payload) > s.opt.MaxMessageSize {
		s.refuse(p.Seq, faultOf(wire.PreconditionFailed, "message size %d is larger than configured max size %d", len(f.Payload), s.opt.MaxMessageSize))
		return
	}
	s.carryOut()
	if s.amqpProps {
		s.publishAsAMQP(p, f.Payload)
		return
	}
	s.args = broker.Publish{Seq: p.Seq, Mandatory: p.Mandatory}
	attr := message.Attributes{
		Encoding: message.FMQ1, Persistent: p.Persistent, Priority: p.Priority, HasHeaders: p.HasHeaders(), Expiration: p.Expiration,
	}
	attr.NotePriority(p.HasPriority)
	maps, blind := noMaps, []byte(nil)
	if len(p.Props) > 0 || len(p.Headers) > 0 {
		s.props = appendMap(appendMap(s.props[:0], p.Props), p.Headers)
		maps = s.props
		if needed {
			maps, blind = s.prepare(p.Exchange, &attr, maps)
		} else if own := s.peer.UserName(); string(p.UserID) == own { // decoding would allocate
			s.args.UserID = own
		} else {
			s.args.UserID = string(p.UserID)
		}
	}
	m := message.NewBlind(attr, p.Exchange, p.Key, blind, maps, len(f.Payload))
	copy(m.Body(), f.Payload)
	s.args.Msg = m
	if cap(s.props) > keptScratch {
		s.props = nil
	}
	s.submit(&s.args)
}

func (s *Session) submit(p *broker.Publish) {
	var e *broker.Error
	if s.onlyQueue == nil {
		e = s.ch.Publish(p)
	} else {
		e = s.ch.ImportTo(s.onlyQueue, p)
	}
	if e != nil {
		s.refuse(p.Seq, refused(e))
	}
}

// prepare applies the broker's publish rules, and returns the property bytes to store.
func (s *Session) prepare(exchange []byte, attr *message.Attributes, maps []byte) (stored, blind []byte) {
	props, err := wire.Codec{}.Decode(maps)
	if err != nil {
		panic("BUG: fmq1: properties that were checked do not decode: " + err.Error())
	}
	if props.UserID == "" { // this protocol has always read an empty user ID as none
		props.Has &^= table.HasUserID
	}
	blind, changed := s.ch.Prepare(exchange, &props, attr, &s.args)
	if !changed {
		return maps, blind
	}
	return wire.Codec{}.Append(nil, &props), blind
}

func appendMap(dst, m []byte) []byte {
	if len(m) == 0 {
		return append(dst, noMaps[0])
	}
	return append(dst, m...)
}

// inSequence checks that a publish that wants a confirm has the next number; otherwise the connection
// ends, because confirms would be about other messages than the client thinks.
func (s *Session) inSequence(seq uint64) bool {
	if seq == 0 {
		return true
	}
	if seq != s.lastSeq+1 {
		s.fatal(0, faultOf(wire.CommandInvalid, "publish has seq %d, expected %d", seq, s.lastSeq+1))
		return false
	}
	s.lastSeq = seq
	s.peer.Replied() // with a confirm
	return true
}

// refuse answers a publish that the broker does not take.
func (s *Session) refuse(seq uint64, f fault) {
	if seq == 0 {
		s.fail(0, f)
		return
	}
	s.log(slog.LevelWarn, "publish refused", f)
	s.peer.Replied()
	s.o.Lock()
	s.stageNack(seq, f)
	s.o.Unlock()
}
