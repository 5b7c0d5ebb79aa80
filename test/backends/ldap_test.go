package backends_test

import (
	"encoding/base64"
	"io"
	"maps"
	"net"
	"net/http"
	"sync"
	"testing"

	"github.com/go-ldap/ldap/v3"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/testca"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// relay forwards to target, or accepts and never responds if target is empty. drop closes its
// connections.
func relay(t *testing.T, target string) (address string, drop func()) {
	listener := must.Get(net.Listen("tcp", brokertest.AnyPort))(t)
	var mu sync.Mutex
	var open []net.Conn
	drop = func() {
		mu.Lock()
		defer mu.Unlock()
		for _, c := range open {
			c.Close()
		}
	}
	t.Cleanup(func() {
		listener.Close()
		drop()
	})
	go func() {
		for c, err := listener.Accept(); err == nil; c, err = listener.Accept() {
			mu.Lock()
			open = append(open, c)
			if target != "" {
				server, err := net.Dial("tcp", target)
				if err != nil {
					t.Error(err)
					mu.Unlock()
					return
				}
				open = append(open, server)
				go io.Copy(c, server)
				go io.Copy(server, c)
			}
			mu.Unlock()
		}
	}()
	return listener.Addr().String(), drop
}

func TestHungDirectoryIsBounded(t *testing.T) {
	t.Parallel()
	hung, _ := relay(t, "")
	for _, mode := range []string{"off", "ldaps", "starttls"} {
		s := start(t, flags{"auth-backends": "ldap,internal", "ldap-servers": hung, "ldap-tls": mode, "ldap-timeout": "100ms"})
		want(t, mode, s.amqp("reader", "/", nothing), noLogin)
		s.wantLog(t, `login refused.*backend ldap failed: no response within 100ms`)
		want(t, "the next backend", s.amqp("guest", "/", nothing), ok)
	}
}

func TestInteropLDAP(t *testing.T) {
	t.Parallel()
	ca := testca.New(t, "ca")
	d := startDirectory(t, ca)
	with := func(extra flags) *site {
		f := flags{"auth-backends": "ldap", "ldap-servers": d.address(), "ldap-user-dn-pattern": "uid=${username}," + people}
		maps.Copy(f, extra)
		return start(t, f)
	}
	const userExists = `{exists, "${user_dn}"}`
	const special = "last, first (x)*"
	lookup := flags{"ldap-user-dn-pattern": "", "ldap-lookup-attribute": "uid", "ldap-lookup-base": people, "ldap-lookup-bind": "anonymous"}
	writers := `{in_group_nested, "` + group("writers") + `"}`

	t.Run("names are escaped", func(t *testing.T) {
		s := with(flags{"ldap-vhost-query": writers, "ldap-group-base": groups})
		want(t, "special characters", s.amqp(special, "/", nothing), ok)
		s = with(flags{"ldap-resource-query": `{match, "${name}", "^${username}$"}`})
		want(t, "DN", s.amqp("former,ou=retired:former", "/", nothing), noLogin)
		want(t, "own name", s.amqp("a.c", "/", declare("a.c")), ok)
		want(t, "regular expression", s.amqp("a.c", "/", declare("abc")), denied)
		s = with(lookup)
		want(t, "lookup", s.amqp("former", "/", nothing), ok)
		want(t, "lookup with special characters", s.amqp(special, "/", nothing), ok)
		want(t, "filter", s.amqp("form*:former", "/", nothing), noLogin)
		want(t, "a DN as the name", with(flags{"ldap-user-dn-pattern": ""}).amqp(person("reader")+":reader", "/", nothing), ok)
	})
	t.Run("an empty password never binds", func(t *testing.T) {
		c := must.Get(ldap.DialURL("ldap://" + d.address()))(t)
		defer c.Close()
		want(t, "the directory's own response", c.UnauthenticatedBind(person("admin")), nil)
		for _, s := range []*site{with(nil), with(lookup)} {
			want(t, "AMQP", s.amqp("admin:", "/", nothing), noLogin)
			for _, login := range []string{"admin:", "admin:\x00", ":admin"} {
				api := s.apiAs("")
				api.Header = http.Header{"Authorization": {"Basic " + base64.StdEncoding.EncodeToString([]byte(login))}}
				_, body := api.Request("GET", "/api/whoami", nil)
				want(t, login, body, `{"error":"not_authorized","reason":"Not_Authorized"}`)
			}
		}
	})
	t.Run("servers fail over", func(t *testing.T) {
		hung, _ := relay(t, "")
		working, drop := relay(t, d.address())
		s := with(flags{"ldap-servers": hung + "," + working, "ldap-timeout": "3s"})
		want(t, "second server", s.amqp("reader", "/", declare("q")), ok)
		drop()
		want(t, "after the server closed its connections", s.amqp("reader", "/", declare("q")), ok)
		want(t, "failures", s.logged("backend failed"), false)
	})
	t.Run("certificates are verified", func(t *testing.T) {
		for mode, port := range map[string]string{"ldaps": d.tlsPort, "starttls": d.port} {
			f := flags{"ldap-tls": mode, "ldap-servers": "127.0.0.1", "ldap-port": port, "ldap-tls-ca": ca.CertFile}
			want(t, mode, with(f).amqp("reader", "/", nothing), ok)
			f["ldap-tls-ca"] = testca.New(t, "other").CertFile
			s := with(f)
			want(t, mode+" with another CA", s.amqp("reader", "/", nothing), noLogin)
			s.wantLog(t, "backend failed.*unknown authority")
		}
	})
	t.Run("a wrong service password is named", func(t *testing.T) {
		s := with(flags{"ldap-other-bind": rootDN, "ldap-other-password": "hunter2", "ldap-vhost-query": userExists})
		want(t, "vhost", s.amqp("reader", "/", nothing), noVHost)
		s.wantLog(t, "backend failed.*check ldap.other_bind")
		want(t, "password in the log", s.logged("hunter2"), false)
	})
	t.Run("a new password replaces the old one", func(t *testing.T) {
		c := must.Get(with(flags{"ldap-resource-query": userExists}).dial("mixed", "/"))(t)
		defer c.Close()
		d.setPassword("mixed", "new")
		want(t, "old password", outcome(declare("a")(must.Get(c.Channel())(t)), "ACCESS_REFUSED"), denied)
		must.Succeed(t, c.UpdateSecret("new", ""))
		must.Succeed(t, c.UpdateSecret("wrong", ""))
		want(t, "new password", declare("a")(must.Get(c.Channel())(t)), nil)
	})
	t.Run("a password change does not lock the account", func(t *testing.T) {
		for user, extra := range map[string]flags{
			"direct": {},
			"cached": {"auth-backends": "cache", "auth-cache-backend": "ldap", "auth-cache-refusals": "true", "auth-cache-ttl": "1h"},
		} {
			d.addPerson(user, "pwdPolicySubentry", lockout)
			extra["ldap-resource-query"] = userExists
			s := with(extra)
			old := []*amqp.Connection{must.Get(s.dial(user, "/"))(t), must.Get(s.dial(user, "/"))(t)}
			d.setPassword(user, "new")
			for _, c := range old {
				for _, queue := range []string{"a", "b", "c"} {
					want(t, user+" with the old password", outcome(declare(queue)(must.Get(c.Channel())(t)), "ACCESS_REFUSED"), denied)
				}
				c.Close()
			}
			want(t, user+" with the new password", s.amqp(user+":new", "/", declare("a")), ok)
		}
	})
	t.Run("searches are paged where that is allowed", func(t *testing.T) {
		s := with(flags{"ldap-vhost-query": `{in_group_nested, "` + group("auditors") + `"}`, "ldap-group-base": groups})
		want(t, "paged", s.amqp("paged", "/", nothing), ok)
		want(t, "unpaged", s.amqp("unpaged", "/", nothing), ok)
		want(t, "limited", s.amqp("limited", "/", nothing), noVHost)
		s.wantLog(t, "LDAP query is incomplete.*user=limited.*Size Limit Exceeded")
		want(t, "failures", s.logged("backend failed"), false)
	})
	t.Run("leaving a group cancels consumers", func(t *testing.T) {
		s := with(flags{"ldap-vhost-query": writers, "ldap-group-base": groups, "auth-permission-ttl": "50ms"})
		ch := must.Get(must.Get(s.dial("writer", "/"))(t).Channel())(t)
		must.Succeed(t, declare("q")(ch))
		cancelled := ch.NotifyCancel(make(chan string, 1))
		must.Get(ch.Consume("q", "tag", true, false, false, false, nil))(t)
		change := ldap.NewModifyRequest(group("team"), nil)
		change.Delete("member", []string{person("writer")})
		must.Succeed(t, d.root.Modify(change))
		want(t, "cancelled consumer", must.Receive(t, cancelled), "tag")
		must.Eventually(t, "a refused declaration", func() bool { return declare("q")(ch) != nil })
	})
}
