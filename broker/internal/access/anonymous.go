package access

import (
	"cmp"
	"errors"
	"net"

	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/broker/internal/base"
)

// Anonymous has the credentials of clients that send none. With the zero value, a local client is
// AnonymousUser while that user has its default password.
type Anonymous struct {
	Off            bool
	User, Password string
}

// AnonymousUser is the default user of a SASL ANONYMOUS login, and that user's default password.
const AnonymousUser = "guest"

var (
	errAnonymousOff = errors.New("anonymous login is disabled by auth.anonymous_user; log in with credentials")
	errAnonymous    = errors.New("ANONYMOUS requires a loopback connection and the user guest with its " +
		"default password; log in with PLAIN instead, or set auth.anonymous_user")
)

// AllowsAnonymous reports whether a SASL client may try to log in without credentials.
func (a *Authenticator) AllowsAnonymous(remote net.Addr) bool {
	_, err := a.AnonymousLogin(&base.ConnInfo{Remote: remote})
	return err == nil
}

// AnonymousLogin returns the credentials of a client that sent none, or why it has none.
func (a *Authenticator) AnonymousLogin(info *base.ConnInfo) (Anonymous, error) {
	login := a.opt.Anonymous
	if isMQTT(info) {
		login = cmp.Or(a.opt.AnonymousMQTT, login)
	} else if isSTOMP(info) {
		login = cmp.Or(a.opt.AnonymousSTOMP, login)
	} else if info.Protocol == base.ProtocolKafka {
		login = cmp.Or(a.opt.AnonymousKafka, login)
	}
	switch {
	case login.Off:
		return Anonymous{}, errAnonymousOff
	case login.User != "":
		return login, nil
	case !auth.IsLocal(info.Remote) || !a.chain().HasStore():
		return Anonymous{}, errAnonymous
	}
	// This grants nothing new, because the client could log in with the well-known credentials.
	if _, err := a.users.Authenticate(AnonymousUser, AnonymousUser); err != nil {
		return Anonymous{}, errAnonymous
	}
	return Anonymous{User: AnonymousUser, Password: AnonymousUser}, nil
}

// LoginAnonymous is Login for a client without credentials, in any protocol.
func (a *Authenticator) LoginAnonymous(info *base.ConnInfo) (*User, *base.Error) {
	login, err := a.AnonymousLogin(info)
	if err != nil {
		a.countLogin(info.Protocol, false)
		return nil, refuseLogin(base.LoginRefused, err)
	}
	return a.Login(login.User, login.Password, info)
}
