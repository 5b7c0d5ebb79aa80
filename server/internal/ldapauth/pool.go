package ldapauth

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-ldap/ldap/v3"
)

var errCredentials = errors.New("bind failed: invalid credentials")

// pool keeps idle connections. A connection serves one call at a time, because a bind changes its
// identity. Anonymous calls use connections that have never been bound.
type pool struct {
	opt       *Options
	preferred atomic.Int64 // index of the server for new connections

	mu     sync.Mutex
	idle   []*connection // most recently used last
	closed bool
}

type connection struct {
	*ldap.Conn
	socket    net.Conn
	server    int
	anonymous bool
	expiry    *time.Timer // while it is idle
}

// with calls f on a connection that is bound as requested. It calls f again if a connection fails.
// Each server gets an equal share of the time, so one that hangs does not hide the others.
func (p *pool) with(ctx context.Context, as Bind, f func(*ldap.Conn) error) error {
	anonymous := as == Bind{DN: Anonymous}
	c, server := p.take(anonymous), int(p.preferred.Load())
	for left := len(p.opt.Servers); ; {
		reused := c != nil
		if reused {
			server = c.server
		} else {
			c = &connection{server: server, anonymous: anonymous}
		}
		usable, timedOut, err := p.attempt(ctx, left, c, as, f)
		if usable {
			p.preferred.Store(int64(server))
			p.put(c)
			return err
		}
		c.close()
		c = nil
		if errors.Is(ctx.Err(), context.Canceled) {
			return ctx.Err()
		}
		p.drop(func(idle *connection) bool { return idle.server == server })
		if reused && !timedOut { // the server may only have closed an idle connection
			continue
		}
		err = fmt.Errorf("%s: %w", p.opt.Servers[server], err)
		server = (server + 1) % len(p.opt.Servers)
		left--
		if left == 0 || ctx.Err() != nil {
			return err
		}
	}
}

func (p *pool) attempt(ctx context.Context, shares int, c *connection, as Bind, f func(*ldap.Conn) error) (usable, timedOut bool, err error) {
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/time.Duration(shares))
		defer cancel()
	}
	fresh := c.socket == nil
	if fresh {
		if c.socket, err = new(net.Dialer).DialContext(ctx, "tcp", p.opt.Servers[c.server]); err != nil {
			return false, ctx.Err() != nil, err
		}
	}
	// The library takes no context, and its own timeout does not cover TLS handshakes or writes.
	stop := context.AfterFunc(ctx, func() { c.socket.Close() })
	if fresh {
		err = p.start(c)
	}
	if err == nil {
		err = c.run(as, f)
		usable = !isConnectionError(err)
	}
	if !stop() {
		return false, true, errors.New("timeout")
	}
	return usable, false, err
}

func (p *pool) start(c *connection) error {
	if p.opt.TLS == nil {
		c.Conn = ldap.NewConn(c.socket, false)
		c.Start()
		return nil
	}
	config := p.opt.TLS.Clone()
	if config.ServerName == "" {
		config.ServerName, _, _ = net.SplitHostPort(p.opt.Servers[c.server])
	}
	if p.opt.StartTLS {
		c.Conn = ldap.NewConn(c.socket, false)
		c.Start()
		return c.StartTLS(config)
	}
	secured := tls.Client(c.socket, config)
	if err := secured.Handshake(); err != nil {
		return err
	}
	c.Conn = ldap.NewConn(secured, true)
	c.Start()
	return nil
}

func (c *connection) run(as Bind, f func(*ldap.Conn) error) error {
	if !c.anonymous {
		err := c.Bind(as.DN, as.Password)
		if ldap.IsErrorAnyOf(err, ldap.LDAPResultInvalidCredentials, ldap.LDAPResultInvalidDNSyntax, ldap.LDAPResultNoSuchObject) {
			return errCredentials
		}
		if err != nil {
			return fmt.Errorf("bind failed: %w", err)
		}
	}
	return f(c.Conn)
}

// isConnectionError reports whether another connection or server might succeed. The library returns
// some network errors without a type.
func isConnectionError(err error) bool {
	if err == nil || errors.Is(err, errCredentials) || errors.Is(err, errTooComplex) {
		return false
	}
	e, ok := errors.AsType[*ldap.Error](err)
	return !ok || e.ResultCode >= ldap.ErrorNetwork || e.ResultCode == ldap.LDAPResultBusy || e.ResultCode == ldap.LDAPResultUnavailable
}

func (c *connection) close() {
	if c.socket != nil {
		c.socket.Close()
	}
	if c.Conn != nil {
		c.Close()
	}
}

func (p *pool) take(anonymous bool) *connection {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, c := range slices.Backward(p.idle) {
		if c.anonymous == anonymous {
			c.expiry.Stop()
			p.idle = slices.Delete(p.idle, i, i+1)
			return c
		}
	}
	return nil
}

func (p *pool) put(c *connection) {
	p.mu.Lock()
	keep := !p.closed && p.opt.IdleTimeout > 0
	if keep {
		c.expiry = time.AfterFunc(p.opt.IdleTimeout, func() { p.drop(func(idle *connection) bool { return idle == c }) })
		p.idle = append(p.idle, c)
	}
	p.mu.Unlock()
	if !keep {
		c.close()
	}
}

// drop closes the idle connections that match.
func (p *pool) drop(match func(*connection) bool) {
	var dropped []*connection
	p.mu.Lock()
	p.idle = slices.DeleteFunc(p.idle, func(c *connection) bool {
		if !match(c) {
			return false
		}
		c.expiry.Stop()
		dropped = append(dropped, c)
		return true
	})
	p.mu.Unlock()
	for _, c := range dropped {
		c.close()
	}
}

func (p *pool) close() {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	p.drop(func(*connection) bool { return true })
}
