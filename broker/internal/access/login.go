package access

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/broker/internal/base"
	"github.com/firemq/firemq/internal/acl"
	"github.com/firemq/firemq/internal/tlsnames"
)

// Authenticator checks the logins of all protocols. Its methods are safe for any goroutine. Broker
// embeds it, so all of its exported methods are public.
type Authenticator struct {
	opt      *LoginOptions
	users    *auth.Store
	now      func() int64 // monotonic ms
	onLogin  func()
	attempts auth.Attempts // wrong passwords
	logins   sync.Map      // protocol -> *LoginAttempts
}

// NewAuthenticator calls onLogin before each login of a messaging client.
func NewAuthenticator(o *LoginOptions, users *auth.Store, now func() int64, onLogin func()) *Authenticator {
	return &Authenticator{opt: o, users: users, now: now, onLogin: onLogin}
}

// User is the result of a successful login. It is immutable.
type User struct {
	user    *auth.User
	aliases acl.Aliases // of the certificate that has logged in
	// aclOnly marks a certificate without a user. A later user with its name gives it no rights.
	aclOnly bool
}

// Name returns the user's name.
func (u *User) Name() string { return u.user.Name }

// FromBackend reports whether permission checks may have to wait for an auth.Backend.
func (u *User) FromBackend() bool { return u.user.FromBackend() }

// UserOf returns a login for a user that the caller has authenticated.
func UserOf(u *auth.User) *User { return &User{user: u} }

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
	// PermissionTTL is how long a connection relies on the decisions of an auth.Backend; 0:
	// forever.
	PermissionTTL time.Duration

	// CertificateUser returns the user name of a verified client certificate.
	CertificateUser func(*x509.Certificate) string
	// CertificateUsers replaces CertificateUser if it is set. The first name is the user's. The
	// others are earlier spellings of it, which apply only to stored users.
	CertificateUsers func(*x509.Certificate) []string
	// PrincipalRules give a certificate a further name in ACLs. Their type is internal to FireMQ.
	PrincipalRules tlsnames.Rules
	// CertificateWithoutUser lets a certificate that has no user connect to Kafka with its ACLs alone.
	CertificateWithoutUser bool

	// SCRAMListener says that a listener offers SCRAM, so that even a large import derives
	// credentials.
	SCRAMListener bool
	// SCRAMOnlyForKafka refuses all SCRAM logins of other protocols. Without it, those may use the
	// credentials of ordinary passwords, and with ShareKafkaCredentials also those of Kafka's tools.
	SCRAMOnlyForKafka, ShareKafkaCredentials bool
	// SaltKey is the secret behind the SCRAM salts of unknown users. It should survive restarts,
	// because the salts of real users do. The default is random.
	SaltKey string

	// Anonymous applies to clients without credentials, unless their protocol has its own value.
	Anonymous, AnonymousMQTT, AnonymousSTOMP, AnonymousKafka Anonymous
}

var defaultChain = []auth.Link{
	{Authn: auth.Source{Name: auth.Internal}, Authz: auth.Source{Name: auth.Internal}},
	{Authn: auth.Source{Name: auth.OAuth2}, Authz: auth.Source{Name: auth.OAuth2}},
}

func (a *Authenticator) chain() *auth.Chain {
	o := a.opt
	c := &auth.Chain{Links: o.Chain, Store: a.users, VerifyToken: o.VerifyToken}
	if c.Links == nil && o.NoStoredUsers {
		c.Links = defaultChain[1:]
	} else if c.Links == nil {
		c.Links = defaultChain
	}
	return c
}

// AcceptsRemotePassword reports whether a stored user's password is valid from another host.
func AcceptsRemotePassword(a *Authenticator, name string) bool {
	isStore := func(l auth.Link) bool { return l.Authn.Name == auth.Internal }
	asksStore := slices.ContainsFunc(a.chain().Links, isStore) || slices.ContainsFunc(a.opt.APIChain, isStore)
	return asksStore && a.users.LoopbackOnly(name, nil) == nil
}

// AllowsMechanism reports whether a SASL mechanism is enabled.
func (a *Authenticator) AllowsMechanism(name string) bool {
	return a.opt.Mechanisms == nil || slices.Contains(a.opt.Mechanisms, name)
}

