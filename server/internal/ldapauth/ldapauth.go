// Package ldapauth checks logins and permissions against an LDAP directory, with the settings and
// the query language of RabbitMQ's LDAP backend.
package ldapauth

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/go-ldap/ldap/v3"

	"github.com/firemq/firemq/broker/auth"
)

// Anonymous is the Bind.DN for operations without a bind.
const Anonymous = "anonymous"

// Bind is the identity for searches. The zero value is that of the user who logs in.
type Bind struct{ DN, Password string }

// Options configure a Backend.
type Options struct {
	Servers     []string    // host:port
	TLS         *tls.Config // nil for plaintext
	StartTLS    bool
	IdleTimeout time.Duration

	UserDNPattern, UserBindPattern string
	LookupAttribute, LookupBase    string
	GroupBase                      string
	LookupBind, OtherBind          Bind

	VHost, Resource, Topic Query
	Tags                   []Tag

	Log *slog.Logger // told of queries that exceed a limit

	dial func(ctx context.Context, network, address string) (net.Conn, error) // replaced by tests
}

// Backend is an auth.Backend. The caller bounds the duration and the number of concurrent calls.
type Backend struct {
	opt           Options
	pool          *pool
	lookup, other *credential // nil if the user's own is used
	users         credentials
}

// New returns a backend that connects on demand.
func New(o Options) *Backend {
	o.UserDNPattern = cmp.Or(o.UserDNPattern, "${username}")
	o.UserBindPattern = cmp.Or(o.UserBindPattern, o.UserDNPattern)
	o.GroupBase = cmp.Or(o.GroupBase, o.LookupBase)
	if o.dial == nil {
		o.dial = new(net.Dialer).DialContext
	}
	b := &Backend{opt: o}
	b.pool = newPool(&b.opt)
	if o.OtherBind != (Bind{}) {
		b.other = &credential{Bind: o.OtherBind, service: true}
	}
	if o.LookupAttribute != "" && o.LookupBind != (Bind{}) {
		b.lookup = &credential{Bind: o.LookupBind, service: true}
	}
	if b.lookup != nil && o.LookupBind == o.OtherBind {
		b.lookup = b.other
	}
	return b
}

// Close closes the connections. Those in use close when their call ends.
func (b *Backend) Close() { b.pool.close() }

// Login implements auth.Backend.
func (b *Backend) Login(ctx context.Context, l auth.Login) (auth.Account, error) {
	// A server takes a bind with an empty name or password for an anonymous one, which succeeds.
	// Some servers cut strings at a NUL.
	switch {
	case l.User == "" || !utf8.ValidString(l.User) || strings.ContainsRune(l.User, 0):
		return auth.Account{}, auth.Refuse(l.User, "the name is not valid for LDAP")
	case !l.Certified && (l.Password == "" || strings.ContainsRune(l.Password, 0)):
		return auth.Account{}, auth.Refuse(l.User, "the password is empty or contains NUL")
	case l.Certified && b.other == nil:
		return auth.Account{}, auth.Refuse(l.User, "LDAP cannot bind as a user without a password; set ldap.other_bind")
	}
	vars := userVariables(l.User)
	dn, err := b.authenticate(ctx, l, vars)
	if err != nil {
		return auth.Account{}, err
	}
	a := &account{b, dn, b.other}
	tagsAs := b.other
	if b.other == nil {
		a.credential = b.accepted(Bind{dn, l.Password})
		tagsAs = a.credential
	}
	vars["user_dn"] = dn
	if l.VHost != "" {
		vars["vhost"] = l.VHost
	}
	if b.other == nil && b.lookup == nil {
		tagsAs = b.accepted(Bind{vars.fillDN(b.opt.UserBindPattern), l.Password})
	}
	tags, err := b.tags(nil, vars)
	// A certificate login has not reached the directory yet, and must fail while that is down.
	if err == errOffline || l.Certified {
		err = b.pool.as(ctx, tagsAs, func(c *connection) (err error) {
			tags, err = b.tags(c, vars)
			return err
		})
	}
	if errors.Is(err, errCredentials) && b.other == nil {
		return auth.Account{}, auth.Refuse(l.User, "LDAP "+err.Error())
	}
	return auth.Account{Tags: tags, Authorizer: a}, explain(err, "ldap.other_bind")
}

// accepted returns the credential of a user whose login has just proved the password.
func (b *Backend) accepted(user Bind) *credential {
	c := b.users.get(user)
	c.record(nil)
	return c
}

func (b *Backend) tags(c *connection, vars variables) (tags []string, _ error) {
	for _, tag := range b.opt.Tags {
		has, err := b.evaluate(tag.Query, c, vars)
		if ldap.IsErrorWithCode(err, ldap.LDAPResultTimeLimitExceeded) {
			b.warnIncomplete(vars, err)
		} else if err != nil {
			return nil, err
		}
		if has {
			tags = append(tags, tag.Name)
		}
	}
	return tags, nil
}

