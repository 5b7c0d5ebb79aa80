package kafka

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/scram"
)

// loginSCRAM returns "ok", or what the client learns from a refusal. With version 0 of the handshake,
// the messages have no request headers.
func (c *client) loginSCRAM(version int16, user, password string) string {
	c.send(&kmsg.SASLHandshakeRequest{Version: version, Mechanism: "SCRAM-SHA-256"})
	c.responses()
	session, message := scram.Begin(sha256.New, user, password, "client-nonce")
	var err error
	for step, done := 1, false; !done && err == nil; step++ {
		if version == 0 {
			c.write(append(binary.BigEndian.AppendUint32(nil, uint32(len(message))), message...))
			if c.Closed {
				return fmt.Sprint("closed at step ", step)
			}
			done, message, err = session.Respond(c.responses()[0])
			continue
		}
		c.send(&kmsg.SASLAuthenticateRequest{SASLAuthBytes: message})
		frames := c.responses()
		if len(frames) == 0 {
			return fmt.Sprint("delayed at step ", step)
		}
		var r kmsg.SASLAuthenticateResponse
		r.ReadFrom(frames[0][4:])
		if r.ErrorCode != 0 {
			return fmt.Sprint(*r.ErrorMessage, " at step ", step, string(r.SASLAuthBytes))
		}
		done, message, err = session.Respond(r.SASLAuthBytes)
	}
	if err != nil {
		return err.Error()
	}
	return "ok"
}

func TestSCRAMLogins(t *testing.T) {
	const refused = "Authentication failed: login refused at step 2"
	play(t, func(s *scene) {
		s.equal("without headers", s.dial().loginSCRAM(0, "guest", "guest"), "ok")
		s.equal("wrong password without headers", s.dial().loginSCRAM(0, "guest", "wrong"), "closed at step 2")
		s.equal("wrong password", s.dial().loginSCRAM(1, "guest", "wrong"), refused)
		s.equal("unknown user", s.dial().loginSCRAM(1, "nobody", "wrong"), refused)

		s.broker.Users().SetLoopbackUsers("guest")
		remote := s.dial()
		remote.Remote = []byte{192, 0, 2, 1}
		remote.session.peer.Info.Remote = remote.RemoteAddr()
		s.equal("remote loopback user", remote.loginSCRAM(1, "guest", "guest"), refused)

		s.broker.AddFirstUser("other", "secret")
		c := s.dial()
		s.equal("login", c.loginSCRAM(1, "other", "secret"), "ok")
		s.equal("renewal", c.loginSCRAM(1, "other", "secret"), "ok")
		s.equal("renewal as another user", c.loginSCRAM(1, "guest", "guest"), "Authentication failed: the new credentials belong to another user at step 2")

		c = s.dial()
		s.broker.Users().SetLimit("other", "max-connections", 1)
		s.equal("login within the limit", c.loginSCRAM(1, "other", "secret"), "ok")
		s.equal("login beyond the limit", strings.Contains(s.dial().loginSCRAM(1, "other", "secret"), "limit"), true)
		s.broker.DeleteUser("other")
		c.wait(0)
		s.equal("closed with the user's deletion", c.Closed, true)
	})
}

func TestSCRAMGuessesAreThrottled(t *testing.T) {
	play(t, func(s *scene) {
		for i := range 20 {
			s.dial().loginSCRAM(0, "guest", fmt.Sprint(i))
		}
		c := s.dial()
		s.equal("right password", c.loginSCRAM(1, "guest", "guest"), "delayed at step 2")
		c.wait(time.Minute)
		s.equal("right password later", s.dial().loginSCRAM(1, "guest", "guest"), "ok")
	})
}
