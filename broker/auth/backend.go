package auth

import (
	"context"
	"net"
	"net/netip"
	"strings"
	"unsafe"
)

// Backend is an external source of users, such as an LDAP directory. Its methods and those of its
// Authorizers may block, and any goroutine may call them.
type Backend interface {
	// Login returns a *LoginError if the backend refuses the user. Any other error means that the
	// backend did not decide. No error may contain the password.
	Login(ctx context.Context, l Login) (Account, error)
}

// Login is an attempt to log in.
type Login struct {
	User, Password string
	// Certified means that a client certificate or SCRAM has proved the name, and there is no password.
	Certified bool
	// Conversation has a SCRAM proof in place of the password. Only stored users can be verified by it.
	Conversation *Conversation
	// AfterProof is optional. It can refuse the stored user that the Conversation has verified.
	AfterProof func(*User) error
	// Aliases are other spellings of a certified name. They apply only to stored users.
	Aliases []string
	// Authorizing means that another backend has authenticated the user.
	Authorizing bool

	VHost    string // if the protocol names it before the login
	ClientID string // of MQTT
	Remote   net.Addr
}

// Account is a user that a Backend has accepted.
type Account struct {
	Tags       []string
	Authorizer Authorizer
}

// Authorizer decides the permissions of one Account.
type Authorizer interface {
	// Allows returns an error if the backend did not decide. The request is then denied.
	Allows(ctx context.Context, r Request) (bool, error)
}

// CachingAuthorizer is an Authorizer that can repeat some decisions without blocking.
type CachingAuthorizer interface {
	// Cached must not keep the strings of r.
	Cached(r Request) (allowed, found bool)
}

// Resource is the kind of object that an Operation needs access to.
type Resource uint8

// The resources.
const (
	VHost Resource = iota
	Exchange
	Queue
	Topic // a routing key on a topic exchange
)

func (r Resource) String() string { return [...]string{"vhost", "exchange", "queue", "topic"}[r] }

// Operation is one use of a resource. The zero value opens the vhost.
type Operation struct {
	Resource Resource
	Right    Right
	Name     string // of the queue or exchange
	Key      string // of a Topic
}

// Request asks whether a user may carry out an operation.
type Request struct {
	Operation
	VHost, User, ClientID, IP string
	Tags                      string // separated by spaces
}

// Refuse returns the *LoginError for a refused user.
func Refuse(name, reason string) error { return refuse(name, reason) }

// external has what the requests of a Backend's user have in common.
type external struct {
	authorizer Authorizer
	request    Request
}

func newExternal(u *User, a Authorizer, l Login) *external {
	r := Request{User: u.Name, Tags: strings.Join(u.Tags, " "), ClientID: l.ClientID}
	if l.Remote != nil {
		if address, err := netip.ParseAddrPort(l.Remote.String()); err == nil {
			r.IP = address.Addr().Unmap().String()
		}
	}
	return &external{a, r}
}

func (e *external) requestFor(vhost string, op Operation) Request {
	r := e.request
	r.VHost, r.Operation = vhost, op
	return r
}

// FromStore reports whether the user has the permissions of the stored user with its name.
func (u *User) FromStore() bool { return u.token == nil && u.external == nil }

// FromBackend reports whether a Backend decides the user's permissions.
func (u *User) FromBackend() bool { return u.external != nil }

// Ask asks the backend of a user for which FromBackend is true. It may block.
func (u *User) Ask(ctx context.Context, vhost string, op Operation) (bool, error) {
	return u.external.authorizer.Allows(ctx, u.external.requestFor(vhost, op))
}

// Cached is Ask for the decisions that need no waiting. The strings of op may be borrowed.
func (u *User) Cached(vhost string, op Operation) (allowed, found bool) {
	if c, ok := u.external.authorizer.(CachingAuthorizer); ok {
		return c.Cached(u.external.requestFor(vhost, op))
	}
	return false, false
}

// Permits reports whether the rights cover an operation. A nil Access permits nothing.
func (a *Access) Permits(op Operation) bool {
	switch {
	case a == nil:
		return false
	case op.Resource == VHost:
		return true
	case op.Resource == Topic:
		return a.TopicAllowed(op.Right, borrow(op.Name), borrow(op.Key))
	}
	return a.Allowed(op.Right, op.Name)
}

// borrow views s as bytes, which must not be changed.
func borrow(s string) []byte { return unsafe.Slice(unsafe.StringData(s), len(s)) }
