package mqtt

import (
	"errors"
	"log/slog"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/message"
	wire "github.com/firemq/firemq/internal/frames/mqtt"
	"github.com/firemq/firemq/internal/private"
	"github.com/firemq/firemq/session"
	"github.com/firemq/firemq/session/internal/endpoint"
)

// The backlog has the messages that the reader must send, because they wait for a reply, for the
// Receive Maximum or for the disk. They go out as replies. Deliveries are withheld meanwhile, which
// keeps the order and bounds the backlog.

// One turn sends at most this much from the backlog.
const (
	batchMessages = 256
	batchBytes    = 256 << 10
)

// outgoing is one of three things: a delivery, a request for retained messages, or a retry.
type outgoing struct {
	packet *wire.Publish
	source *message.Message // holds the payload
	flight flight

	retained *retainedRequest
	resend   uint16 // a packet identifier
}

// retainedRequest asks for the retained messages of a filter. One serves all SUBSCRIBE packets that
// repeat the filter, which bounds the backlog. It belongs to the reader of the session's owner.
type retainedRequest struct {
	sub    *subscription // the current one of the filter
	passes int           // that remain; 0 after an UNSUBSCRIBE
}

// retainedPass is the progress of sending the retained messages of one request.
type retainedPass struct {
	cursor topicCursor

	system       []*retainedMessage // follow the stored messages
	systemAsked  bool
	systemLoaded bool
}

func (s *client) enqueue(o outgoing) {
	s.Lock()
	defer s.Unlock()
	s.backlog = append(s.backlog, o)
}

func (s *client) dequeue() {
	s.Lock()
	defer s.Unlock()
	if m := s.backlog[0].source; m != nil {
		m.Release()
	}
	s.backlog[0], s.backlog = outgoing{}, s.backlog[1:]
}

// dropBacklog is called after the channel has closed.
func (s *client) dropBacklog() {
	if s.system != nil {
		s.system.timer.Stop()
	}
	if s.postponed != nil {
		s.postponed.timer.Stop()
	}
	s.Lock()
	defer s.Unlock()
	for i := range s.backlog {
		if m := s.backlog[i].source; m != nil {
			m.Release()
		}
	}
	s.backlog = nil
}

// Continue sends a batch from the backlog, or restarts deliveries if everything has been sent.
func (s *client) Continue() error {
	if s.unfinished { // the request's last step calls Notify
		return nil
	}
	count := 0
	for size := 0; count < batchMessages && size < batchBytes && s.Withheld() && s.Outbox.Writable(); count++ {
		if count > 0 && s.Conn.Spent() {
			break
		}
		next, room, ok := s.peek(count == 0)
		if !ok {
			break
		}
		n, err := s.sendNext(&next, room)
		if err != nil {
			return err
		}
		if n == blocked {
			break
		}
		size += n
	}
	if count > 0 {
		s.Notify()
	} else if !s.Withheld() {
		s.Conn.Drained()
	}
	return nil
}

// peek returns the first element and whether the client accepts another unacknowledged message. If
// there is none and idle is set, deliveries restart.
func (s *client) peek(idle bool) (next outgoing, room, ok bool) {
	s.Lock()
	defer s.Unlock()
	if len(s.backlog) > 0 {
		return s.backlog[0], s.session.flights.sent < s.window, true
	}
	s.backlog = nil
	s.Withhold(!idle)
	return next, false, false
}

// blocked is returned instead of a size for a message that waits for the Receive Maximum, a disk read,
// or the values of the $SYS topics.
const blocked = -1

func (s *client) sendNext(next *outgoing, room bool) (size int, err error) {
	if next.retained != nil {
		return s.sendRetained(next.retained, room)
	}
	if !room && (next.packet == nil || next.packet.QoS > 0) {
		return blocked, nil
	}
	if next.packet == nil {
		size, err = s.resend(next.resend)
	} else {
		// A crash must not undo a QoS 2 delivery, because the publisher's retry would repeat it.
		if next.packet.QoS == 2 && next.source != nil {
			private.Of(s.Conn).AwaitMessage(next.source)
		}
		size, err = s.send(next.packet, next.flight)
	}
	if size != blocked {
		s.dequeue()
	}
	return size, err
}

