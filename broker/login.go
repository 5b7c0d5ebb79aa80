package broker

import (
	"cmp"
	"context"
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
	Mechanisms []string // SASL mechanisms; nil: all
	// MechanismsForSASLOnly exempts MQTT and STOMP, which do not use SASL, from Mechanisms.
	MechanismsForSASLOnly bool

	// Chain lists the sources of users. nil selects stored users, and then tokens.
	Chain         []auth.Link
	APIChain      []auth.Link // for the HTTP API; nil: Chain
	NoStoredUsers bool        // accept tokens only, if Chain is nil
	// VerifyToken checks an access token. It may block. Its errors must not contain the token.
	VerifyToken func(token string) (*auth.User, error)
	// PermissionTTL is how long a connection relies on the decisions of an auth.Backend; 0: forever.
	PermissionTTL time.Duration

	// CertificateUser returns the user name of a verified client certificate.
	CertificateUser func(*x509.Certificate) string
	// CertificateUsers replaces CertificateUser if it is set. The first name is the user's. The
	// others are earlier spellings of it, which apply only to stored users.
	CertificateUsers func(*x509.Certificate) []string

	// SCRAMListener says that a listener offers SCRAM, so that even a large import derives credentials.
	SCRAMListener bool
	// SaltKey is the secret behind the SCRAM salts of unknown users. It should survive restarts, because
	// the salts of real users do. The default is random.
	SaltKey string

	// Anonymous applies to clients without credentials, unless their protocol has its own value.
	Anonymous, AnonymousMQTT, AnonymousSTOMP, AnonymousKafka Anonymous
}

// Anonymous has the credentials of clients that send none. With the zero value, a local client is
// AnonymousUser while that user has its default password.
type Anonymous struct {
	Off            bool
	User, Password string
}

// AnonymousUser is the default user of a SASL ANONYMOUS login, and that user's default password.
const AnonymousUser = "guest"

var defaultChain = []auth.Link{
	{Authn: auth.Source{Name: auth.Internal}, Authz: auth.Source{Name: auth.Internal}},
	{Authn: auth.Source{Name: auth.OAuth2}, Authz: auth.Source{Name: auth.OAuth2}},
}

func (b *Broker) chain() *auth.Chain {
	o := &b.opt.Login
	c := &auth.Chain{Links: o.Chain, Store: b.users, VerifyToken: o.VerifyToken}
	if c.Links == nil && o.NoStoredUsers {
		c.Links = defaultChain[1:]
	} else if c.Links == nil {
		c.Links = defaultChain
	}
	return c
}

// AllowsMechanism reports whether a SASL mechanism is enabled.
func (b *Broker) AllowsMechanism(name string) bool {
	return b.opt.Login.Mechanisms == nil || slices.Contains(b.opt.Login.Mechanisms, name)
}

func isMQTT(i *ConnInfo) bool  { return strings.HasPrefix(i.Protocol, "MQTT") }
func isSTOMP(i *ConnInfo) bool { return strings.HasPrefix(i.Protocol, "STOMP") }

func (b *Broker) checkMechanism(info *ConnInfo) *Error {
	exempt := b.opt.Login.MechanismsForSASLOnly && (isMQTT(info) || isSTOMP(info))
	if info.Mechanism == "" || exempt || b.AllowsMechanism(info.Mechanism) {
		return nil
	}
	return refuseLogin(LoginRefused, fmt.Errorf("%s is not listed in auth.mechanisms", info.Mechanism))
}

// AcceptsTokens reports whether OAuth 2 is configured.
func (b *Broker) AcceptsTokens() bool { return b.opt.Login.VerifyToken != nil }

// IsToken reports whether a password is treated as a JWT.
func (b *Broker) IsToken(password string) bool { return b.chain().IsToken(password) }

