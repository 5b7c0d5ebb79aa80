package mqtt

import (
	"log/slog"
	"strings"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/mqtt"
	"github.com/firemq/firemq/session/internal/endpoint"
)

func (s *client) publish(packet []byte) error {
	var p wire.Publish
	if err := p.Decode(s.version, packet); err != nil {
		return err
	}
	if err := s.resolveAlias(&p); err != nil {
		return err
	}
	if err := s.validate(&p); err != nil {
		return err
	}
	if s.dropBridgeState(&p) {
		return nil
	}
	if p.QoS == 2 {
		return s.publishOnce(&p)
	}
	if err := s.retain(&p); err != nil {
		return s.refuse(&p, err)
	}
	request := s.route(&p)
	if p.QoS == 0 {
		return endpoint.Err(s.Channel.Publish(&request))
	}
	var ack [5]byte
	return endpoint.Err(s.Publish(&request, wire.AppendAck(ack[:0], s.version, wire.TypePuback, p.ID, wire.Success)))
}

// dropBridgeState drops the state that a mosquitto bridge reports by default, if the user may not
// publish it. Closing the connection would lock the bridge out.
func (s *client) dropBridgeState(p *wire.Publish) bool {
	if !strings.HasPrefix(p.Topic, systemPrefix+"broker/connection/") || !isDenial(s.mayPublish(p.Topic)) {
		return false
	}
	if p.QoS > 0 {
		s.replyAck(ackFor(p.QoS), p.ID, wire.NotAuthorized)
	}
	return true
}

func (s *client) route(p *wire.Publish) broker.Publish {
	request := s.hub.newPublish(s.Channel, p, s.session.origin())
	request.Mandatory = p.QoS > 0 && s.version == wire.V5
	return request
}

func (s *client) resolveAlias(p *wire.Publish) error {
	if alias, ok := p.Properties.Number(wire.TopicAlias); ok {
		if alias == 0 || alias > maxAliases {
			return wire.Errorf(wire.InvalidTopicAlias, "topic alias %d is not between 1 and %d", alias, maxAliases)
		}
		if s.aliases == nil {
			s.aliases = new([maxAliases]string)
		}
		if known := &s.aliases[alias-1]; p.Topic == "" {
			p.Topic = *known
		} else if p.Topic != *known {
			*known = strings.Clone(p.Topic)
		}
	}
	if p.Topic == "" {
		return wire.Errorf(wire.ProtocolError, "PUBLISH has neither a topic name nor a known topic alias")
	}
	return nil
}

// validate checks a message or will before the permissions apply.
func (s *client) validate(p *wire.Publish) error {
	if s.hub.isSystemTopic(p.Topic) {
		return wire.Errorf(wire.NotAuthorized, "only the broker publishes below %sbroker/; use another topic, or set mqtt.sys_interval to 0", systemPrefix)
	}
	if len(p.Payload) > s.MaxBody() {
		return wire.Errorf(wire.PacketTooLarge, "a payload of %d bytes exceeds the limit of %d; raise --max-message-size", len(p.Payload), s.MaxBody())
	}
	return nil
}

// retain stores p if it asks for that. It precedes routing, and subscribing binds before it reads
// the retained messages, so a concurrent subscriber gets the message in at least one way.
func (s *client) retain(p *wire.Publish) error {
	if !p.Retain {
		return nil
	}
	if err := s.mayPublish(p.Topic); err != nil {
		return err
	}
	if e := s.Conn.CheckDisk(len(p.Topic) + len(p.Payload)); e != nil {
		return e
	}
	err := s.vhost.retain(p, s.session.id)
	if p.QoS > 0 {
		s.Conn.AwaitState()
		s.Reply(nil) // the acknowledgement waits behind this
	}
	return err
}

