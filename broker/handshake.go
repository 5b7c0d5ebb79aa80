package broker

import (
	"encoding/json"
	"errors"
	"net"

	"github.com/firemq/firemq/broker/auth"
)

// AnonymousUser is the user of a SASL ANONYMOUS login, and that user's default password.
const AnonymousUser = "guest"

// AllowsAnonymous reports whether a client may log in without credentials. That grants nothing new:
// the client is local and could log in with the well-known default credentials.
func (b *Broker) AllowsAnonymous(remote net.Addr) bool {
	if !auth.IsLocal(remote) {
		return false
	}
	_, err := b.users.Authenticate(AnonymousUser, AnonymousUser)
	return err == nil
}

var errAnonymous = errors.New("ANONYMOUS requires a loopback connection and the user guest with its " +
	"default password; log in with PLAIN instead")

// LoginAnonymous is Login for SASL ANONYMOUS.
func (b *Broker) LoginAnonymous(info *ConnInfo) (*User, *Error) {
	if !b.AllowsAnonymous(info.Remote) {
		b.loginAttempt(info.Protocol, false)
		return nil, refuseLogin(LoginRefused, errAnonymous)
	}
	return b.Login(AnonymousUser, AnonymousUser, info)
}

// SetLoginThrottle turns the throttling of password guesses on (the default) or off.
func (b *Broker) SetLoginThrottle(on bool) { b.attempts.SetEnabled(on) }

// ClusterName returns the global parameter cluster_name, or the node's name if it is not set.
func (b *Broker) ClusterName() string {
	b.topo.RLock()
	value := b.globals["cluster_name"]
	b.topo.RUnlock()
	var name string
	if value == nil || json.Unmarshal(value, &name) != nil {
		return b.opt.Node
	}
	return name
}
