package fmq1

import (
	"slices"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	wire "github.com/firemq/firemq/frames/fmq1"
	"github.com/firemq/firemq/session/internal/driver"
)

var scramMechanisms = map[string]auth.Mechanism{
	wire.MechSCRAMSHA256: auth.SCRAMSHA256,
	wire.MechSCRAMSHA512: auth.SCRAMSHA512,
}

// scramLogin is a login between the challenge and the client's proof.
type scramLogin struct {
	hello        *wire.Hello
	conversation *auth.Conversation
}

func (s *Session) offersSCRAM() bool { return slices.ContainsFunc(auth.Mechanisms(), s.b.AllowsSCRAM) }

// challenge responds to a hello that has the client's first message.
func (s *Session) challenge(m *wire.Hello, mechanism auth.Mechanism) {
	if !s.b.AllowsSCRAM(mechanism) {
		s.fatal(0, faultOf(wire.NotImplemented, "%s is disabled; it needs stored users, and must be listed in auth.mechanisms", mechanism))
		return
	}
	conversation, err := s.b.BeginSCRAM(mechanism, m.Auth.Data)
	if err != nil {
		s.refuseSCRAM("", err)
		return
	}
	s.scram = &scramLogin{m, conversation}
	s.stage(wire.OpAuth, &wire.AuthStep{Data: conversation.Challenge})
}

// verifyProof handles the client's auth frame.
func (s *Session) verifyProof(f wire.Frame) {
	m, conversation := s.scram.hello, s.scram.conversation
	s.scram = nil
	var step wire.AuthStep
	if err := wire.Decode(f.Header, &step); err != nil {
		s.fatal(0, malformed(err))
		return
	}
	if err := conversation.ReadProof(step.Data); err != nil {
		s.refuseSCRAM(conversation.User, err)
		return
	}
	s.login(m, driver.Credentials{Mechanism: string(scramMechanisms[m.Auth.Mech]), User: conversation.User, Conversation: conversation})
}

// refuseSCRAM ends a login whose message is malformed.
func (s *Session) refuseSCRAM(user string, err error) {
	e := &broker.Error{Kind: broker.LoginRefused, Text: err.Error(), Cause: err.Error()}
	s.peer.RefuseLogin(user, e, func(e *broker.Error) { s.endFor(0, refused(e)) })
}