// evaluate returns errOffline if the query needs a search and c is nil.
func (b *Backend) evaluate(q Query, c *connection, vars variables) (bool, error) {
	holds, err := q.holds(&evaluation{c, vars, b.opt.GroupBase})
	if errors.Is(err, errIncomplete) {
		b.warnIncomplete(vars, err)
		return false, nil
	}
	return holds, err
}

func (b *Backend) warnIncomplete(vars variables, reason error) {
	b.opt.Log.Warn("LDAP query is incomplete and grants nothing", "user", fmt.Sprintf("%.255s", vars["username"]), "error", reason)
}

// authenticate checks the password, if there is one, and returns the user's DN.
func (b *Backend) authenticate(ctx context.Context, l auth.Login, vars variables) (dn string, err error) {
	dn = vars.fillDN(b.opt.UserDNPattern)
	matches := 0
	lookUp := func(c *connection) error {
		filter := equalityFilter(b.opt.LookupAttribute, vars.fill(b.opt.UserDNPattern, nil))
		found, err := c.search(b.opt.LookupBase, ldap.ScopeWholeSubtree, filter, noAttributes)
		matches = len(found)
		if err != nil && matches < 2 {
			return fmt.Errorf("cannot look up the user below ldap.lookup_base: %w", err)
		}
		if matches == 1 {
			dn = found[0].DN
		}
		return nil
	}
	user := Bind{vars.fillDN(b.opt.UserBindPattern), l.Password}
	switch {
	case l.Certified && (b.opt.LookupAttribute == "" || b.lookup != nil): // RabbitMQ looks nothing up
		return dn, nil
	case l.Certified:
		err = b.pool.as(ctx, b.other, lookUp)
		return dn, explain(err, "ldap.other_bind")
	case b.lookup != nil:
		err = b.pool.as(ctx, b.lookup, lookUp)
		if err != nil {
			return "", explain(err, "ldap.lookup_bind")
		}
		if matches != 1 { // a bind with the name itself would admit a DN outside the base
			return "", auth.Refuse(l.User, fmt.Sprintf("LDAP bind failed: %d entries below ldap.lookup_base match the user", matches))
		}
		user.DN = dn
	}
	// A login always binds, because a refused password may have become valid again.
	err = b.pool.with(ctx, false, func(_ context.Context, c *connection) error {
		err := c.bind(user)
		if err != nil || b.opt.LookupAttribute == "" || b.lookup != nil {
			return err
		}
		return lookUp(c)
	})
	if errors.Is(err, errCredentials) {
		b.users.get(user).record(err)
		return "", auth.Refuse(l.User, "LDAP "+err.Error())
	}
	return dn, err
}

func explain(err error, setting string) error {
	if errors.Is(err, errCredentials) {
		return fmt.Errorf("%w; check %s and its password", err, setting)
	}
	return err
}

// account is a user that has logged in.
type account struct {
	b          *Backend
	dn         string
	credential *credential // for its queries
}

// Decide implements authbackend.LocalAuthorizer.
func (a *account) Decide(r auth.Request) (allowed, decided bool) {
	query, vars := a.query(r)
	allowed, err := a.b.evaluate(query, nil, vars)
	return allowed, err == nil || !a.credential.service && a.credential.refused() != nil
}

// Allows implements auth.Authorizer.
func (a *account) Allows(ctx context.Context, r auth.Request) (bool, error) {
	allowed, decided := a.Decide(r)
	if decided {
		return allowed, nil
	}
	query, vars := a.query(r)
	err := a.b.pool.as(ctx, a.credential, func(c *connection) (err error) {
		allowed, err = a.b.evaluate(query, c, vars)
		return err
	})
	if errors.Is(err, errCredentials) && !a.credential.service {
		return false, nil // the user is gone, disabled or has another password
	}
	return allowed, explain(err, "ldap.other_bind")
}

func (a *account) query(r auth.Request) (Query, variables) {
	vars := userVariables(r.User)
	vars["user_dn"], vars["vhost"] = a.dn, r.VHost
	query, clientID := a.b.opt.VHost, "client_id"
	if r.Resource != auth.VHost {
		query = a.b.opt.Resource
		vars["resource"], vars["name"], vars["permission"] = r.Resource.String(), r.Name, r.Right.String()
	}
	if r.Resource == auth.Topic {
		query, clientID = a.b.opt.Topic, "variable_map.client_id"
		vars["routing_key"] = r.Key
	}
	if r.ClientID != "" {
		vars[clientID] = r.ClientID
	}
	return query, vars
}
