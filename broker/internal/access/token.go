package access

import (
	"time"

	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/broker/internal/base"
)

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

func (r *Rights) setToken(u *auth.User) {
	r.token.stop()
	r.token.user = u
	r.token.expiry = time.AfterFunc(time.Until(u.Expires()), func() {
		r.client.Close(base.Errorf(base.ConnectionForced, "access token expired"))
	})
}

// UsesToken reports whether the connection logged in with an access token.
func (r *Rights) UsesToken() bool { return r.token.user != nil }

// scoped reports whether the scopes of a token give the connection's permissions.
func (r *Rights) scoped() bool { return r.UsesToken() && r.token.user.FromToken() }

// TokenExpiry returns when the connection's access token expires. UsesToken must be true.
func (r *Rights) TokenExpiry() time.Time { return r.token.user.Expires() }

// Refresh replaces the connection's token with one from VerifyToken. Errors: NotAllowed.
func (r *Rights) Refresh(u *auth.User) *base.Error {
	if u.Name != r.user.Name() {
		return base.Errorf(base.NotAllowed, "the new token belongs to another user")
	}
	if r.UsesToken() {
		u = r.token.user.Renewed(u)
	}
	if e := r.checkProtocol(u); e != nil {
		return e
	}
	if u.FromToken() {
		access, ok := r.logins.users.AccessOf(u, r.info.VHost)
		if !ok && !r.Guard().OpensVHost() {
			return base.Errorf(base.NotAllowed, "the new token has no scope for vhost '%s'", r.info.VHost)
		}
		r.access = r.fillVariables(access)
		r.renewals++
	} else if r.backend != nil {
		r.backend.user = u
		r.forgetDecisions()
	}
	r.setToken(u)
	return nil
}

// Relogin continues the connection with a later login whose permissions come from no token. It
// reports false if that is of another user, or has its permissions from another kind of source.
func (r *Rights) Relogin(u *User) bool {
	if u.Name() != r.user.Name() || u.user.FromToken() || u.FromBackend() != r.user.FromBackend() {
		return false
	}
	if r.backend != nil {
		r.backend.user = u.user
		r.forgetDecisions()
	}
	if u.user.HasExpiry() {
		r.setToken(u.user)
	}
	return true
}
