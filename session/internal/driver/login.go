package driver

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/admission"
	"github.com/firemq/firemq/session"
)

// Mechanisms, by their SASL names.
const (
	Plain     = "PLAIN"
	AMQPlain  = "AMQPLAIN"
	External  = "EXTERNAL"
	Anonymous = "ANONYMOUS"
)

// Credentials are a client's proof of identity. The strings must not alias the input.
type Credentials struct {
	Mechanism, User, Password string
	VHost, ClientID           string // for backends, if the protocol has them before the login
	// Implied says that a listener's setting chose the mechanism, so auth.mechanisms does not apply.
	Implied bool
	// Conversation has the proof of a SCRAM login, which has no password.
	Conversation *auth.Conversation
}

// Mechanisms lists the SASL mechanisms that this client can use. ANONYMOUS is last, because some
// clients take the first mechanism they know.
func (d *Driver) Mechanisms() []string {
	names := []string{Plain, AMQPlain}
	if d.Certificate() != nil {
		names = append(names, External)
	}
	if d.b.AllowsAnonymous(d.Info.Remote) {
		names = append(names, Anonymous)
	}
	return slices.DeleteFunc(names, func(m string) bool { return !d.b.AllowsMechanism(m) })
}

// ParseSASL reads the response of a SASL mechanism. It reports false for an unknown mechanism or a
// malformed response.
func ParseSASL(mechanism string, response []byte) (Credentials, bool) {
	c := Credentials{Mechanism: mechanism}
	switch mechanism {
	case Plain: // RFC 4616. Some clients repeat the user name as the authorization identity.
		parts := strings.SplitN(string(response), "\x00", 4)
		if len(parts) != 3 || parts[0] != "" && parts[0] != parts[1] {
			return c, false
		}
		c.User, c.Password = parts[1], parts[2]
		return c, true
	case AMQPlain:
		t, err := table.Decode(response)
		user, _ := t.Get("LOGIN")
		password, _ := t.Get("PASSWORD")
		isText := func(v table.Value) bool { return v.Kind == table.String || v.Kind == table.Bytes }
		c.User, c.Password = user.Str, password.Str
		return c, err == nil && isText(user) && isText(password)
	}
	return c, mechanism == External || mechanism == Anonymous
}

// TLS returns the state of the client's TLS connection, or the zero value.
func (d *Driver) TLS() (state tls.ConnectionState) {
	if c, ok := d.Outbox.(interface {
		TLS() (tls.ConnectionState, bool)
	}); ok {
		state, _ = c.TLS()
	}
	return state
}

// Certificate returns the client's verified certificate, or nil.
func (d *Driver) Certificate() *x509.Certificate {
	if chains := d.TLS().VerifiedChains; len(chains) > 0 {
		return chains[0][0]
	}
	return nil
}

// Login authenticates the client and calls done on the reader, unless the connection ends first.
// A backend that may block is asked on another goroutine, and input is suspended meanwhile. After a
// refusal the connection is detached, and done only has to tell the client.
func (d *Driver) Login(c Credentials, done func(*broker.Error)) {
	d.Info.Mechanism = c.Mechanism
	d.authenticate(c, func(name string, user *broker.User, e *broker.Error) {
		if e != nil {
			d.RefuseLogin(name, e, done)
			return
		}
		d.SetUser(user)
		done(nil)
	})
}

// SetUser replaces Login for a user that the caller has authenticated.
func (d *Driver) SetUser(u *broker.User) { d.user, d.userName = u, u.Name() }

// UserName returns the name of the user that has logged in.
func (d *Driver) UserName() string { return d.userName }

// RefuseLogin logs a failed login, detaches and calls done. A throttled client waits for done, so
// that guessing passwords is slow. Its input is still read, so that its close is seen.
func (d *Driver) RefuseLogin(name string, e *broker.Error, done func(*broker.Error)) {
	d.userName = session.Clip(name)
	d.LogEnd(slog.LevelWarn, "login refused", d.describe(e, e.Cause)...)
	d.Detach()
	if e.Kind != broker.LoginLimited {
		done(e)
		return
	}
	time.AfterFunc(broker.LoginPause, func() {
		d.Do(func() {
			if d.phase != ended {
				done(e)
			}
		})
	})
}

