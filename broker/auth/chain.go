package auth

import (
	"context"
	"errors"
	"slices"
	"strings"
)

// The names of the sources that need no Backend.
const (
	Internal         = "internal"          // the Store
	InternalLoopback = "internal_loopback" // the Store, for local clients only
	OAuth2           = "oauth2"            // the password is an access token
)

// Source is one of the names above, or a Backend with a name of its own.
type Source struct {
	Name    string
	Backend Backend
}

func (s Source) isStore() bool { return s.Name == Internal || s.Name == InternalLoopback }

// Link is one step of a Chain. Authn checks the credentials, and Authz gives the permissions.
type Link struct{ Authn, Authz Source }

// Chain logs a user in with the first link that accepts it. It is immutable.
type Chain struct {
	Links       []Link
	Store       *Store
	VerifyToken func(token string) (*User, error) // nil without OAuth 2
}

// ChainError has the reason of each link that was tried. Its text is for the log only.
type ChainError struct {
	Reasons []string
	// Guess means that a source rejected the password. An invalid token or a failed backend is none.
	Guess bool
	// Undecided means that a backend failed, so the password may have been correct.
	Undecided bool
}

func (e *ChainError) Error() string { return strings.Join(e.Reasons, "; ") }

// IsToken reports whether a password is treated as a JWT.
func (c *Chain) IsToken(password string) bool {
	return c.VerifyToken != nil && strings.HasPrefix(password, "ey") && strings.Count(password, ".") == 2
}

// HasBackend reports whether any login may have to wait for a Backend.
func (c *Chain) HasBackend() bool {
	return slices.ContainsFunc(c.Links, func(l Link) bool { return l.Authn.Backend != nil || l.Authz.Backend != nil })
}

// HasStore reports whether stored users can log in with their passwords.
func (c *Chain) HasStore() bool {
	return slices.ContainsFunc(c.Links, func(l Link) bool { return l.Authn.isStore() })
}

// Login tries the links in order. A link whose backend fails refuses the user. With tokensOnly, no
// source checks the password as a password.
func (c *Chain) Login(ctx context.Context, l Login, tokensOnly bool) (*User, *ChainError) {
	var refusal ChainError
	token := c.IsToken(l.Password)
	for _, link := range c.Links {
		verifies := link.Authn.Name == OAuth2
		if verifies && !token || !verifies && tokensOnly || link.Authn.isStore() && token {
			continue
		}
		if l.Conversation != nil && !link.Authn.isStore() {
			continue
		}
		u, err := c.follow(ctx, link, l)
		if err == nil {
			return u, nil
		}
		_, rejected := errors.AsType[*LoginError](err)
		refusal.Guess = refusal.Guess || rejected && !verifies && !l.Certified
		_, failed := errors.AsType[backendFailure](err)
		refusal.Undecided = refusal.Undecided || failed
		refusal.Reasons = append(refusal.Reasons, err.Error())
	}
	if refusal.Reasons == nil && token {
		refusal.Reasons = []string{"tokens are disabled by auth.backends; log in with a password"}
	} else if refusal.Reasons == nil {
		refusal.Reasons = []string{"internal users are disabled by auth.backends; log in with a token"}
	}
	return nil, new(refusal)
}

func (c *Chain) follow(ctx context.Context, link Link, l Login) (*User, error) {
	u, authorizer, err := c.ask(ctx, link.Authn, l)
	if err == nil && link.Authz.Name != link.Authn.Name {
		first := u
		l.User, l.Aliases, l.Authorizing = u.Name, nil, true
		l.Certified, l.Conversation = l.Certified || l.Conversation != nil, nil
		if u, authorizer, err = c.ask(ctx, link.Authz, l); err != nil {
			return nil, err
		}
		u = combine(first, u)
	}
	if err == nil && authorizer != nil {
		u.external = newExternal(u, authorizer, l)
	}
	return u, err
}

// combine returns a user with the name from authn, the permissions from authz and the tags of both.
func combine(authn, authz *User) *User {
	u := new(*authz)
	u.Name = authn.Name
	switch {
	case authz.HasExpiry(): // RabbitMQ takes a token's tags only when the token authenticates
		u.Tags = nil
		u.lease = &lease{expires: authz.Expires()}
	case authn.HasExpiry():
		u.lease = &lease{expires: authn.Expires(), authenticates: true, otherTags: authz.Tags}
	}
	u.Tags = mergeTags(authn.Tags, u.Tags)
	return u
}

func mergeTags(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

// backendFailure is the error of a Backend that did not decide.
type backendFailure struct{ error }

// ask logs in with one source. Only a Backend returns an Authorizer.
func (c *Chain) ask(ctx context.Context, s Source, l Login) (u *User, _ Authorizer, err error) {
	switch {
	case s.Backend != nil:
		a, err := s.Backend.Login(ctx, l)
		if _, refused := errors.AsType[*LoginError](err); err != nil && !refused {
			return nil, nil, backendFailure{err}
		}
		return &User{Name: l.User, Tags: a.Tags}, a.Authorizer, err
	case s.Name == OAuth2 && !c.IsToken(l.Password):
		err = errors.New("the secret is not a JWT")
	case s.Name == OAuth2:
		u, err = c.VerifyToken(l.Password)
	case s.Name == InternalLoopback && !l.Authorizing && !IsLocal(l.Remote):
		err = refuse(l.User, "the backend internal_loopback accepts only local clients")
	case l.Authorizing || l.Certified:
		u, err = c.find(l)
	case l.Conversation != nil:
		u, err = l.Conversation.verify(c.Store)
		if err == nil && l.AfterProof != nil {
			err = l.AfterProof(u)
		}
	default:
		u, err = c.Store.Authenticate(l.User, l.Password)
	}
	return u, nil, err
}

// find returns the stored user of a login that is already authenticated.
func (c *Chain) find(l Login) (*User, error) {
	for _, name := range slices.Concat([]string{l.User}, l.Aliases) {
		if u, ok := c.Store.User(name); ok {
			return u, nil
		}
	}
	if l.Authorizing {
		return nil, refuse(l.User, "authenticated, but no stored user has this name; create the user and its permissions")
	}
	return nil, errors.New("no user matches the client certificate; create the user or check tls.login_from")
}
