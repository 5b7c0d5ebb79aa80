// Package oauth verifies OAuth 2 access tokens in JWT format. No error contains a token.
package oauth

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/firemq/firemq/broker/auth"
)

// clockSkew is how far the issuer's clock may be ahead. It does not extend a token's life.
const clockSkew = time.Minute

// Algorithms are the supported signature algorithms. All are asymmetric, so a public key cannot be
// misused as an HMAC secret.
var Algorithms = []string{"RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA"}

// Verifier checks tokens. It is safe for concurrent use.
type Verifier struct {
	Keys        *Keys
	Audience    string
	Issuer      string // "": not checked
	ScopePrefix string
	ScopeClaims []string // in addition to "scope"
	UserClaims  []string // tried before "sub" and "client_id"
	Algorithms  []string // empty: all

	ScopeAliases map[string][]string
	static       []any // from AddKeys
}

// Verify returns the token's user. It blocks while keys are fetched.
func (v *Verifier) Verify(raw string) (*auth.User, error) {
	var allowed []jose.SignatureAlgorithm
	for _, a := range Algorithms {
		if len(v.Algorithms) == 0 || slices.Contains(v.Algorithms, a) {
			allowed = append(allowed, jose.SignatureAlgorithm(a))
		}
	}
	token, err := jwt.ParseSigned(raw, allowed)
	if err != nil { // its text may quote the token
		return nil, errors.New("token is malformed or its signature algorithm is not allowed")
	}
	var std jwt.Claims
	var claims map[string]any
	signedWith := func(key any) bool { return token.Claims(key, &std, &claims) == nil }
	if !slices.ContainsFunc(v.static, signedWith) {
		keys, err := v.Keys.find(token.Headers[0].KeyID)
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(keys, signedWith) {
			return nil, errors.New("token has an invalid signature or malformed claims")
		}
	}
	switch now := time.Now(); {
	case std.Expiry == nil:
		return nil, errors.New("token has no exp claim")
	case !now.Before(std.Expiry.Time()):
		return nil, fmt.Errorf("token expired at %s", std.Expiry.Time().UTC().Format(time.RFC3339))
	case std.NotBefore != nil && now.Add(clockSkew).Before(std.NotBefore.Time()):
		return nil, errors.New("token is not valid yet; check the clocks")
	case !std.Audience.Contains(v.Audience):
		return nil, fmt.Errorf("token audience %v does not include %s", std.Audience, v.Audience)
	case v.Issuer != "" && std.Issuer != v.Issuer:
		return nil, fmt.Errorf("token issuer '%s' is not %s", std.Issuer, v.Issuer)
	}
	var scopes []string
	for _, claim := range append([]string{"scope"}, v.ScopeClaims...) {
		for _, s := range v.expand(words(lookup(claims, claim))) {
			if s, ok := strings.CutPrefix(s, v.ScopePrefix); ok {
				scopes = append(scopes, s)
			}
		}
	}
	for _, claim := range slices.Concat(v.UserClaims, []string{"sub", "client_id"}) {
		if name, _ := claims[claim].(string); name != "" {
			return auth.TokenUser(name, scopes, std.Expiry.Time()), nil
		}
	}
	return nil, errors.New("token has no sub or client_id claim; set oauth.user_claims")
}

// expand replaces aliases with their scopes.
func (v *Verifier) expand(scopes []string) (all []string) {
	for _, s := range scopes {
		if replacement, ok := v.ScopeAliases[s]; ok {
			all = append(all, replacement...)
		} else {
			all = append(all, s)
		}
	}
	return all
}

// lookup finds a claim by its name, or by a dotted path such as realm_access.roles.
func lookup(claims map[string]any, path string) any {
	first, rest, nested := strings.Cut(path, ".")
	if v, ok := claims[path]; ok || !nested {
		return v
	}
	inner, _ := claims[first].(map[string]any)
	return lookup(inner, rest)
}

// words reads a space-separated string or a list of strings.
func words(claim any) (all []string) {
	if s, ok := claim.(string); ok {
		return strings.Fields(s)
	}
	items, _ := claim.([]any)
	for _, item := range items {
		if s, ok := item.(string); ok {
			all = append(all, s)
		}
	}
	return all
}