// LoginMayBlock reports whether a login with this password, or without one, may wait for a token's
// issuer or a backend. It must then not run on an event loop.
func (b *Broker) LoginMayBlock(password string) bool {
	return b.IsToken(password) || b.chain().HasBackend()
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

// Login checks a name and password, and that a loopback user is local. Backends also learn
// info.VHost and info.ClientID. Any goroutine may call it; see LoginMayBlock. A client may see the
// error's text, and its cause is for the log. Errors: LoginRefused, LoginLimited.
func (b *Broker) Login(name, password string, info *ConnInfo) (*User, *Error) {
	return b.login(auth.Login{User: name, Password: password}, info)
}

func (b *Broker) login(l auth.Login, info *ConnInfo) (*User, *Error) {
	b.throttle(b.pace.logins, loginCost)
	l.Remote, l.VHost, l.ClientID = info.Remote, info.VHost, info.ClientID
	var u *auth.User
	e := b.checkMechanism(info)
	if e == nil {
		u, e = b.authenticateFrom(b.chain(), l, LoginRefused)
	}
	b.loginAttempt(info.Protocol, e == nil)
	if e != nil {
		return nil, e
	}
	return &User{u}, nil
}

// authenticateFrom is authenticate with an error of the given kind for a remote loopback user.
func (b *Broker) authenticateFrom(chain *auth.Chain, l auth.Login, notLocal Kind) (*auth.User, *Error) {
	u, e := b.authenticate(chain, l)
	if e != nil || u.FromToken() {
		return u, e
	}
	if err := b.users.LoopbackOnly(u.Name, l.Remote); err != nil {
		return nil, refuseLogin(notLocal, err)
	}
	return u, nil
}

// Authenticate checks a password that came from remote, which is nil if the origin is unknown.
// After too many wrong passwords from there, a right one is refused too. Any goroutine may call it;
// see LoginMayBlock. Errors: LoginRefused, LoginLimited.
func (b *Broker) Authenticate(name, password string, remote net.Addr) (*auth.User, *Error) {
	return b.authenticate(b.chain(), auth.Login{User: name, Password: password, Remote: remote})
}

var errLoginLimited = &Error{Kind: LoginLimited, Text: "login refused", Cause: "too many failed logins from this address"}

func (b *Broker) authenticate(chain *auth.Chain, l auth.Login) (*auth.User, *Error) {
	throttled := func() bool { return !l.Certified && b.attempts.Blocked(l.User, l.Remote, b.mono()) }
	token, blocked := chain.IsToken(l.Password), throttled()
	if blocked && !token {
		return nil, errLoginLimited
	}
	u, refusal := chain.Login(context.Background(), l, blocked)
	// Guesses that wait for a backend together have all passed the first check.
	if !token && chain.HasBackend() && throttled() {
		return nil, errLoginLimited
	}
	if refusal == nil {
		return u, nil
	}
	switch {
	case !refusal.Guess:
	case l.Conversation != nil: // a proof does not show whether the password is a repeat
		b.attempts.Failed(l.User, l.Remote, b.mono())
	case refusal.Undecided:
		b.attempts.Undecided(l.User, l.Password, l.Remote, b.mono())
	default:
		b.attempts.FailedWith(l.User, l.Password, l.Remote, b.mono())
	}
	return nil, refuseLogin(LoginRefused, refusal)
}

// refuseLogin keeps the reason from the client.
func refuseLogin(k Kind, reason error) *Error {
	return &Error{Kind: k, Text: "login refused", Cause: reason.Error()}
}

// LoginHTTP checks the name and password of a request to the management API. Errors: those of
// Authenticate, and NotAllowed for a remote loopback user.
func (b *Broker) LoginHTTP(name, password string, remote net.Addr) (*auth.User, *Error) {
	return b.LoginAPI(auth.Login{User: name, Password: password, Remote: remote})
}

// LoginAPI is LoginHTTP with further details for backends.
func (b *Broker) LoginAPI(l auth.Login) (*auth.User, *Error) {
	chain := b.chain()
	if b.opt.Login.APIChain != nil {
		chain.Links = b.opt.Login.APIChain
	}
	u, e := b.authenticateFrom(chain, l, NotAllowed)
	b.loginAttempt("http", e == nil)
	return u, e
}

// CertificateUsers returns the names of a certificate, which may be nil; see LoginOptions.
func (b *Broker) CertificateUsers(cert *x509.Certificate) []string {
	switch o := &b.opt.Login; {
	case cert == nil:
	case o.CertificateUsers != nil:
		return o.CertificateUsers(cert)
	case o.CertificateUser != nil:
		return []string{o.CertificateUser(cert)}
	}
	return nil
}

// LoginExternal is Login for SASL EXTERNAL. cert is the client's verified certificate, or nil. The
// name is returned for the log even if the login is refused.
func (b *Broker) LoginExternal(cert *x509.Certificate, info *ConnInfo) (name string, _ *User, _ *Error) {
	names := b.CertificateUsers(cert)
	if cmp.Or(names...) == "" {
		b.loginAttempt(info.Protocol, false)
		return "", nil, cmp.Or(b.checkMechanism(info), errNoCertificateName)
	}
	u, e := b.login(auth.Login{User: names[0], Aliases: names[1:], Certified: true}, info)
	if e != nil {
		return names[0], nil, e
	}
	return u.Name(), u, nil
}

var errNoCertificateName = refuseLogin(LoginRefused,
	errors.New("no user matches the client certificate, which is missing or has no name; check tls.login_from"))

// AllowsAnonymous reports whether a SASL client may try to log in without credentials.
func (b *Broker) AllowsAnonymous(remote net.Addr) bool {
	_, err := b.AnonymousLogin(&ConnInfo{Remote: remote})
	return err == nil
}

var (
	errAnonymousOff = errors.New("anonymous login is disabled by auth.anonymous_user; log in with credentials")
	errAnonymous    = errors.New("ANONYMOUS requires a loopback connection and the user guest with its " +
		"default password; log in with PLAIN instead, or set auth.anonymous_user")
)

// AnonymousLogin returns the credentials of a client that sent none, or why it has none.
func (b *Broker) AnonymousLogin(info *ConnInfo) (Anonymous, error) {
	a := b.opt.Login.Anonymous
	if isMQTT(info) {
		a = cmp.Or(b.opt.Login.AnonymousMQTT, a)
	} else if isSTOMP(info) {
		a = cmp.Or(b.opt.Login.AnonymousSTOMP, a)
	} else if info.Protocol == ProtocolKafka {
		a = cmp.Or(b.opt.Login.AnonymousKafka, a)
	}
	switch {
	case a.Off:
		return Anonymous{}, errAnonymousOff
	case a.User != "":
		return a, nil
	case !auth.IsLocal(info.Remote) || !b.chain().HasStore():
		return Anonymous{}, errAnonymous
	}
	// This grants nothing new, because the client could log in with the well-known credentials.
	if _, err := b.users.Authenticate(AnonymousUser, AnonymousUser); err != nil {
		return Anonymous{}, errAnonymous
	}
	return Anonymous{User: AnonymousUser, Password: AnonymousUser}, nil
}

// LoginAnonymous is Login for a client without credentials, in any protocol.
func (b *Broker) LoginAnonymous(info *ConnInfo) (*User, *Error) {
	a, err := b.AnonymousLogin(info)
	if err != nil {
		b.loginAttempt(info.Protocol, false)
		return nil, refuseLogin(LoginRefused, err)
	}
	return b.Login(a.User, a.Password, info)
}

// tokenState is the current token of a connection. It belongs to the connection's reader.
type tokenState struct {
	user   *auth.User // nil: the connection has no token
	expiry *time.Timer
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

// scoped reports whether the scopes of a token give the connection's permissions.
func (c *Conn) scoped() bool { return c.UsesToken() && c.token.user.FromToken() }

// TokenExpiry returns when the connection's access token expires. UsesToken must be true.
func (c *Conn) TokenExpiry() time.Time { return c.token.user.Expires() }

// Refresh replaces the connection's token with one from VerifyToken. Errors: NotAllowed.
func (c *Conn) Refresh(u *auth.User) *Error {
	if u.Name != c.user.Name() {
		return refuse(NotAllowed, "the new token belongs to another user")
	}
	if c.UsesToken() {
		u = c.token.user.Renewed(u)
	}
	if e := c.checkProtocol(u); e != nil {
		return e
	}
	if u.FromToken() {
		access, ok := c.b.users.AccessOf(u, c.vhost.name)
		if !ok {
			return refuse(NotAllowed, "the new token has no scope for vhost '%s'", c.vhost.name)
		}
		c.access = fillVariables(&c.info, access)
		c.renewals++
	} else if c.backend != nil {
		c.backend.user = u
		c.forgetDecisions()
	}
	c.setToken(u)
	return nil
}

// Relogin continues the connection with a later login whose permissions come from no token. It
// reports false if that is of another user, or has its permissions from another kind of source.
func (c *Conn) Relogin(u *User) bool {
	if u.Name() != c.user.Name() || u.user.FromToken() || u.FromBackend() != c.user.FromBackend() {
		return false
	}
	if c.backend != nil {
		c.backend.user = u.user
		c.forgetDecisions()
	}
	if u.user.HasExpiry() {
		c.setToken(u.user)
	}
	return true
}

// HasTag reports whether the connection's user has a tag now. Unlike the checks of messages, it
// sees a change to a stored user at once.
func (c *Conn) HasTag(tag string) bool {
	if !c.user.user.FromStore() || c.UsesToken() {
		return c.hasTag(tag)
	}
	stored, exists := c.b.users.User(c.user.Name())
	return exists && stored.HasTag(tag)
}

// checkProtocol applies auth.KafkaOnlyTag to a login of the connection. A stored user can have got the
// tag since then. Any goroutine may call it. Error: NotAllowed.
func (c *Conn) checkProtocol(u *auth.User) *Error {
	restricted := u.HasTag(auth.KafkaOnlyTag)
	if stored, exists := c.b.users.User(u.Name); exists && u.FromStore() {
		restricted = restricted || stored.HasTag(auth.KafkaOnlyTag)
	}
	if !restricted || c.info.Protocol == ProtocolKafka {
		return nil
	}
	return refuse(NotAllowed, "access to vhost '%s' refused for user '%s': the tag %s allows only the Kafka protocol",
		c.vhost.name, u.Name, auth.KafkaOnlyTag)
}

// hasTag looks at the user of the connection's latest secret.
func (c *Conn) hasTag(tag string) bool {
	if c.backend != nil {
		return c.backend.user.HasTag(tag)
	}
	return cmp.Or(c.token.user, c.user.user).HasTag(tag)
}
