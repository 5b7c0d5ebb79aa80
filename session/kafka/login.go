package kafka

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	wire "github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/session"
	"github.com/firemq/firemq/session/internal/driver"
)

const oauthBearer = "OAUTHBEARER"

// login is the state of the SASL exchange.
type login struct {
	mechanism    string // of the handshake that awaits its credentials
	expectsToken bool   // after version 0 of the handshake, they come in a frame without a header
	idleAllowed  bool   // the client has shown that it speaks Kafka

	scram *auth.Conversation // between the two steps of SCRAM
}

func beforeLogin(key kmsg.Key) bool {
	return key == kmsg.ApiVersions || key == kmsg.SASLHandshake || key == kmsg.SASLAuthenticate
}

// loginWithoutSASL logs in a client whose first request needs a user, by the same rule as in MQTT.
func (s *Session) loginWithoutSASL() {
	done := func(e *broker.Error) {
		if e != nil || s.connect() != nil {
			s.peer.End()
		}
	}
	c := driver.Credentials{Mechanism: driver.Anonymous, VHost: s.peer.Info.VHost}
	if s.opt.CertificateLogin && s.peer.Certificate() != nil {
		c.Mechanism, c.Implied = driver.External, true
	} else if s.opt.NoAnonymous {
		s.peer.RefuseLogin("", &broker.Error{Kind: broker.LoginRefused, Cause: "anonymous login is disabled; configure SASL in the client"}, done)
		return
	}
	s.peer.Login(c, done)
}

// connect opens the vhost for the user that has logged in.
func (s *Session) connect() *broker.Error {
	e := s.b.EnableKafka()
	if e == nil {
		s.conn, s.ch, e = s.peer.OpenChannel(&s.peer, sink{s})
	}
	if e != nil {
		s.peer.LogEnd(slog.LevelWarn, "connection refused", "reason", session.Clip(e.Text))
		return e
	}
	host, port := s.peer.Info.LocalHost()
	// The certificate is valid for the name that the client asked for.
	s.reachedHost, s.reachedPort = cmp.Or(s.peer.TLS().ServerName, host), port
	s.opt.Host, s.opt.Port = cmp.Or(s.opt.Host, s.reachedHost), cmp.Or(s.opt.Port, s.reachedPort)
	s.groups = s.hub.Coordinator(s.conn.VHost(), s.conn.State())
	s.origin = s.groups.Connect()
	s.quotas = s.conn.State().KafkaQuotas()
	s.state = open
	return nil
}

func (s *Session) mechanisms() (names []string) {
	if s.b.AllowsMechanism(driver.Plain) {
		names = append(names, driver.Plain)
	}
	for _, m := range auth.Mechanisms() {
		if s.b.AllowsSCRAM(m) {
			names = append(names, string(m))
		}
	}
	if s.b.AcceptsTokens() {
		names = append(names, oauthBearer)
	}
	return names
}

// saslHandshake begins a login, or on an open connection the renewal of its secret.
func (s *Session) saslHandshake(r *kmsg.SASLHandshakeRequest) {
	result := &kmsg.SASLHandshakeResponse{SupportedMechanisms: s.mechanisms()}
	switch {
	case !slices.Contains(result.SupportedMechanisms, r.Mechanism):
		result.ErrorCode = wire.UnsupportedSASLMechanism
	case s.state == open && (r.Mechanism != s.peer.Info.Mechanism || r.Version == 0):
		result.ErrorCode = wire.IllegalSASLState
	case s.state == connected:
		s.state = authenticating
		s.describeClient("client_id", s.request.ClientID)
	}
	s.respond(result)
	if result.ErrorCode != 0 {
		s.fail("cannot use the SASL mechanism '" + session.Clip(r.Mechanism) + "' here; the listener offers " + strings.Join(s.mechanisms(), ", "))
		return
	}
	s.login = login{mechanism: r.Mechanism, expectsToken: r.Version == 0}
}

