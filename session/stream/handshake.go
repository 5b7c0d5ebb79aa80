package stream

import (
	"cmp"
	"log/slog"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/frames/table"
	wire "github.com/firemq/firemq/internal/frames/stream"
	"github.com/firemq/firemq/session"
	"github.com/firemq/firemq/session/internal/driver"
)

func toTable(properties map[string]string) (t table.Table) {
	for name, value := range properties {
		t = append(t, table.Field{Name: session.Clip(name), Value: table.StringValue(value)})
	}
	return t.Sorted()
}

func (s *Session) peerProperties(r *request) {
	if s.info.Properties = toTable(r.Map()); !r.Valid() {
		return
	}
	if e := s.peer.Hold(broker.PropertiesMemory(s.info.Properties)); e != nil {
		s.fail(wire.InternalError, e.Text)
		return
	}
	// Clients enable features by comparing "version" with RabbitMQ's releases.
	s.send(s.result(wire.OK).Map("product", s.b.Product(), "version", s.b.Compatibility().Version(), "firemq_version", s.opt.Version, "platform", "Go"))
}

func (s *Session) mechanisms() []string {
	return slices.DeleteFunc(s.peer.Mechanisms(), func(name string) bool { return name == driver.AMQPlain })
}

func (s *Session) saslHandshake(r *request) {
	if r.Valid() {
		s.send(s.result(wire.OK).Texts(s.mechanisms()...))
	}
}

func (s *Session) authenticate(r *request) {
	mechanism := r.Text()
	credentials, ok := driver.ParseSASL(mechanism, r.Bytes())
	switch {
	case !r.Valid() || s.state == opening:
		r.Fail()
	case s.state == open && mechanism != s.info.Mechanism:
		s.refuse(wire.CannotChangeMechanism)
	case !slices.Contains(s.mechanisms(), mechanism):
		s.refuse(wire.UnsupportedMechanism)
	case !ok:
		s.refuse(wire.SASLError)
	case s.state == open:
		s.renew(credentials)
	default:
		s.peer.Login(credentials, s.finishLogin)
	}
}

func (s *Session) finishLogin(e *broker.Error) {
	if e != nil {
		s.refuse(wire.AuthenticationFailure)
		return
	}
	s.state = opening
	s.send(s.result(wire.OK))
	s.send(wire.Begin(s.response, wire.Tune, 1).U32(uint32(s.opt.FrameMax)).U32(uint32(s.opt.Heartbeat / time.Second)))
}

// renew replaces the secret and ends the publishers that have lost their permission. Later frames
// wait, because the response refers to the current request.
func (s *Session) renew(c driver.Credentials) {
	resume := s.conn.Rest()
	s.peer.Refresh(c, func(e *broker.Error) {
		resume()
		switch {
		case e == driver.ErrOtherUser:
			s.refuse(wire.CannotChangeUser)
		case e != nil:
			s.refuse(wire.AuthenticationFailure)
		case s.conn.CheckVHost() != nil:
			s.refuseVHost(s.conn.CheckVHost())
		default:
			s.send(s.result(wire.OK))
			for _, p := range s.publishers {
				if s.conn.CheckQueueWrite(p.Stream) != nil {
					s.dropStream(p.Stream)
				}
			}
		}
	})
}

// offload runs work off the event loop, then finish. Later frames wait for both.
func (s *Session) offload(work, finish func()) {
	resume := s.conn.Rest()
	s.peer.Offload(work, func() {
		finish()
		resume()
	})
}

func (s *Session) refuseVHost(e *broker.Error) {
	s.peer.LogEnd(slog.LevelWarn, "connection refused", "reason", session.Clip(e.Text))
	s.refuse(wire.VHostAccessFailure)
}

// refuse responds to a step of the handshake and ends the connection.
func (s *Session) refuse(code wire.Code) {
	s.send(s.result(code))
	s.peer.End()
}

// tune keeps the broker's frame limit for input. The client's own applies to confirms.
func (s *Session) tune(r *request) {
	frameMax, seconds := r.U32(), min(r.U32(), math.MaxUint16)
	if s.state == opening && frameMax > 0 {
		s.info.FrameMax = min(frameMax, s.info.FrameMax)
	}
	s.info.Heartbeat = uint16(seconds)
	interval := time.Duration(seconds) * time.Second
	s.peer.SetHeartbeat(interval/2, 3*interval) // clients send only one per interval
}

func (s *Session) open(r *request) {
	if s.info.VHost = r.Text(); !r.Valid() {
		return
	}
	var e *broker.Error
	if s.conn, s.ch, e = s.peer.OpenChannel(&s.peer, sink{s}); e != nil {
		s.refuseVHost(e)
		return
	}
	host, port := s.info.LocalHost()
	// The certificate is valid for the name that the client asked for.
	s.opt.Host, s.opt.Port = cmp.Or(s.opt.Host, s.peer.TLS().ServerName, host), cmp.Or(s.opt.Port, port)
	s.state = open
	s.send(s.result(wire.OK).Map("advertised_host", s.opt.Host, "advertised_port", strconv.Itoa(s.opt.Port)))
}

func (s *Session) commandVersions(r *request) {
	for range r.Count() {
		if key, _, highest := wire.Key(r.U16()), r.U16(), r.U16(); key == wire.Deliver && highest >= 2 {
			s.o.Lock()
			s.deliverVersion = 2
			s.o.Unlock()
		}
	}
	f := s.result(wire.OK).U32(uint32(wire.DeleteSuperStream))
	for key := wire.DeclarePublisher; key <= wire.DeleteSuperStream; key++ {
		f = f.U16(uint16(key)).U16(1).U16(maxVersion(key))
	}
	if r.Valid() {
		s.send(f)
	}
}
