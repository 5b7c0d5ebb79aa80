package ldapauth

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"testing"
	"time"

	ber "github.com/go-asn1-ber/asn1-ber"
	"github.com/go-ldap/ldap/v3"

	"github.com/firemq/firemq/broker/auth"
)

const callTimeout = 8 * time.Second

// directory is a set of servers in memory, for tests with a fake clock. Its fields may change
// between calls.
type directory struct {
	bindResult             func(dn, password string) int // nil: the password must be "right"
	search                 func(searchRequest) ([]*ldap.Entry, int)
	bindDelay, searchDelay time.Duration
	hung, hungBinds        map[string]bool // by address

	mu    sync.Mutex
	binds map[string]int // by password
}

type searchRequest struct{ base, filter, attribute string }

// open returns a backend with the queries, whose user names are DNs.
func (d *directory) open(t *testing.T, o Options, vhostQuery, tagQueries string) *Backend {
	var errs [2]error
	o.VHost, errs[0] = ParseQuery(vhostQuery)
	o.Tags, errs[1] = ParseTags(tagQueries)
	if err := errors.Join(errs[:]...); err != nil {
		t.Fatal(err)
	}
	if o.Servers == nil {
		o.Servers = []string{"a"}
	}
	o.IdleTimeout = time.Minute
	o.Log = slog.New(slog.DiscardHandler)
	o.dial = func(_ context.Context, _, address string) (net.Conn, error) {
		client, server := net.Pipe()
		go d.serve(server, address)
		return client, nil
	}
	d.binds = map[string]int{}
	b := New(o)
	t.Cleanup(func() {
		b.Close()
		<-time.After(time.Minute) // lets delayed responses end
	})
	return b
}

func (d *directory) bindsWith(password string) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.binds[password]
}

func (d *directory) serve(c net.Conn, address string) {
	defer c.Close()
	for {
		request, err := ber.ReadPacket(c)
		if err != nil {
			return
		}
		op := request.Children[1]
		send := func(tag ber.Tag, parts ...*ber.Packet) {
			response := fill(ber.Encode(ber.ClassApplication, ber.TypeConstructed, tag, nil, ""), parts...)
			c.Write(fill(ber.NewSequence(""), request.Children[0], response).Bytes())
		}
		finish := func(tag ber.Tag, code int) {
			send(tag, ber.NewInteger(ber.ClassUniversal, ber.TypePrimitive, ber.TagEnumerated, code, ""), text(""), text(""))
		}
		switch {
		case d.hung[address]:
		case op.Tag == ldap.ApplicationBindRequest && !d.hungBinds[address]:
			finish(ldap.ApplicationBindResponse, d.bind(op.Children[1].Data.String(), op.Children[2].Data.String()))
		case op.Tag == ldap.ApplicationSearchRequest:
			entries, code := d.find(op)
			for _, e := range entries {
				send(ldap.ApplicationSearchResultEntry, text(e.DN), attributes(e))
			}
			finish(ldap.ApplicationSearchResultDone, code)
		}
	}
}

func (d *directory) bind(dn, password string) int {
	d.mu.Lock()
	d.binds[password]++
	d.mu.Unlock()
	<-time.After(d.bindDelay) // on the clock of synctest
	switch {
	case d.bindResult != nil:
		return d.bindResult(dn, password)
	case password != "right":
		return ldap.LDAPResultInvalidCredentials
	}
	return ldap.LDAPResultSuccess
}

func (d *directory) find(op *ber.Packet) ([]*ldap.Entry, int) {
	<-time.After(d.searchDelay) // on the clock of synctest
	filter, _ := ldap.DecompileFilter(op.Children[6])
	r := searchRequest{op.Children[0].Data.String(), filter, op.Children[7].Children[0].Data.String()}
	if d.search == nil {
		return []*ldap.Entry{{DN: r.base}}, ldap.LDAPResultSuccess
	}
	return d.search(r)
}

func text(s string) *ber.Packet {
	return ber.NewString(ber.ClassUniversal, ber.TypePrimitive, ber.TagOctetString, s, "")
}

func fill(p *ber.Packet, children ...*ber.Packet) *ber.Packet {
	for _, child := range children {
		p.AppendChild(child)
	}
	return p
}

func attributes(e *ldap.Entry) *ber.Packet {
	list := ber.NewSequence("")
	for _, a := range e.Attributes {
		values := ber.Encode(ber.ClassUniversal, ber.TypeConstructed, ber.TagSet, nil, "")
		for _, v := range a.Values {
			values.AppendChild(text(v))
		}
		list.AppendChild(fill(ber.NewSequence(""), text(a.Name), values))
	}
	return list
}

// The outcomes of a call.
const (
	allowed = "allowed"
	refused = "refused"
	failed  = "failed"
)

func logIn(b *Backend, password string) (auth.Account, string) {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	a, err := b.Login(ctx, auth.Login{User: "uid=u", Password: password})
	_, isRefusal := errors.AsType[*auth.LoginError](err)
	switch {
	case isRefusal:
		return a, refused
	case err != nil:
		return a, failed
	}
	return a, allowed
}

func mustLogIn(t *testing.T, b *Backend) auth.Account {
	t.Helper()
	a, outcome := logIn(b, "right")
	if outcome != allowed {
		t.Fatal("login", outcome)
	}
	return a
}

func openVHost(a auth.Account) string {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	ok, err := a.Authorizer.Allows(ctx, auth.Request{User: "uid=u", VHost: "/"})
	switch {
	case err != nil:
		return failed
	case !ok:
		return refused
	}
	return allowed
}

func want[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}
