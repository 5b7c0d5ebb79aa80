package amqp

import (
	"cmp"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/frames/amqp"
)

// loginWithToken verifies off the event loop, because it may have to fetch the issuer's keys.
func (s *Session) loginWithToken(name, token string) {
	var user *broker.User
	var e *broker.Error
	info := s.info
	s.verifying = true
	s.peer.Offload(func() { user, e = s.b.Login(name, token, &info) }, func() {
		if s.verifying = false; s.state == starting {
			s.finishLogin(name, user, e)
		}
	})
}

// updateSecret replaces the connection's token. A password is checked only at login, so a new one
// changes nothing. In both cases, consumers that have lost their permission are cancelled.
func (s *Session) updateSecret(secret string) {
	accept := func() {
		s.send(0, &amqp.ConnectionUpdateSecretOk{})
		s.conn.Recheck()
	}
	if !s.conn.UsesToken() {
		accept()
		return
	}
	var user *auth.User
	var e *broker.Error
	s.verifying = true
	s.peer.Offload(func() { user, e = s.b.VerifyToken(secret) }, func() {
		if s.verifying = false; s.state != running {
			return
		}
		if e == nil {
			e = s.conn.Refresh(user)
		}
		if e != nil {
			s.log.Warn("new token refused", "peer", s.info.Name, "user", s.login(), "reason", cmp.Or(e.Cause, e.Text))
			s.fail(amqp.CodeNotAllowed, "New secret was refused by one of the backends", amqp.IDConnectionUpdateSecret)
			return
		}
		accept()
		s.endTurn()
	})
}
