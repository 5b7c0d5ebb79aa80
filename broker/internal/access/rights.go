package access

import (
	"cmp"
	"fmt"

	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/broker/internal/base"
)

// Client is the connection that a Rights belongs to.
type Client interface {
	// Close ends the connection. Any goroutine may call it.
	Close(*base.Error)
	// Wait returns when work has run. The event loop serves other connections meanwhile.
	Wait(work func())
	// Poster returns a function that runs work on the connection's reader, or nil if there is none.
	Poster() func(work func())
	// Recheck cancels the consumers that have lost a permission.
	Recheck()
}

// Rights are the permissions of one connection. Its reader owns them. A check may wait for a
// backend, so the caller must hold no lock. A check that passes allocates nothing.
type Rights struct {
	// Immutable after Init.
	logins       *Authenticator
	client       Client
	info         *base.ConnInfo
	user         *User
	unrestricted bool
	backend      *backendRights // nil unless an auth.Backend decides

	// Owned by the connection's reader.
	access   *auth.Access // the permissions as of epoch; nil: none
	epoch    uint64
	renewals uint64 // counts new tokens and resets of the backend's decisions
	token    tokenState
	acls     aclState
}

// Unrestricted is a user without a name that has every permission. It is for the broker's own
// connections.
var Unrestricted = &User{user: new(auth.User)}

// Init prepares the rights of a user. Call Load next, unless the user is Unrestricted.
func (r *Rights) Init(logins *Authenticator, client Client, info *base.ConnInfo, u *User) {
	*r = Rights{logins: logins, client: client, info: info, user: u, unrestricted: u == Unrestricted}
	r.acls.table = &noACLs
	if u.FromBackend() {
		r.backend = newBackendRights(u.user)
	}
}

// Load reads the user's permissions in the vhost, and starts the timer of its token.
func (r *Rights) Load() *base.Error {
	u := r.user.user
	r.epoch = r.logins.users.Epoch()
	access, ok := r.logins.users.AccessOf(u, r.info.VHost)
	if (!ok || r.user.aclOnly) && r.backend == nil && !r.Guard().OpensVHost() {
		return r.Refusal(auth.Operation{})
	}
	if u.HasExpiry() {
		r.setToken(u)
	}
	r.access = r.fillVariables(access)
	return nil
}

// Stop ends the timers, and all requests to a backend.
func (r *Rights) Stop() {
	r.token.stop()
	r.backend.stop()
}

// User returns the login that opened the connection. Any goroutine may call it.
func (r *Rights) User() *User { return r.user }

// FromStore reports whether the broker stores the user. Any goroutine may call it.
func (r *Rights) FromStore() bool { return r.user.user.FromStore() && !r.user.aclOnly }

// CheckProtocol applies auth.KafkaOnlyTag. Any goroutine may call it. Error: NotAllowed.
func (r *Rights) CheckProtocol() *base.Error { return r.checkProtocol(r.user.user) }

// Version changes whenever a permission may have changed.
func (r *Rights) Version() uint64 {
	return r.logins.users.Epoch() + r.renewals + r.acls.table.Version()
}

// OnQueue returns an operation on a queue.
func OnQueue(right auth.Right, name string) auth.Operation {
	return auth.Operation{Resource: auth.Queue, Right: right, Name: name}
}

// OnExchange returns an operation on an exchange. The empty name is the default exchange.
func OnExchange(right auth.Right, name string) auth.Operation {
	return auth.Operation{Resource: auth.Exchange, Right: right, Name: cmp.Or(name, base.DefaultExchange)}
}

// OnTopic returns an operation on a routing key of a topic exchange.
func OnTopic(right auth.Right, exchange, key string) auth.Operation {
	return auth.Operation{Resource: auth.Topic, Right: right, Name: exchange, Key: key}
}

// Permits reports whether the user may perform op. It does not keep the strings of op.
func (r *Rights) Permits(op auth.Operation) bool {
	if op.Resource == auth.VHost {
		return r.Guard().OpensVHost() || r.Grants(op)
	}
	return r.Grants(op) && r.Denial(op) == nil
}