// sendRetained takes one step of a request, which sends one retained message at most.
func (s *client) sendRetained(request *retainedRequest, room bool) (int, error) {
	sub := request.sub
	if s.retained == nil {
		s.retained = s.postponed.takePass(request)
	}
	if s.retained == nil {
		s.retained = &retainedPass{cursor: newTopicCursor(sub.pattern, false)}
	}
	pass := s.retained
	var m *retainedMessage
	switch {
	case !pass.cursor.done:
		var units int
		m, units = s.vhost.retained.find(&pass.cursor)
		s.Conn.Charge(units)
		if m == nil {
			return 0, nil
		}
	case !s.loadSystem(pass, sub):
		return blocked, nil
	case len(pass.system) > 0:
		m = pass.system[0]
	default:
		return 0, s.endRetainedPass(request)
	}
	p := m.publish()
	p.Topic = s.hub.mapping.delivered(p.Topic)
	if p.QoS = min(p.QoS, sub.options.QoS()); p.QoS > 0 && !room {
		return blocked, nil
	}
	if p.QoS > 0 && !s.mayStoreCopy(len(p.Topic)+len(p.Properties)+len(p.Payload)) {
		s.postponeRetained(request)
		return 0, nil
	}
	if pass.cursor.done {
		pass.system = pass.system[1:]
	} else {
		pass.cursor.pass()
	}
	if m.version > sub.since || m.expired(s.hub.expiryTime()) || sub.options.NoLocal() && m.origin == s.session.id {
		return 0, nil
	}
	if p.Properties = s.hub.appendExpiry(p.Properties, m.Expires); sub.id != 0 {
		p.Properties = wire.AppendNumber(p.Properties, wire.SubscriptionID, sub.id)
	}
	return s.send(p, flight{awaits: ackFor(p.QoS)})
}

func (s *client) endRetainedPass(request *retainedRequest) error {
	s.retained = nil
	request.passes--
	if request.passes > 0 {
		return nil
	}
	sub := request.sub
	sub.retainedDue = nil
	s.dequeue()
	if !sub.retainedStored {
		return nil
	}
	// The messages that await an acknowledgement were stored before this record.
	sub.retainedStored = false
	return s.vhost.saveSubscription(s.session, sub)
}

// send sends a message for the first time. f.tag is 0 if it does not come from a queue.
func (s *client) send(p *wire.Publish, f flight) (int, error) {
	var withheld bool
	var err error
	if fromShare := f.tag != 0 && f.seq == 0; !fromShare {
		withheld, err = s.withholds(p.Topic)
	}
	if err != nil {
		return 0, err
	}
	if withheld || s.tooLarge(p) {
		return 0, s.settle(0, &f, false, true)
	}
	if p.QoS == 0 {
		err = s.settle(0, &f, false, false)
	} else {
		s.Lock()
		p.ID = s.session.flights.add(f)
		s.Unlock()
		if s.session.persistent && (p.QoS == 2 || f.tag == 0) {
			p.Duplicate, err = false, s.store(p, f.tag)
		}
	}
	if err != nil {
		return 0, err
	}
	return s.replyPublish(p), nil
}

// store moves a message from its queue into the session, so that a retry has the same packet
// identifier after any crash.
func (s *client) store(p *wire.Publish, tag uint64) error {
	m := copyMessage(p)
	id, e := s.Channel.Transact(record{Kind: kindSent, Client: s.session.id, ID: uint32(p.ID), Message: m}.encode(), func() *broker.Error {
		if tag == 0 {
			return nil
		}
		return s.Channel.Ack(tag, false)
	})
	if e == nil {
		s.Lock()
		defer s.Unlock()
		f := s.session.flights.get(p.ID)
		if f.stored, f.record, f.tag = true, id, 0; id == 0 {
			f.message = m
		}
	}
	return endpoint.Err(e)
}

// resend repeats the PUBLISH or PUBREL of a stored message. Only the reader changes flights while
// deliveries are withheld.
func (s *client) resend(id uint16) (int, error) {
	table := &s.session.flights
	f := table.get(id)
	if f == nil || f.sent {
		return 0, nil
	}
	if f.awaits == wire.TypePubcomp {
		table.markSent(f)
		s.replyAck(wire.TypePubrel, id, wire.Success)
		return 0, nil
	}
	m := f.message
	if m == nil {
		r, err := readRecord(s.Conn.ReadState, f.record)
		if errors.Is(err, broker.ErrReadWait) {
			s.continueAfterRead()
			return blocked, nil
		}
		if err != nil {
			return 0, err
		}
		m = r.Message
	}
	skip := m == nil || s.tooLarge(m.publish())
	if !skip {
		var err error
		skip, err = s.withholds(m.Topic)
		if err != nil {
			return 0, err
		}
	}
	table.markSent(f)
	if skip {
		s.vhost.forget(f.record)
		table.remove(f)
		return 0, nil
	}
	p := m.publish()
	p.ID, p.Duplicate = id, true
	return s.replyPublish(p), nil
}

func (s *client) continueAfterRead() {
	s.unfinished = true
	s.RunLater(func() error {
		s.unfinished = false
		s.Notify()
		return nil
	})
}

// tooLarge reports whether the standard requires the message to be skipped.
func (s *client) tooLarge(p *wire.Publish) bool {
	size := p.Size(s.version)
	if size > s.maxPacket {
		s.Log(slog.LevelWarn, "message skipped: it exceeds the client's maximum packet size", "topic", session.Clip(p.Topic), "size", size, "limit", s.maxPacket,
			"fix", "raise the client's limit, or keep such messages with a dead-letter policy or mqtt.keep_oversized")
	}
	return size > s.maxPacket
}

func (s *client) replyPublish(p *wire.Publish) int {
	packet := append(p.AppendHead(make([]byte, 0, p.Size(s.version)), s.version), p.Payload...)
	s.Reply(packet)
	return len(packet)
}
