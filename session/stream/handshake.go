package stream

import (
	"cmp"
	"crypto/tls"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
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
	s.send(s.result(wire.OK).Map("product", s.b.Product(), "version", broker.RabbitMQVersion, "firemq_version", s.opt.Version, "platform", "Go"))
}

func (s *Session) mechanisms() []string {
	list := []string{"PLAIN"}
	if s.peer.Certificate() != nil {
		list = append(list, "EXTERNAL")
	}
	if s.b.AllowsAnonymous(s.info.Remote) {
		list = append(list, "ANONYMOUS")
	}
	return slices.DeleteFunc(list, func(name string) bool { return !s.b.AllowsMechanism(name) })
}

func (s *Session) saslHandshake(r *request) {
	if r.Valid() {
		s.send(s.result(wire.OK).Texts(s.mechanisms()...))
	}
}

func (s *Session) authenticate(r *request) {
	mechanism, plain := r.Text(), strings.SplitN(string(r.Bytes()), "\x00", 3)
	switch {
	case !r.Valid() || s.state == opening:
		r.Fail()
	case s.state == open && mechanism != s.info.Mechanism:
		s.refuse(wire.CannotChangeMechanism)
	case !slices.Contains(s.mechanisms(), mechanism):
		s.refuse(wire.UnsupportedMechanism)
	case mechanism == "PLAIN" && len(plain) != 3:
		s.refuse(wire.SASLError)
	case s.state == open && s.conn.UsesToken():
		s.refreshToken(plain[2])
	default:
		s.info.Mechanism = mechanism
		s.login(plain)
	}
}

func (s *Session) login(plain []string) {
	var user *broker.User
	var e *broker.Error
	switch info := s.info; {
	case info.Mechanism == "EXTERNAL":
		s.loggedIn(s.b.LoginExternal(s.peer.Certificate(), &info))
	case info.Mechanism == "ANONYMOUS":
		user, e = s.b.LoginAnonymous(&info)
		s.loggedIn(broker.AnonymousUser, user, e)
	case !s.b.IsToken(plain[2]):
		user, e = s.b.Login(plain[1], plain[2], &info)
		s.loggedIn(plain[1], user, e)
	case s.state == open:
		s.refuse(wire.CannotChangeUser)
	default:
		s.state = verifying
		s.peer.Offload(func() { user, e = s.b.Login(plain[1], plain[2], &info) }, func() { s.loggedIn(plain[1], user, e) })
	}
}

// loggedIn completes the first login, or a later one that renews the secret.
func (s *Session) loggedIn(name string, user *broker.User, e *broker.Error) {
	switch {
	case e != nil:
		s.log.Warn("login refused", "user", session.Clip(name), "reason", cmp.Or(e.Cause, e.Text))
		if e.Kind != broker.LoginLimited || s.state == open {
			s.refuse(wire.AuthenticationFailure)
			return
		}
		s.state = refusing
		s.setDeadline(broker.LoginPause)
	case s.state != open:
		s.user, s.state = user, opening
		s.send(s.result(wire.OK))
		s.send(wire.Begin(s.response, wire.Tune, 1).U32(uint32(s.opt.FrameMax)).U32(uint32(s.opt.Heartbeat / time.Second)))
	case user.Name() != s.user.Name():
		s.refuse(wire.CannotChangeUser)
	default:
		s.send(s.result(wire.OK))
		s.conn.Recheck()
	}
}

func (s *Session) refreshToken(token string) {
	var user *auth.User
	var e *broker.Error
	s.offload(func() { user, e = s.b.VerifyToken(token) }, func() {
		if e == nil {
			e = s.conn.Refresh(user)
		}
		s.loggedIn(s.user.Name(), s.user, e)
	})
}

// offload runs work off the event loop, then finish. Later frames wait for both.
func (s *Session) offload(work, finish func()) {
	resume := s.conn.Rest()
	s.peer.Offload(work, func() {
		finish()
		resume()
		s.peer.EndTurn()
	})
}

// refuse responds to a step of the handshake and ends the connection.
func (s *Session) refuse(code wire.Code) {
	s.send(s.result(code))
	s.end()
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
	s.log = driver.NamedLog(s.log, s.info.Properties).With("user", s.user.Name(), "vhost", session.Clip(s.info.VHost))
	var e *broker.Error
	if s.conn, e = s.peer.Connect(s.user, &s.peer, &s.info); e == nil {
		s.ch, e = s.conn.Open(1, sink{s})
	}
	if e == nil {
		e = s.ch.Confirms()
	}
	if e != nil {
		s.log.Warn("connection refused", "reason", session.Clip(e.Text))
		s.refuse(wire.VHostAccessFailure)
		return
	}
	host, port := s.info.LocalHost()
	if c, ok := s.o.(interface {
		TLS() (tls.ConnectionState, bool)
	}); ok { // the certificate is valid for the name that the client asked for
		state, _ := c.TLS()
		host = cmp.Or(state.ServerName, host)
	}
	s.opt.Host, s.opt.Port = cmp.Or(s.opt.Host, host), cmp.Or(s.opt.Port, port)
	s.state, s.opened = open, time.Now()
	s.peer.SetDeadline(nil)
	s.log.Info("connection open")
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
