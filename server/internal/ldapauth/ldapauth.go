// Package ldapauth checks logins and permissions against an LDAP directory, with the settings and
// the query language of RabbitMQ's LDAP backend.
package ldapauth

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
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
}

// Backend is an auth.Backend. The caller bounds the duration and the number of concurrent calls.
type Backend struct {
	opt  Options
	pool pool
}

// New returns a backend that connects on demand.
func New(o Options) *Backend {
	o.UserDNPattern = cmp.Or(o.UserDNPattern, "${username}")
	o.UserBindPattern = cmp.Or(o.UserBindPattern, o.UserDNPattern)
	o.GroupBase = cmp.Or(o.GroupBase, o.LookupBase)
	b := &Backend{opt: o}
	b.pool.opt = &b.opt
	return b
}

// Close closes the connections. Those in use close when their call ends.
func (b *Backend) Close() { b.pool.close() }

// account is a user that has logged in.
type account struct {
	b    *Backend
	dn   string
	bind Bind // for its queries
}

// Login implements auth.Backend.
func (b *Backend) Login(ctx context.Context, l auth.Login) (auth.Account, error) {
	// A server takes a bind with an empty name or password for an anonymous one, which succeeds.
	// Some servers cut strings at a NUL.
	switch {
	case l.User == "" || !utf8.ValidString(l.User) || strings.ContainsRune(l.User, 0):
		return auth.Account{}, auth.Refuse(l.User, "the name is not valid for LDAP")
	case !l.Certified && (l.Password == "" || strings.ContainsRune(l.Password, 0)):
		return auth.Account{}, auth.Refuse(l.User, "the password is empty or contains NUL")
	case l.Certified && b.opt.OtherBind == (Bind{}):
		return auth.Account{}, auth.Refuse(l.User, "LDAP cannot bind as a user without a password; set ldap.other_bind")
	}
	vars := userVariables(l.User)
	dn, err := b.authenticate(ctx, l, vars)
	if err != nil {
		return auth.Account{}, err
	}
	a := &account{b, dn, cmp.Or(b.opt.OtherBind, Bind{dn, l.Password})}
	vars["user_dn"] = dn
	if l.VHost != "" {
		vars["vhost"] = l.VHost
	}
	result := auth.Account{Authorizer: a}
	if len(b.opt.Tags) == 0 && !l.Certified {
		return result, nil
	}
	as := a.bind
	if b.opt.OtherBind == (Bind{}) && !b.looksUpFirst() {
		as.DN = vars.fillDN(b.opt.UserBindPattern)
	}
	err = b.pool.with(ctx, as, func(c *ldap.Conn) error {
		result.Tags = nil
		for _, tag := range b.opt.Tags {
			has, err := tag.Query.holds(&evaluation{c, vars, b.opt.GroupBase})
			if err != nil {
				return err
			}
			if has {
				result.Tags = append(result.Tags, tag.Name)
			}
		}
		return nil
	})
	return result, explain(err, "ldap.other_bind")
}

func (b *Backend) looksUpFirst() bool {
	return b.opt.LookupAttribute != "" && b.opt.LookupBind != (Bind{})
}

// authenticate checks the password, if there is one, and returns the user's DN.
func (b *Backend) authenticate(ctx context.Context, l auth.Login, vars variables) (dn string, err error) {
	dn = vars.fillDN(b.opt.UserDNPattern)
	reason := "LDAP bind failed: invalid credentials"
	lookUp := func(c *ldap.Conn) error {
		filter := equalityFilter(b.opt.LookupAttribute, vars.fill(b.opt.UserDNPattern, nil))
		found, err := search(c, b.opt.LookupBase, ldap.ScopeWholeSubtree, filter, noAttributes)
		if err != nil {
			return fmt.Errorf("cannot look up the user below ldap.lookup_base: %w", err)
		}
		if len(found) == 1 {
			dn = found[0].DN
		} else {
			reason = fmt.Sprintf("LDAP bind failed: %d entries below ldap.lookup_base match the user", len(found))
		}
		return nil
	}
	nothing := func(*ldap.Conn) error { return nil }
	user, then := Bind{vars.fillDN(b.opt.UserBindPattern), l.Password}, nothing
	switch {
	case l.Certified && (b.opt.LookupAttribute == "" || b.looksUpFirst()): // RabbitMQ looks nothing up
		return dn, nil
	case l.Certified:
		err = b.pool.with(ctx, b.opt.OtherBind, lookUp)
		return dn, explain(err, "ldap.other_bind")
	case b.looksUpFirst():
		if err := b.pool.with(ctx, b.opt.LookupBind, lookUp); err != nil {
			return "", explain(err, "ldap.lookup_bind")
		}
		user.DN = dn
	case b.opt.LookupAttribute != "":
		then = lookUp
	}
	err = b.pool.with(ctx, user, then)
	if errors.Is(err, errCredentials) {
		return "", auth.Refuse(l.User, reason)
	}
	return dn, err
}

func explain(err error, setting string) error {
	if errors.Is(err, errCredentials) {
		return fmt.Errorf("%w; check %s and its password", err, setting)
	}
	return err
}

// Allows implements auth.Authorizer.
func (a *account) Allows(ctx context.Context, r auth.Request) (allowed bool, err error) {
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
	err = a.b.pool.with(ctx, a.bind, func(c *ldap.Conn) (err error) {
		allowed, err = query.holds(&evaluation{c, vars, a.b.opt.GroupBase})
		return err
	})
	if errors.Is(err, errCredentials) && a.b.opt.OtherBind == (Bind{}) {
		return false, nil // the user is gone or has another password
	}
	return allowed, explain(err, "ldap.other_bind")
}
