package access

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/broker/internal/base"
	"github.com/firemq/firemq/internal/must"
)

// testClient is a Client whose reader is the test.
type testClient struct {
	Rights
	posted   chan func()
	closed   chan *base.Error
	rechecks int
}

func (c *testClient) Close(e *base.Error)  { c.closed <- e }
func (c *testClient) Wait(work func())     { work() }
func (c *testClient) Poster() func(func()) { return func(work func()) { c.posted <- work } }
func (c *testClient) Recheck()             { c.rechecks++ }

// runPosted waits for posted work and runs it.
func (c *testClient) runPosted() { (<-c.posted)() }

func connect(t *testing.T, a *Authenticator, u *User) *testClient {
	t.Helper()
	c := &testClient{posted: make(chan func(), 1), closed: make(chan *base.Error, 1)}
	c.Init(a, c, &base.ConnInfo{VHost: "prod"}, u)
	t.Cleanup(c.Stop)
	succeed(t, c.Load())
	return c
}

func connectAlice(t *testing.T, a *Authenticator) *testClient {
	t.Helper()
	u, e := a.Login("alice", "secret", &base.ConnInfo{Remote: local})
	succeed(t, e)
	return connect(t, a, u)
}

func succeed(t *testing.T, e *base.Error) {
	t.Helper()
	if e != nil {
		t.Fatal(e)
	}
}

func TestChangesOfStoredUsersApplyAtOnce(t *testing.T) {
	a := newAuthenticator(t, LoginOptions{})
	must.Get(a.users.SetPermissions(auth.Permission{User: "alice", VHost: "prod", Read: "^q$"}))(t)
	c := connectAlice(t, a)
	succeed(t, c.AllowQueue(auth.Read, "q"))
	version := c.Version()

	a.users.ClearPermissions("alice", "prod")
	e := c.AllowQueue(auth.Read, "q")
	if e == nil || !e.IsDenial() || e.Text != "read access to queue 'q' in vhost 'prod' refused for user 'alice'" {
		t.Errorf("after the revocation: %#v", e)
	}
	if c.Version() == version {
		t.Error("the version did not change")
	}
	must.Succeed(t, a.users.SetTags("alice", auth.KafkaOnlyTag))
	if !c.HasTag(auth.KafkaOnlyTag) || c.CheckProtocol() == nil {
		t.Error("the new tag does not apply")
	}
}

func TestUnrestrictedIsNotAName(t *testing.T) {
	for u, want := range map[*User]bool{Unrestricted: true, UserOf(new(auth.User)): false} {
		var r Rights
		r.Init(newAuthenticator(t, LoginOptions{}), nil, new(base.ConnInfo), u)
		if got := r.Permits(OnQueue(auth.Configure, "q")); got != want {
			t.Errorf("Permits = %t, want %t", got, want)
		}
	}
}

func TestRefreshReplacesScopesAndExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		token := func(name, scope string, lifetime time.Duration) *auth.User {
			return auth.TokenUser(name, []string{scope}, start.Add(lifetime))
		}
		c := connect(t, newAuthenticator(t, LoginOptions{}), UserOf(token("app", "read:prod/old", time.Minute)))
		version := c.Version()
		if c.Refresh(token("other", "read:prod/new", time.Hour)) == nil || c.Refresh(token("app", "read:test/new", time.Hour)) == nil {
			t.Error("accepted a token for another user or vhost")
		}
		succeed(t, c.AllowQueue(auth.Read, "old"))
		succeed(t, c.Refresh(token("app", "read:prod/new", time.Hour)))
		succeed(t, c.AllowQueue(auth.Read, "new"))
		if c.Permits(OnQueue(auth.Read, "old")) || c.Version() == version {
			t.Error("the old scope still applies")
		}
		e := <-c.closed
		if e.Kind != base.ConnectionForced || time.Since(start) != time.Hour {
			t.Errorf("closed after %v with %#v", time.Since(start), e)
		}
	})
}

// testBackend gives the same response to every request.
type testBackend struct {
	calls int
	deny  bool
	err   error
}

func (b *testBackend) Login(context.Context, auth.Login) (auth.Account, error) {
	return auth.Account{Authorizer: b}, nil
}

func (b *testBackend) Allows(context.Context, auth.Request) (bool, error) {
	b.calls++
	return !b.deny, b.err
}

func connectBackend(t *testing.T, b *testBackend, ttl time.Duration) *testClient {
	source := auth.Source{Name: "test", Backend: b}
	return connectAlice(t, newAuthenticator(t, LoginOptions{Chain: []auth.Link{{Authn: source, Authz: source}}, PermissionTTL: ttl}))
}

func TestBackendDecisionsExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backend := new(testBackend)
		c := connectBackend(t, backend, time.Minute)
		check := func(wantCalls int) {
			t.Helper()
			succeed(t, c.AllowKey(auth.Write, "amq.topic", "key"))
			succeed(t, c.AllowQueue(auth.Write, "stream"))
			if backend.calls != wantCalls {
				t.Errorf("%d calls, want %d", backend.calls, wantCalls)
			}
		}
		check(4) // the vhost, the exchange, the topic and the queue
		check(4)
		start, version := time.Now(), c.Version()
		c.runPosted()
		if time.Since(start) > time.Minute || c.rechecks != 1 || c.Version() == version {
			t.Errorf("expired after %v with %d rechecks, version %d -> %d", time.Since(start), c.rechecks, version, c.Version())
		}
		check(8)
	})
}

func TestBackendDecisionsAreBounded(t *testing.T) {
	c := connectBackend(t, new(testBackend), 0)
	for i := range 10_000 {
		succeed(t, c.AllowQueue(auth.Write, fmt.Sprint(i)))
	}
	if n := len(c.backend.allowed); n > maxDecisionMemory/decisionMemory {
		t.Errorf("the connection remembers %d decisions", n)
	}
}

func TestBackendFailureIsNoDenial(t *testing.T) {
	for _, backend := range []*testBackend{{deny: true}, {err: errors.New("timeout")}} {
		c, op := connectBackend(t, backend, 0), OnQueue(auth.Read, "q")
		if e := c.Allow(op); e == nil || e.IsDenial() != backend.deny {
			t.Errorf("%+v: Allow returned %#v", backend, e)
		}
		c.AskAgain(map[auth.Operation]bool{op: true}, func(permits func(auth.Operation) bool, done func()) {
			if permits(op) == backend.deny {
				t.Errorf("%+v: the consumer continues: %t", backend, permits(op))
			}
			done()
		})
		c.runPosted()
		*backend = testBackend{}
		succeed(t, c.Allow(op)) // the refusal was not cached
	}
}
