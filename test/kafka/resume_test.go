package kafka

import (
	"io"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/firemq/firemq/internal/must"
)

func (c *rawConn) logIn(mechanism sasl.Mechanism) *rawConn {
	call[*kmsg.SASLHandshakeResponse](c, &kmsg.SASLHandshakeRequest{Mechanism: mechanism.Name()})
	exchange, message, err := mechanism.Authenticate(c.s.ctx, "")
	for done := false; !done && err == nil; {
		r := call[*kmsg.SASLAuthenticateResponse](c, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: message})
		c.s.wantCode("login", r.ErrorCode, nil)
		done, message, err = exchange.Challenge(r.SASLAuthBytes)
	}
	must.Succeed(c.s, err)
	return c
}

func (c *rawConn) wantClosed(why string) {
	_, err := c.Read(make([]byte, 1))
	c.s.equal(why, err, io.EOF)
}

// One of the two followers becomes the leader, and the other forwards to it.
func TestConnectionsToFollowersOutlastTheLeader(t *testing.T) {
	t.Parallel()
	for _, end := range []string{"kill", "stop"} {
		t.Run(end, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, "--login-throttle=false")
			leader := c.Leader(t)
			s := newScene(t, leader.Addr("kafka"), "moved")
			s.create(1)
			s.awaitBrokers(c, len(c))
			for _, user := range []string{"app", "changed"} {
				leader.API.Call(t, "PUT", "/api/users/"+user, `{"password": "first", "tags": ""}`)
				leader.API.Call(t, "PUT", "/api/permissions/%2F/"+user, `{"configure": "", "write": "", "read": ".*"}`)
			}
			var anonymous, loggedIn, outdated []*rawConn
			for _, n := range c.Without(leader) {
				s := newScene(t, n.Addr("kafka"), s.name)
				anonymous = append(anonymous, s.dial())
				loggedIn = append(loggedIn, s.dial().logIn(plain.Auth{User: "app", Pass: "first"}.AsMechanism()))
				loggedIn = append(loggedIn, s.dial().logIn(scram.Auth{User: "app", Pass: "first"}.AsSha512Mechanism()))
				outdated = append(outdated, s.dial().logIn(scram.Auth{User: "changed", Pass: "first"}.AsSha256Mechanism()))
			}
			leader.API.Call(t, "PUT", "/api/users/changed", `{"password": "second", "tags": ""}`)
			old := call[*kmsg.MetadataResponse](anonymous[0], kmsg.NewPtrMetadataRequest()).ControllerID
			if end == "kill" {
				leader.Kill()
			} else {
				leader.Stop(t)
			}
			for _, conn := range append(anonymous, loggedIn...) {
				s.await("Metadata names another leader", true, func() any {
					return call[*kmsg.MetadataResponse](conn, kmsg.NewPtrMetadataRequest()).ControllerID != old
				})
			}
			for _, conn := range anonymous {
				s.wantCode("produce", conn.produce(produceRequest(s.name, 0, encode(newBatch("x")))).ErrorCode, nil)
			}
			for _, conn := range outdated {
				conn.wantClosed("a connection whose password has changed")
			}
			c.Leader(t).API.Call(t, "DELETE", "/api/users/app", nil)
			for _, conn := range loggedIn {
				conn.wantClosed("a connection of a deleted user")
			}
		})
	}
}