func (a *Authenticator) checkMechanism(info *base.ConnInfo) *base.Error {
	exempt := a.opt.MechanismsForSASLOnly && (isMQTT(info) || isSTOMP(info))
	if info.Mechanism == "" || exempt || a.AllowsMechanism(info.Mechanism) {
		return nil
	}
	return refuseLogin(base.LoginRefused, fmt.Errorf("%s is not listed in auth.mechanisms", info.Mechanism))
}

// AcceptsTokens reports whether OAuth 2 is configured.
func (a *Authenticator) AcceptsTokens() bool { return a.opt.VerifyToken != nil }

// IsToken reports whether a password is treated as a JWT.
func (a *Authenticator) IsToken(password string) bool { return a.chain().IsToken(password) }

// LoginMayBlock reports whether a login with this password, or without one, may wait for a token's
// issuer or a backend. It must then not run on an event loop.
func (a *Authenticator) LoginMayBlock(password string) bool {
	return a.IsToken(password) || a.chain().HasBackend()
}

// VerifyToken returns the user of an access token. It may block. Errors: LoginRefused.
func (a *Authenticator) VerifyToken(token string) (*auth.User, *base.Error) {
	if !a.IsToken(token) {
		return nil, refuseLogin(base.LoginRefused, errors.New("the secret is not a JWT"))
	}
	u, err := a.opt.VerifyToken(token)
	if err != nil {
		return nil, refuseLogin(base.LoginRefused, err)
	}
	return u, nil
}

// Login checks a name and password, and that a loopback user is local. Backends also learn
// info.VHost and info.ClientID. Any goroutine may call it; see LoginMayBlock. A client may see the
// error's text, and its cause is for the log. Errors: LoginRefused, LoginLimited.
func (a *Authenticator) Login(name, password string, info *base.ConnInfo) (*User, *base.Error) {
	return a.login(auth.Login{User: name, Password: password}, info)
}

func (a *Authenticator) login(l auth.Login, info *base.ConnInfo) (*User, *base.Error) {
	a.onLogin()
	l.Remote, l.VHost, l.ClientID = info.Remote, info.VHost, info.ClientID
	var u *auth.User
	e := a.checkMechanism(info)
	if e == nil {
		u, e = a.authenticateFrom(a.chain(), l, base.LoginRefused)
	}
	a.countLogin(info.Protocol, e == nil)
	if e != nil {
		return nil, e
	}
	return &User{user: u}, nil
}

// authenticateFrom is authenticate with an error of the given kind for a remote loopback user.
func (a *Authenticator) authenticateFrom(chain *auth.Chain, l auth.Login, notLocal base.Kind) (*auth.User, *base.Error) {
	u, e := a.authenticate(chain, l)
	if e != nil || u.FromToken() {
		return u, e
	}
	if err := a.users.LoopbackOnly(u.Name, l.Remote); err != nil {
		return nil, refuseLogin(notLocal, err)
	}
	return u, nil
}

// Authenticate checks a password that came from remote, which is nil if the origin is unknown.
// After too many wrong passwords from there, a right one is refused too. Any goroutine may call it;
// see LoginMayBlock. Errors: LoginRefused, LoginLimited.
func (a *Authenticator) Authenticate(name, password string, remote net.Addr) (*auth.User, *base.Error) {
	return a.authenticate(a.chain(), auth.Login{User: name, Password: password, Remote: remote})
}

var errLoginLimited = &base.Error{Kind: base.LoginLimited, Text: "login refused", Cause: "too many failed logins from this address"}

func (a *Authenticator) authenticate(chain *auth.Chain, l auth.Login) (*auth.User, *base.Error) {
	throttled := func() bool { return !l.Certified && a.attempts.Blocked(l.User, l.Remote, a.now()) }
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
		a.attempts.Failed(l.User, l.Remote, a.now())
	case refusal.Undecided:
		a.attempts.Undecided(l.User, l.Password, l.Remote, a.now())
	default:
		a.attempts.FailedWith(l.User, l.Password, l.Remote, a.now())
	}
	return nil, refuseLogin(base.LoginRefused, refusal)
}

// refuseLogin keeps the reason from the client.
func refuseLogin(k base.Kind, reason error) *base.Error {
	return &base.Error{Kind: k, Text: "login refused", Cause: reason.Error()}
}

// LoginHTTP checks the name and password of a request to the management API. Errors: those of
// Authenticate, and NotAllowed for a remote loopback user.
func (a *Authenticator) LoginHTTP(name, password string, remote net.Addr) (*auth.User, *base.Error) {
	return a.LoginAPI(auth.Login{User: name, Password: password, Remote: remote})
}

