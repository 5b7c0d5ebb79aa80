package mqtt

import (
	"errors"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/mqtt"
	"github.com/firemq/firemq/route"
	"github.com/firemq/firemq/session"
	"github.com/firemq/firemq/session/internal/driver"
	"github.com/firemq/firemq/session/internal/endpoint"
)

const (
	maxAliases     = 16   // in each direction
	receiveMaximum = 1024 // announced to version 5 clients
	packetOverhead = wire.MaxProperties + wire.MaxString + 1<<10
	maxConnect     = 512 << 10 // five strings of full length, and the properties of CONNECT and will
)

var subprotocols = []string{"mqtt", "mqttv3.1"}

// client is one network connection.
type client struct {
	endpoint.Endpoint
	hub *Hub

	// Set during CONNECT and immutable afterwards.
	version    byte
	bridge     bool
	window     int // unacknowledged messages that the client accepts
	maxPacket  int
	aliasLimit int // of the client
	vhost      *vhost
	session    *sessionState

	// Owned by the reader.
	request      *wire.Connect // until the session is attached
	accepted     bool          // CONNACK is sent or pending
	unroutable   bool          // the message of the last transaction had no subscribers
	aliases      *[maxAliases]string
	unfinished   bool // a request continues in a later turn
	loggedDenial bool
	retained     *retainedPass              // of the first element of backlog
	postponed    *postponedRetained         // nil until the vhost lacks room for a retained message
	system       *systemWatch               // nil without a $SYS subscription
	imported     map[string][]route.Binding // see findImported; nil before the first UNSUBSCRIBE

	// The session's terms at CONNECT, for operators. Guarded by vhost.mu.
	expiry uint32
	will   *storedMessage

	// Guarded by the outbox.
	backlog       []outgoing
	sentAliases   map[string]uint16
	loggedRefusal bool
}

// New returns the session of a connection whose sending side is o. opt must not change afterwards.
func (h *Hub) New(o session.Outbox, opt *session.Options) session.Session {
	s := &client{hub: h, maxPacket: wire.MaxPacket}
	s.Start(o, h.broker, opt, s, "MQTT", subprotocols)
	return &s.Endpoint
}

// Measure implements endpoint.Protocol, as do the other exported methods.
func (s *client) Measure(b []byte, _ int) (int, driver.Class, error) {
	limit, class := s.MaxBody()+packetOverhead, driver.Pipelined
	switch {
	case !s.accepted && b[0] != wire.TypeConnect:
		return 0, class, wire.Errorf(wire.ProtocolError, "the first packet must be an MQTT CONNECT")
	case !s.accepted:
		limit = maxConnect
	case b[0]&0xF0 == wire.TypePublish:
		class = driver.Publish
	case b[0]&0xF0 == wire.TypePingreq:
		class = driver.Heartbeat
	}
	_, size, err := wire.Measure(b)
	if size > limit {
		err = wire.Errorf(wire.PacketTooLarge, "a packet of %d bytes exceeds the limit of %d", size, limit)
	}
	return size, class, err
}

func (s *client) Handle(packet []byte) error {
	first := wire.Type(s.version, packet[0])
	switch {
	case !s.accepted:
		return s.connect(packet)
	case first&0xF0 == wire.TypePublish:
		return s.publish(packet)
	}
	switch first {
	case wire.TypePuback, wire.TypePubrec, wire.TypePubcomp:
		return s.acknowledge(first, packet)
	case wire.TypePubrel:
		return s.release(packet)
	case wire.TypeSubscribe:
		return s.subscribe(packet)
	case wire.TypeUnsubscribe:
		return s.unsubscribe(packet)
	case wire.TypeDisconnect:
		return s.disconnect(packet)
	case wire.TypePingreq:
		return s.ping(packet)
	}
	if first&0x0F != 0 || first == 0 || first == 0x60 || first == 0x80 || first == 0xA0 {
		return wire.Errorf(wire.MalformedPacket, "invalid packet type or flags %#02x", first)
	}
	return wire.Errorf(wire.ProtocolError, "unexpected packet of type %d", first>>4)
}

func (s *client) ping(packet []byte) error {
	if len(packet) != 2 {
		return wire.Errorf(wire.MalformedPacket, "PINGREQ cannot have a payload")
	}
	response := []byte{wire.TypePingresp, 0}
	if !s.HasReplied() { // CONNACK is pending
		s.Reply(response)
		return nil
	}
	if s.DeferPong() {
		return nil
	}
	s.Replied()
	s.Lock()
	s.Stage(response)
	s.Unlock()
	return nil
}

// KeepAlive responds in advance to a PINGREQ that waits unread behind throttled publishes.
func (s *client) KeepAlive() {
	if s.HasRepliedLocked() {
		s.Stage([]byte{wire.TypePingresp, 0})
	}
}

// Cancelled ends the connection, because MQTT cannot tell a client that a subscription has ended.
func (*client) Cancelled(_ *broker.Consumer, cause *broker.Error) error {
	return &endpoint.CancelledError{Cause: cause}
}

// reasonOf returns the reason code of an error.
func reasonOf(err error) byte {
	if e, ok := errors.AsType[*wire.Error](err); ok {
		return e.Reason
	}
	if _, ok := errors.AsType[*endpoint.CancelledError](err); ok {
		return wire.AdministrativeAction
	}
	switch e, ok := errors.AsType[*broker.Error](err); {
	case !ok:
	case e.Kind == broker.LoginRefused || e.Kind == broker.LoginLimited:
		return wire.BadCredentials
	case e.Kind == broker.AccessRefused || e.Kind == broker.NotAllowed:
		return wire.NotAuthorized
	case e.Kind == broker.ResourceError:
		return wire.QuotaExceeded
	case e == broker.ErrShutdown:
		return wire.ServerShuttingDown
	case e.Kind == broker.ConnectionForced:
		return wire.AdministrativeAction
	}
	return wire.Failure
}

// returnCodes are those of a CONNACK before version 5. Other errors close without one.
var returnCodes = map[byte]byte{
	wire.UnsupportedVersion: 1, wire.InvalidClientID: 2, wire.BadCredentials: 4, wire.NotAuthorized: 5,
	wire.ServerUnavailable: 3, wire.QuotaExceeded: 3, wire.Failure: 3,
}

func (s *client) Goodbye(err error) []byte {
	reason := reasonOf(err)
	// RabbitMQ sends no DISCONNECT when it stops, and libmosquitto 2.0.11 never reconnects after one.
	if s.accepted && s.Broker.Product() == "RabbitMQ" && (reason == wire.ServerShuttingDown || s.Conn.InHandover()) {
		return nil
	}
	first, head := byte(wire.TypeDisconnect), []byte{reason}
	if !s.accepted || !s.HasReplied() {
		if reason == wire.ServerShuttingDown || reason == wire.AdministrativeAction || reason == wire.SessionTakenOver {
			reason = wire.ServerUnavailable
		}
		first, head = wire.TypeConnack, []byte{0, reason}
	}
	if s.version < wire.V5 {
		if code := returnCodes[reason]; code != 0 && first == wire.TypeConnack {
			return []byte{first, 2, 0, code}
		}
		return nil
	}
	if text := err.Error(); wire.ValidString(text) {
		if packet := wire.Packet(wire.V5, first, head, wire.AppendText(nil, wire.ReasonString, text), nil); len(packet) <= s.maxPacket {
			return packet
		}
	}
	return wire.Packet(wire.V5, first, head, nil, nil)
}