// authenticate calls done with the user, or with the refusal and the name that the client gave.
func (d *Driver) authenticate(c Credentials, done func(name string, u *broker.User, e *broker.Error)) {
	info := &broker.ConnInfo{Protocol: d.Info.Protocol, Remote: d.Info.Remote, VHost: c.VHost, ClientID: c.ClientID}
	if !c.Implied {
		info.Mechanism = c.Mechanism
	}
	var user *broker.User
	var e *broker.Error
	login := func() { user, e = d.b.Login(c.User, c.Password, info) }
	switch {
	case c.Conversation != nil:
		login = func() { user, e = d.b.LoginSCRAM(c.Conversation, info) }
	case c.Mechanism == External:
		cert := d.Certificate()
		login = func() { c.User, user, e = d.b.LoginExternal(cert, info) }
	case c.Mechanism == Anonymous:
		a, _ := d.b.AnonymousLogin(info)
		c.User, c.Password = a.User, a.Password
		login = func() { user, e = d.b.LoginAnonymous(info) }
	}
	if !d.b.LoginMayBlock(c.Password) {
		login()
		done(c.User, user, e)
		return
	}
	d.Offload(login, func() {
		w, ok := d.Outbox.(waiter)
		if !ok || d.phase != handshake || e != nil || !user.FromBackend() {
			done(c.User, user, e)
			return
		}
		w.AllowWait() // takes effect in the next turn
		d.Suspend()
		d.Unsuspend(func() { done(c.User, user, e) })
	})
}

// ticketHolder is an outbox whose client has passed an admission.Gate.
type ticketHolder interface {
	Ticket() *admission.Ticket
	EndAdmission()
}

// endAdmission makes room for the next client.
func (d *Driver) endAdmission() {
	d.ticket = nil
	if c, ok := d.Outbox.(ticketHolder); ok {
		c.EndAdmission()
	}
}

// waiter is an outbox whose reader can wait without blocking its event loop; see loop.Conn.Wait.
type waiter interface {
	AllowWait()
	CanWait() bool
	Wait(work func())
}

// Wait runs work, such as a call of the user's backend. The connection is not read meanwhile, and the
// client is not timed out for that. No lock may be held.
func (d *Driver) Wait(work func()) {
	d.waiting.Store(true)
	defer d.waiting.Store(false)
	if d.phase == handshake {
		d.ticket.Busy()
		defer d.ticket.Idle()
	}
	if w, ok := d.Outbox.(waiter); ok {
		w.Wait(work)
	} else {
		work()
	}
}

// AllowAside enables Aside from the next turn on.
func (d *Driver) AllowAside() {
	if w, ok := d.Outbox.(waiter); ok {
		w.AllowWait()
	}
}

// Aside is Wait for long work that does not block, and which can therefore also run directly.
func (d *Driver) Aside(work func()) {
	if w, ok := d.Outbox.(waiter); ok && w.CanWait() {
		d.Wait(work)
	} else {
		work()
	}
}

// Errors of Refresh.
var (
	ErrRefreshing = &broker.Error{Kind: broker.PreconditionFailed, Text: "the previous token is still being verified"}
	ErrOtherUser  = &broker.Error{Kind: broker.NotAllowed, Text: "the new credentials belong to another user"}
)

// Refresh replaces the secret of an open connection and calls done, unless the connection detaches
// first. Input continues meanwhile. A token is always verified. A wrong password is refused only if
// c has a mechanism, as in RabbitMQ. After done has accepted the secret, consumers that have lost
// their permission are cancelled. Publishers exist only in sessions, so done checks those.
func (d *Driver) Refresh(c Credentials, done func(*broker.Error)) {
	if d.refreshing {
		done(ErrRefreshing)
		return
	}
	d.refreshing = true
	finish := func(e *broker.Error) {
		d.refreshing = false
		if e != nil {
			d.LogEnd(slog.LevelWarn, "new token refused", d.describe(e, cmp.Or(e.Cause, e.Text))...)
		}
		done(e)
		if d.phase != open {
			return
		}
		d.endLogged = false // a refusal does not end every protocol's connection
		if e == nil {
			d.conn.Recheck()
		}
	}
	switch {
	case d.conn.UsesToken():
		var user *auth.User
		var e *broker.Error
		d.Offload(func() { user, e = d.b.VerifyToken(c.Password) }, func() {
			if e == nil {
				e = d.conn.Refresh(user)
			}
			finish(e)
		})
	case c.Mechanism != "":
		d.authenticate(c, func(_ string, user *broker.User, e *broker.Error) {
			if e == nil && !d.conn.Relogin(user) {
				e = ErrOtherUser
			}
			finish(e)
		})
	case d.user.FromBackend(): // its later checks may need the new password
		c.User = d.userName
		d.authenticate(c, func(_ string, user *broker.User, e *broker.Error) {
			if e == nil && !d.conn.Relogin(user) {
				e = ErrOtherUser
			}
			if e != nil {
				d.Log(slog.LevelWarn, "new secret ignored", "reason", cmp.Or(e.Cause, e.Text))
			}
			finish(nil)
		})
	default:
		finish(nil)
	}
}

// Offload runs work on a new goroutine, and then finish as with Post. Before Connect, input is
// suspended in between.
func (d *Driver) Offload(work, finish func()) {
	if d.phase != handshake {
		go func() {
			work()
			d.Post(finish)
		}()
		return
	}
	d.Suspend()
	d.ticket.Busy()
	d.offloaded.Store(true)
	go func() {
		work()
		d.Unsuspend(func() {
			defer d.ticket.Idle()
			d.offloaded.Store(false)
			finish()
		})
	}()
}