// refuse reports an exceeded limit in the acknowledgement if possible. Otherwise it returns err.
func (s *client) refuse(p *wire.Publish, err error) error {
	if s.version < wire.V5 || p.QoS == 0 || reasonOf(err) != wire.QuotaExceeded || err == broker.ErrDiskWait {
		return err
	}
	s.Log(slog.LevelWarn, "publish refused", "error", err)
	s.replyAck(ackFor(p.QoS), p.ID, wire.QuotaExceeded)
	return nil
}

// replyAck responds once the session's state is on disk.
func (s *client) replyAck(first byte, id uint16, reason byte) {
	if s.session.persistent {
		s.Conn.AwaitState()
	}
	var ack [5]byte
	s.Reply(wire.AppendAck(ack[:0], s.version, first, id, reason))
}

// publishOnce routes a QoS 2 message unless its packet identifier is known.
func (s *client) publishOnce(p *wire.Publish) error {
	state := s.session
	if _, duplicate := state.received[p.ID]; duplicate {
		s.replyAck(wire.TypePubrec, p.ID, wire.Success)
		return nil
	}
	if s.version == wire.V5 && len(state.received) >= receiveMaximum {
		return wire.Errorf(wire.ReceiveMaximumExceeded, "more than %d QoS 2 messages await PUBREL", receiveMaximum)
	}
	var marker []byte
	if state.persistent {
		marker = record{Kind: kindReceived, Client: state.id, ID: uint32(p.ID)}.encode()
	}
	if err := s.retain(p); err != nil {
		return s.refuse(p, err)
	}
	s.unroutable = false
	id, err := s.transactPublish(marker, p)
	if err == endpoint.ErrNoReply {
		return nil
	}
	if err != nil {
		return s.refuse(p, err)
	}
	reason := byte(wire.Success)
	if s.unroutable {
		reason = wire.NoMatchingSubscribers
	}
	state.markReceived(p.ID, id)
	s.replyAck(wire.TypePubrec, p.ID, reason)
	return nil
}

// transactPublish routes a message and stores its marker atomically.
func (s *client) transactPublish(marker []byte, p *wire.Publish) (broker.RecordID, error) {
	publish := func() *broker.Error { return s.Channel.Publish(new(s.route(p))) }
	if s.version == wire.V5 {
		id, e := s.Channel.Transact(marker, publish)
		return id, endpoint.Err(e)
	}
	id, full, e := s.Channel.TransactPartly(marker, publish)
	if full == nil {
		return id, endpoint.Err(e)
	}
	s.Lock()
	defer s.Unlock()
	return id, s.Refused(nil, full)
}

// release handles PUBREL. The client may reuse the identifier after PUBCOMP.
func (s *client) release(packet []byte) error {
	id, _, err := wire.DecodeAck(s.version, packet)
	if err != nil {
		return err
	}
	reason := byte(wire.PacketIDNotFound)
	if marker, known := s.session.received[id]; known {
		delete(s.session.received, id)
		s.vhost.forget(marker)
		reason = wire.Success
	}
	s.replyAck(wire.TypePubcomp, id, reason)
	return nil
}

func (s *client) Refused(reply []byte, cause *broker.Error) error {
	if s.version == wire.V5 {
		reply[len(reply)-1] = wire.QuotaExceeded
		return nil
	}
	if cause.FullQueue == "" {
		return cause
	}
	// MQTT 3 cannot report a refusal. Closing the connection would make the client repeat all its
	// unacknowledged messages, also to the queues that have them.
	if !s.loggedRefusal {
		s.loggedRefusal = true
		s.After(func() {
			s.Log(slog.LevelWarn, "a full queue refused a publish; MQTT 3 cannot report that to the client",
				"queue", cause.FullQueue, "acknowledged", cause.Partial)
		})
	}
	if cause.Partial {
		return nil
	}
	return endpoint.ErrNoReply // a message that no queue has must not be acknowledged
}

func (s *client) Unroutable(reply []byte) {
	if reply == nil {
		s.unroutable = true
	} else {
		reply[len(reply)-1] = wire.NoMatchingSubscribers
	}
}
