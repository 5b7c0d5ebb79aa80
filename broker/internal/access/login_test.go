package access

import (
	"fmt"
	"net"
	"testing"

	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/broker/internal/base"
	"github.com/firemq/firemq/internal/must"
)

// Addresses that the tests put into a ConnInfo. Nothing connects to them.
var (
	local  = &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}
	remote = &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)}
)

// newAuthenticator has a stopped clock, the user alice and the loopback user guest.
func newAuthenticator(t *testing.T, o LoginOptions) *Authenticator {
	users := auth.NewStore()
	must.Succeed(t, users.AddUser("alice", "secret"))
	must.Succeed(t, users.AddUser("guest", "guest"))
	users.SetLoopbackUsers("guest")
	return NewAuthenticator(&o, users, func() int64 { return 1 }, func() {})
}

func TestLogin(t *testing.T) {
	external := LoginOptions{Mechanisms: []string{"EXTERNAL"}, MechanismsForSASLOnly: true}
	for _, c := range []struct {
		name                     string
		options                  LoginOptions
		protocol, user, password string
		from                     net.Addr
		accepted                 bool
	}{
		{"valid", LoginOptions{}, "AMQP", "alice", "secret", remote, true},
		{"wrong password", LoginOptions{}, "AMQP", "alice", "wrong", remote, false},
		{"unknown user", LoginOptions{}, "AMQP", "bob", "secret", remote, false},
		{"local guest", LoginOptions{}, "AMQP", "guest", "guest", local, true},
		{"remote guest", LoginOptions{}, "AMQP", "guest", "guest", remote, false},
		{"tokens only", LoginOptions{NoStoredUsers: true}, "AMQP", "alice", "secret", local, false},
		{"disabled mechanism", external, "AMQP", "alice", "secret", local, false},
		{"protocol without SASL", external, "MQTT 5.0", "alice", "secret", local, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			a := newAuthenticator(t, c.options)
			_, e := a.Login(c.user, c.password, &base.ConnInfo{Protocol: c.protocol, Remote: c.from, Mechanism: "PLAIN"})
			if (e == nil) != c.accepted {
				t.Fatalf("Login returned %#v", e)
			}
			if e != nil && (e.Text != "login refused" || e.Cause == "") {
				t.Errorf("the reason must be only in the cause: %#v", e)
			}
			n := a.Logins()[c.protocol]
			if (n.Succeeded.Load() == 1) != c.accepted || (n.Failed.Load() == 1) == c.accepted {
				t.Errorf("counted %d successes and %d failures", n.Succeeded.Load(), n.Failed.Load())
			}
		})
	}
}

func TestFailedLoginsAreThrottled(t *testing.T) {
	a := newAuthenticator(t, LoginOptions{})
	for i := range 100 {
		a.Authenticate("alice", fmt.Sprint(i), remote)
	}
	if _, e := a.Authenticate("alice", "secret", remote); e == nil || e.Kind != base.LoginLimited {
		t.Errorf("same address: got %#v, want LoginLimited", e)
	}
	if _, e := a.Authenticate("alice", "secret", local); e != nil {
		t.Errorf("other address: %#v", e)
	}
}

func TestAnonymousLogin(t *testing.T) {
	a := newAuthenticator(t, LoginOptions{
		AnonymousMQTT:  Anonymous{User: "alice", Password: "secret"},
		AnonymousSTOMP: Anonymous{Off: true},
	})
	check := func(protocol string, from net.Addr, want string) {
		t.Helper()
		got := ""
		if u, e := a.LoginAnonymous(&base.ConnInfo{Protocol: protocol, Remote: from}); e == nil {
			got = u.Name()
		}
		if got != want {
			t.Errorf("%s from %v logged in as %q, want %q", protocol, from, got, want)
		}
	}
	check("AMQP", local, "guest")
	check("AMQP", remote, "")
	check("MQTT", remote, "alice")
	check("STOMP", local, "")
	must.Succeed(t, a.users.SetPassword("guest", "changed"))
	check("AMQP", local, "")
}