// LoginAPI is LoginHTTP with further details for backends.
func (a *Authenticator) LoginAPI(l auth.Login) (*auth.User, *base.Error) {
	chain := a.chain()
	if a.opt.APIChain != nil {
		chain.Links = a.opt.APIChain
	}
	u, e := a.authenticateFrom(chain, l, base.NotAllowed)
	a.countLogin("http", e == nil)
	return u, e
}

// CertificateUsers returns the names of a certificate, which may be nil; see LoginOptions.
func (a *Authenticator) CertificateUsers(cert *x509.Certificate) []string {
	switch o := a.opt; {
	case cert == nil:
	case o.CertificateUsers != nil:
		return o.CertificateUsers(cert)
	case o.CertificateUser != nil:
		return []string{o.CertificateUser(cert)}
	}
	return nil
}

// ServesSCRAM reports whether a listener offers SCRAM; see LoginOptions.SCRAMListener.
func (a *Authenticator) ServesSCRAM() bool { return a.opt.SCRAMListener }

// AllowsSCRAM reports whether clients can log in with a variant of SCRAM. Only stored users can.
func (a *Authenticator) AllowsSCRAM(m auth.Mechanism) bool {
	return a.AllowsMechanism(string(m)) && a.chain().HasStore()
}

// BeginSCRAM reads the first message of a SCRAM login. A client may see the error.
func (a *Authenticator) BeginSCRAM(m auth.Mechanism, message string) (*auth.Conversation, error) {
	return a.users.BeginConversation(m, message, a.opt.SaltKey)
}

// LoginSCRAM is Login for a conversation that has read its proof.
func (a *Authenticator) LoginSCRAM(c *auth.Conversation, info *base.ConnInfo) (*User, *base.Error) {
	l := auth.Login{User: c.User, Conversation: c}
	if info.Protocol != base.ProtocolKafka {
		l.AfterProof = a.checkSCRAMOutsideKafka
	}
	return a.login(l, info)
}

// checkSCRAMOutsideKafka keeps Kafka's users from reaching a denied topic through its streams. A
// refusal counts as a wrong password, because the throttle would otherwise reveal a correct guess.
func (a *Authenticator) checkSCRAMOutsideKafka(u *auth.User) error {
	switch {
	case u.SCRAM.Only && !a.opt.ShareKafkaCredentials:
		return auth.Refuse(u.Name, "has a password from Kafka's tools, which is valid only for Kafka; "+
			"set one with firemq ctl change-password, or start the broker with --auth-fire-scram all")
	case a.opt.SCRAMOnlyForKafka:
		return auth.Refuse(u.Name, "passwords are valid only for Kafka, because auth.mechanisms lacks PLAIN; "+
			"start the broker with --auth-fire-scram ordinary")
	}
	return nil
}

// SetLoginThrottle turns the throttling of password guesses on (the default) or off.
func (a *Authenticator) SetLoginThrottle(on bool) { a.attempts.SetEnabled(on) }

// LoginAttempts counts the logins of one protocol. Any goroutine may read it.
type LoginAttempts struct{ Succeeded, Failed atomic.Uint64 }

// Logins returns the login counters by protocol.
func (a *Authenticator) Logins() map[string]*LoginAttempts {
	all := make(map[string]*LoginAttempts)
	a.logins.Range(func(p, n any) bool {
		all[p.(string)] = n.(*LoginAttempts)
		return true
	})
	return all
}

func (a *Authenticator) countLogin(protocol string, ok bool) {
	n, known := a.logins.Load(protocol)
	if !known {
		n, _ = a.logins.LoadOrStore(protocol, new(LoginAttempts))
	}
	if ok {
		n.(*LoginAttempts).Succeeded.Add(1)
	} else {
		n.(*LoginAttempts).Failed.Add(1)
	}
}

// Opens reports whether a user may open a vhost. It may wait for the user's backend.
func (a *Authenticator) Opens(u *auth.User, vhost string) bool {
	if u.FromBackend() {
		allowed, err := u.Ask(context.Background(), vhost, auth.Operation{})
		return allowed && err == nil
	}
	_, ok := a.users.AccessOf(u, vhost)
	return ok
}

func isMQTT(i *base.ConnInfo) bool { return strings.HasPrefix(i.Protocol, "MQTT") }

func isSTOMP(i *base.ConnInfo) bool { return strings.HasPrefix(i.Protocol, "STOMP") }