func (s *Session) saslAuthenticate(r *kmsg.SASLAuthenticateRequest) {
	if s.login.mechanism == "" {
		s.respond(&kmsg.SASLAuthenticateResponse{ErrorCode: wire.IllegalSASLState})
		s.fail("SaslAuthenticate without SaslHandshake")
		return
	}
	s.authenticate(r.SASLAuthBytes, func(reply string, e *broker.Error) {
		result := &kmsg.SASLAuthenticateResponse{SASLAuthBytes: []byte(reply)}
		if e != nil {
			result.ErrorCode, result.ErrorMessage = wire.Errorf(wire.SASLAuthenticationFailed, "Authentication failed: %s", e.Text).Fields()
		} else if s.state == open && s.conn.UsesToken() { // the client renews the token in time
			result.SessionLifetimeMillis = max(time.Until(s.conn.TokenExpiry()).Milliseconds(), 1)
		}
		s.respond(result)
	})
}

// authenticateToken has no way to report a refusal, except by closing the connection.
func (s *Session) authenticateToken(token []byte) {
	s.authenticate(token, func(reply string, e *broker.Error) {
		if e == nil {
			s.peer.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(reply))), reply...))
		}
	})
}

// authenticate takes one step of the exchange. It calls respond with the mechanism's reply or the
// refusal, and ends the connection after a refusal.
func (s *Session) authenticate(proof []byte, respond func(reply string, e *broker.Error)) {
	step := s.login
	s.login = login{}
	done := func(e *broker.Error) {
		switch {
		case e != nil:
			respond("", e)
			s.peer.End()
		case step.scram != nil:
			respond(step.scram.Signature(), nil)
		default:
			respond("", nil)
		}
	}
	var c driver.Credentials
	var err error
	switch m := auth.Mechanism(step.mechanism); {
	case step.scram != nil:
		c = driver.Credentials{Mechanism: step.mechanism, User: step.scram.User, Conversation: step.scram}
		err = step.scram.ReadProof(string(proof))
	case slices.Contains(auth.Mechanisms(), m):
		step.scram, err = s.b.BeginSCRAM(m, string(proof))
		if err == nil {
			if s.answered > 0 {
				step.scram.Repeat(s.challenge)
			}
			s.login = step
			respond(step.scram.Challenge, nil)
			return
		}
	default:
		c, err = s.parseCredentials(step.mechanism, proof)
	}
	c.VHost = s.peer.Info.VHost
	switch {
	case err != nil:
		s.peer.RefuseLogin(c.User, &broker.Error{Kind: broker.LoginRefused, Text: err.Error(), Cause: err.Error()}, done)
	case s.state == open:
		s.wait()
		s.peer.Refresh(c, func(e *broker.Error) {
			s.endWait()
			done(e)
		})
	default:
		s.peer.Login(c, func(e *broker.Error) {
			if e == nil {
				e = s.connect()
			}
			done(e)
		})
	}
}

var errMalformedSASL = errors.New("the SASL response is malformed, or its bearer token is not a JWT")

func (s *Session) parseCredentials(mechanism string, proof []byte) (c driver.Credentials, err error) {
	var ok bool
	if mechanism == oauthBearer { // RFC 7628: a GS2 header, then key-value pairs between 0x01 bytes
		_, rest, _ := bytes.Cut(proof, []byte("\x01auth="))
		value, _, _ := bytes.Cut(rest, []byte{1})
		scheme, token, _ := strings.Cut(string(value), " ")
		// auth.mechanisms has RabbitMQ's names, which lack this one.
		c = driver.Credentials{Mechanism: mechanism, Password: strings.TrimSpace(token), Implied: true}
		ok = strings.EqualFold(scheme, "Bearer") && s.b.IsToken(c.Password)
	} else {
		c, ok = driver.ParseSASL(mechanism, proof)
	}
	if !ok {
		return driver.Credentials{}, errMalformedSASL
	}
	return c, nil
}
