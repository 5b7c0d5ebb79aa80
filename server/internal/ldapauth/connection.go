package ldapauth

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/go-ldap/ldap/v3"
)

// pageSize is below the default limits of OpenLDAP and Active Directory.
const pageSize = 500

var errCredentials = errors.New("bind failed")

// connection serves one call at a time, because a bind changes its identity.
type connection struct {
	server    *server
	anonymous bool // it is never bound

	socket net.Conn // nil until the first call
	conn   *ldap.Conn
	expiry *time.Timer // while it is idle
}

// run connects if necessary and calls f. usable is false if the connection has failed or ctx ended.
func (c *connection) run(ctx context.Context, o *Options, f func() error) (usable bool, err error) {
	fresh := c.socket == nil
	if fresh {
		c.socket, err = o.dial(ctx, "tcp", c.server.address)
		if err != nil {
			return false, err
		}
	}
	// The library takes no context, and its own timeout does not cover TLS handshakes or writes.
	stop := context.AfterFunc(ctx, func() { c.socket.Close() })
	if fresh {
		err = c.start(o)
	}
	if err == nil {
		err = f()
		usable = !isConnectionError(err)
	}
	interrupted := !stop()
	if interrupted {
		return false, errors.New("timeout")
	}
	return usable, err
}

func (c *connection) start(o *Options) error {
	if o.TLS == nil {
		c.conn = ldap.NewConn(c.socket, false)
		c.conn.Start()
		return nil
	}
	config := o.TLS.Clone()
	if config.ServerName == "" {
		config.ServerName, _, _ = net.SplitHostPort(c.server.address)
	}
	if o.StartTLS {
		c.conn = ldap.NewConn(c.socket, false)
		c.conn.Start()
		return c.conn.StartTLS(config)
	}
	secured := tls.Client(c.socket, config)
	err := secured.Handshake()
	if err != nil {
		return err
	}
	c.conn = ldap.NewConn(secured, true)
	c.conn.Start()
	return nil
}

// bind returns errCredentials if the directory refuses the account or its password.
func (c *connection) bind(as Bind) error {
	err := c.conn.Bind(as.DN, as.Password)
	c.server.note(err)
	switch {
	case err == nil:
		return nil
	case ldap.IsErrorAnyOf(err, ldap.LDAPResultInvalidCredentials, ldap.LDAPResultInvalidDNSyntax, ldap.LDAPResultNoSuchObject):
		return fmt.Errorf("%w: invalid credentials", errCredentials)
	// FreeIPA and 389 Directory Server have their own results for these states.
	case ldap.IsErrorAnyOf(err, ldap.LDAPResultUnwillingToPerform, ldap.LDAPResultConstraintViolation, ldap.LDAPResultInappropriateAuthentication):
		return fmt.Errorf("%w: the account is disabled, locked or has no password: %v", errCredentials, err)
	}
	return fmt.Errorf("bind failed: %w", err)
}

// search also returns the entries that arrived before an error.
func (c *connection) search(base string, scope int, filter, attribute string) ([]*ldap.Entry, error) {
	request := ldap.SearchRequest{
		BaseDN: base, Scope: scope, DerefAliases: ldap.DerefAlways, Filter: filter, Attributes: []string{attribute},
	}
	var result *ldap.SearchResult
	var err error
	paged := scope != ldap.ScopeBaseObject
	if paged {
		result, err = c.conn.SearchWithPaging(new(request), pageSize) // RFC 2696
	}
	// OpenLDAP sends this result if paging is disabled or limited to smaller pages.
	if !paged || ldap.IsErrorWithCode(err, ldap.LDAPResultAdminLimitExceeded) {
		result, err = c.conn.Search(&request)
	}
	c.server.note(err)
	if result == nil {
		return nil, err
	}
	return result.Entries, err
}

// isConnectionError reports whether another connection or server might succeed. The library returns
// some network errors without a type.
func isConnectionError(err error) bool {
	if err == nil || errors.Is(err, errCredentials) {
		return false
	}
	e, ok := errors.AsType[*ldap.Error](err)
	return !ok || e.ResultCode >= ldap.ErrorNetwork || e.ResultCode == ldap.LDAPResultBusy || e.ResultCode == ldap.LDAPResultUnavailable
}

func (c *connection) close() {
	if c.socket != nil {
		c.socket.Close()
	}
	if c.conn != nil {
		c.conn.Close()
	}
}