// Grants is Permits without the ACLs.
func (r *Rights) Grants(op auth.Operation) bool {
	switch {
	case r.unrestricted:
		return true
	case r.user.aclOnly:
		return false
	case r.backend != nil:
		return r.backendAllows(op)
	}
	if epoch := r.logins.users.Epoch(); epoch != r.epoch && !r.scoped() {
		r.access, _ = r.logins.users.Access(r.user.Name(), r.info.VHost)
		r.access = r.fillVariables(r.access)
		r.epoch = epoch
	}
	return r.access.Permits(op)
}

// Allow is Permits with an error. Errors: AccessRefused, or NotAllowed for the vhost.
func (r *Rights) Allow(op auth.Operation) *base.Error {
	if r.Permits(op) {
		return nil
	}
	return r.refusal(op, r.backend != nil && r.backend.failed)
}

// Refusal has RabbitMQ's text for an operation that is not permitted.
func (r *Rights) Refusal(op auth.Operation) *base.Error { return r.refusal(op, false) }

func (r *Rights) refusal(op auth.Operation, undecided bool) *base.Error {
	if e := r.Denial(op); e != nil {
		return e
	}
	vhost, user := r.info.VHost, r.user.Name()
	resource := base.ExchangeName(op.Name, vhost)
	switch op.Resource {
	case auth.VHost:
		if r.info.Protocol == base.ProtocolKafka {
			return base.Errorf(base.NotAllowed, "access to vhost '%s' refused for user '%s': give it an Allow ACL or permissions there", vhost, user)
		}
		return base.Errorf(base.NotAllowed, "access to vhost '%s' refused for user '%s'", vhost, user)
	case auth.Queue:
		resource = base.QueueName(op.Name, vhost)
	case auth.Topic:
		resource = "topic '" + op.Key + "' in " + resource
	}
	return base.MissingPermission(fmt.Sprintf("%s access to %s refused for user '%s'", op.Right, resource, user), undecided)
}

// AllowQueue is Allow for a queue.
func (r *Rights) AllowQueue(right auth.Right, name string) *base.Error {
	return r.Allow(OnQueue(right, name))
}

// AllowExchange is Allow for an exchange.
func (r *Rights) AllowExchange(right auth.Right, name string) *base.Error {
	return r.Allow(OnExchange(right, name))
}

// AllowKey applies topic permissions even if the exchange is missing, because retained messages
// outlive it.
func (r *Rights) AllowKey(right auth.Right, exchange, key string) *base.Error {
	if e := r.AllowExchange(right, exchange); e != nil {
		return e
	}
	return r.Allow(OnTopic(right, exchange, key))
}

// fillVariables returns a with the client's names in its topic permissions.
func (r *Rights) fillVariables(a *auth.Access) *auth.Access {
	if r.info.NamesAreLevels {
		return a.ForTopicLevels(r.info.ClientID)
	}
	return a.ForClient(r.info.ClientID)
}

// HasTag reports whether the connection's user has a tag now. Unlike the checks of messages, it
// sees a change to a stored user at once.
func (r *Rights) HasTag(tag string) bool {
	if !r.FromStore() || r.UsesToken() {
		return r.SecretHasTag(tag)
	}
	stored, exists := r.logins.users.User(r.user.Name())
	return exists && stored.HasTag(tag)
}

// checkProtocol applies auth.KafkaOnlyTag to a login of the connection. A stored user may have
// received the tag since then. Any goroutine may call it. Error: NotAllowed.
func (r *Rights) checkProtocol(u *auth.User) *base.Error {
	restricted := u.HasTag(auth.KafkaOnlyTag)
	if stored, exists := r.logins.users.User(u.Name); exists && u.FromStore() {
		restricted = restricted || stored.HasTag(auth.KafkaOnlyTag)
	}
	if !restricted || r.info.Protocol == base.ProtocolKafka {
		return nil
	}
	return base.Errorf(base.NotAllowed, "access to vhost '%s' refused for user '%s': the tag %s allows only the Kafka protocol",
		r.info.VHost, u.Name, auth.KafkaOnlyTag)
}

// SecretHasTag reports whether the user had a tag when it last presented its credentials.
func (r *Rights) SecretHasTag(tag string) bool {
	if r.backend != nil {
		return r.backend.user.HasTag(tag)
	}
	return cmp.Or(r.token.user, r.user.user).HasTag(tag)
}
