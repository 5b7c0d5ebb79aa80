package session_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/session"
)

// backend allows everything, unless it has an error.
type backend struct{ err error }

func (b backend) Login(context.Context, auth.Login) (auth.Account, error) {
	return auth.Account{Authorizer: b}, b.err
}

func (b backend) Allows(context.Context, auth.Request) (bool, error) { return true, b.err }

var (
	storedUsers = auth.Source{Name: auth.Internal}
	tokens      = auth.Source{Name: auth.OAuth2}
)

func withChain(links ...auth.Link) func(*broker.Options) {
	return func(o *broker.Options) { o.Login.Chain = links }
}

func TestTokenExpiresInEveryChain(t *testing.T) {
	for name, p := range protocols {
		for _, authz := range []auth.Source{tokens, storedUsers, {Name: "http", Backend: backend{}}} {
			for _, renewal := range []string{"", validToken, forgedToken, "garbage"} {
				if renewal != "" && p.renew == nil {
					continue
				}
				t.Run(fmt.Sprint(name, " ", authz.Name, " ", renewal), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						newScene(t, p, withChain(auth.Link{Authn: tokens, Authz: authz})).outliveToken(renewal)
					})
				})
			}
		}
	}
}

// outliveToken keeps a connection for longer than its first token, and then its second, is valid.
func (s *scene) outliveToken(renewal string) {
	c := s.dial(s.connect(validToken))
	c.wait(verifyTime)
	c.wait(40 * time.Second)
	s.want("before the expiry", 1, 0)
	if renewal != "" {
		c.send(s.renew(renewal))
		c.wait(verifyTime)
	}
	c.waitAndIgnoreClose(20 * time.Second)
	if renewal == validToken {
		s.want("after the renewal", 1, 0)
		c.waitAndIgnoreClose(40 * time.Second)
	}
	s.want("after the expiry", 0, 0)
}

func (c *client) waitAndIgnoreClose(d time.Duration) {
	c.wait(d)
	c.wait(0) // the close timeout starts with a tick
	c.wait(session.DefaultCloseTimeout + time.Second)
}

func TestRenewedTokenKeepsStoredPermissions(t *testing.T) {
	for name, p := range protocols {
		if p.renew == nil {
			continue
		}
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScene(t, p, withChain(auth.Link{Authn: tokens, Authz: storedUsers}))
				c := s.dial(s.connect(validToken))
				c.wait(verifyTime)
				c.send(s.renew(validToken))
				c.wait(verifyTime)
				s.broker.Users().ClearPermissions("guest", "/")
				c.send(s.message())
				c.wait(time.Second)
				c.lose()
				s.want("after the revocation", 0, 0)
			})
		})
	}
}

func TestOutageThrottlesNamesButNoAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		down := auth.Source{Name: "ldap", Backend: backend{errors.New("down")}}
		s := newScene(t, protocol{}, withChain(auth.Link{Authn: storedUsers, Authz: storedUsers}, auth.Link{Authn: down, Authz: down}))
		throttled := func(name, password string) bool {
			_, e := s.broker.Authenticate(name, password, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
			return e != nil && e.Kind == broker.LoginLimited
		}
		for i := range 130 {
			if throttled(fmt.Sprint("user", i), "right") {
				t.Fatalf("user %d is throttled", i)
			}
		}
		if throttled("guest", "guest") {
			t.Error("the stored user is throttled")
		}
		for i := range 20 {
			throttled("guest", fmt.Sprint("guess", i))
		}
		if !throttled("guest", "guest") {
			t.Error("a stored password can be guessed during the outage")
		}
	})
}
