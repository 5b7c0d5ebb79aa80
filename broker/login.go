package broker

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/firemq/firemq/broker/auth"
)

// LoginOptions select how clients authenticate. The zero value allows passwords only.
type LoginOptions struct {
	Mechanisms    []string // SASL mechanisms; nil: all
	NoStoredUsers bool     // accept tokens only
	// VerifyToken checks an access token. It may block. Its errors must not contain the token.
	VerifyToken func(token string) (*auth.User, error)
	// CertificateUser returns the user name of a verified client certificate.
	CertificateUser func(*x509.Certificate) string
	// CertificateUsers replaces CertificateUser if it is set. The first name is the user's. The
	// others are earlier spellings of it, which apply only to stored users.
	CertificateUsers func(*x509.Certificate) []string
}

var errStoredUsers = errors.New("internal users are disabled by auth.backends; log in with a token")

// AllowsMechanism reports whether a SASL mechanism is enabled.
func (b *Broker) AllowsMechanism(name string) bool {
	return b.opt.Login.Mechanisms == nil || slices.Contains(b.opt.Login.Mechanisms, name)
}

func (b *Broker) checkMechanism(info *ConnInfo) *Error {
	if info.Mechanism == "" || b.AllowsMechanism(info.Mechanism) {
		return nil
	}
	b.loginAttempt(info.Protocol, false)
	return refuseLogin(LoginRefused, fmt.Errorf("%s is not listed in auth.mechanisms", info.Mechanism))
}

// AcceptsTokens reports whether OAuth 2 is configured.
func (b *Broker) AcceptsTokens() bool { return b.opt.Login.VerifyToken != nil }

// IsToken reports whether a password is treated as a JWT. Login may then wait for the issuer, so
// it must not be called on an event loop.
func (b *Broker) IsToken(password string) bool {
	return b.AcceptsTokens() && strings.HasPrefix(password, "ey") && strings.Count(password, ".") == 2
}

// VerifyToken returns the user of an access token. It may block. Errors: LoginRefused.
func (b *Broker) VerifyToken(token string) (*auth.User, *Error) {
	if !b.IsToken(token) {
		return nil, refuseLogin(LoginRefused, errors.New("the secret is not a JWT"))
	}
	u, err := b.opt.Login.VerifyToken(token)
	if err != nil {
		return nil, refuseLogin(LoginRefused, err)
	}
	return u, nil
}

// LoginExternal is Login for SASL EXTERNAL. cert is the client's verified certificate, or nil. The
// name is returned for the log even if the login is refused.
func (b *Broker) LoginExternal(cert *x509.Certificate, info *ConnInfo) (name string, _ *User, _ *Error) {
	b.throttle(b.pace.logins, loginCost)
	if e := b.checkMechanism(info); e != nil {
		return "", nil, e
	}
	name = b.certificateUser(cert)
	u, exists := b.users.User(name)
	err := b.users.LoopbackOnly(name, info.Remote)
	if b.opt.Login.NoStoredUsers {
		err = errStoredUsers
	} else if !exists {
		err = errors.New("no user matches the client certificate; create the user or check tls.login_from")
	}
	if b.loginAttempt(info.Protocol, err == nil); err != nil {
		return name, nil, refuseLogin(LoginRefused, err)
	}
	return name, &User{u}, nil
}

// certificateUser returns the first name of a certificate that is a stored user, or else its first.
func (b *Broker) certificateUser(cert *x509.Certificate) string {
	var names []string
	switch o := &b.opt.Login; {
	case cert == nil:
	case o.CertificateUsers != nil:
		names = o.CertificateUsers(cert)
	case o.CertificateUser != nil:
		return o.CertificateUser(cert)
	}
	for _, name := range names {
		if _, stored := b.users.User(name); stored {
			return name
		}
	}
	return cmp.Or(names...)
}

// AnonymousUser is the user of a SASL ANONYMOUS login, and that user's default password.
const AnonymousUser = "guest"

// AllowsAnonymous reports whether a client may log in without credentials. That grants nothing new:
// the client is local and could log in with the well-known default credentials.
func (b *Broker) AllowsAnonymous(remote net.Addr) bool {
	if !auth.IsLocal(remote) || b.opt.Login.NoStoredUsers {
		return false
	}
	_, err := b.users.Authenticate(AnonymousUser, AnonymousUser)
	return err == nil
}

var errAnonymous = errors.New("ANONYMOUS requires a loopback connection and the user guest with its " +
	"default password; log in with PLAIN instead")

// LoginAnonymous is Login for a client without credentials, in any protocol. It never blocks.
func (b *Broker) LoginAnonymous(info *ConnInfo) (*User, *Error) {
	if !b.AllowsAnonymous(info.Remote) {
		b.loginAttempt(info.Protocol, false)
		return nil, refuseLogin(LoginRefused, errAnonymous)
	}
	return b.Login(AnonymousUser, AnonymousUser, info)
}

// tokenState is the current token of a connection. It belongs to the connection's reader.
type tokenState struct {
	user      *auth.User // nil: the connection belongs to a stored user
	expiry    *time.Timer
	refreshes uint64 // invalidates cached publish permissions
}

func (t *tokenState) stop() {
	if t.expiry != nil {
		t.expiry.Stop()
	}
}

func (c *Conn) setToken(u *auth.User) {
	c.token.stop()
	c.token.user = u
	c.token.expiry = time.AfterFunc(time.Until(u.Expires()), func() {
		c.peer.Close(refuse(ConnectionForced, "access token expired"))
	})
}

// UsesToken reports whether the connection logged in with an access token.
func (c *Conn) UsesToken() bool { return c.token.user != nil }

// Refresh replaces the connection's token with one from VerifyToken. Errors: NotAllowed.
func (c *Conn) Refresh(u *auth.User) *Error {
	if u.Name != c.user.Name() {
		return refuse(NotAllowed, "the new token belongs to another user")
	}
	access, ok := c.b.users.AccessOf(u, c.vhost.name)
	if !ok {
		return refuse(NotAllowed, "the new token has no scope for vhost '%s'", c.vhost.name)
	}
	c.access = access
	c.token.refreshes++
	c.setToken(u)
	return nil
}
