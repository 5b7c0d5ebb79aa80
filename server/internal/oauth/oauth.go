// Package oauth verifies OAuth 2 access tokens in JWT format, and obtains them for the UI. No error
// contains a token.
package oauth

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/firemq/firemq/broker/auth"
)

// clockSkew is how far the issuer's clock may be ahead. It does not extend a token's life.
const clockSkew = time.Minute

// Algorithms are the supported signature algorithms. The HS ones work only with a secret from
// ParseKeys, so a public key cannot be misused as one.
var Algorithms = []string{
	"RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA", "HS256", "HS384", "HS512",
}

// unknownUser is RabbitMQ's name for the user of a token without a user claim.
const unknownUser = "unknown"

var errMalformed = errors.New("token is malformed or its signature algorithm is not allowed")

// ResourceServer says how the tokens for one audience are checked and read. It is immutable.
type ResourceServer struct {
	Audience    string
	AnyAudience bool
	Provider    *Provider
	Keys        *Keys
	Static      []Key    // tried first, whatever the key ID
	Algorithms  []string // empty: all
	UserClaims  []string // tried before "sub" and "client_id"

	ScopePrefix  string
	ScopeClaims  []string // in addition to "scope"
	ScopeAliases map[string][]string
	DetailsType  string // of the authorization_details that apply; "": none
}

// Verifier checks tokens. It is safe for concurrent use.
type Verifier struct {
	Servers []*ResourceServer
	Log     *slog.Logger // told of a token that grants nothing
}

// checkedClaims omits the other registered claims, to which some issuers give unusual types.
type checkedClaims struct {
	Issuer    any              `json:"iss"`
	Expiry    *jwt.NumericDate `json:"exp"`
	NotBefore *jwt.NumericDate `json:"nbf"`
}

// Close stops refreshing the signing keys.
func (v *Verifier) Close() {
	for _, s := range v.Servers {
		s.Keys.Close()
	}
}

// Verify returns the token's user. It blocks while an unknown key is fetched.
func (v *Verifier) Verify(raw string) (*auth.User, error) {
	var allowed []jose.SignatureAlgorithm
	for _, a := range Algorithms {
		allowed = append(allowed, jose.SignatureAlgorithm(a))
	}
	token, err := jwt.ParseSigned(raw, allowed)
	if err != nil { // its text may quote the token
		return nil, errMalformed
	}
	var std checkedClaims
	var claims map[string]any
	err = token.UnsafeClaimsWithoutVerification(&std, &claims) // the audience selects the keys
	if err != nil {
		return nil, errors.New("token has malformed claims")
	}
	s, err := v.serverFor(words(claims["aud"]))
	if err != nil {
		return nil, err
	}
	err = cmp.Or(s.checkSignature(token), s.checkClaims(&std))
	if err != nil {
		return nil, err
	}
	name, scopes := s.userName(claims), s.scopes(claims)
	if len(scopes) == 0 {
		v.Log.Warn("token has no applicable scope; check oauth.scope_prefix, oauth.scope_claims and oauth.scope_aliases",
			"user", name, "scope_prefix", s.ScopePrefix)
	}
	return auth.TokenUser(name, scopes, std.Expiry.Time()), nil
}

// serverFor returns the one resource server in the audience, or else the one that accepts any.
func (v *Verifier) serverFor(audience []string) (*ResourceServer, error) {
	var named, open []*ResourceServer
	var all []string
	for _, s := range v.Servers {
		all = append(all, s.Audience)
		if slices.Contains(audience, s.Audience) {
			named = append(named, s)
		} else if s.AnyAudience {
			open = append(open, s)
		}
	}
	switch text := strings.Join(audience, " "); {
	case len(named) == 1:
		return named[0], nil
	case len(named) > 1:
		return nil, fmt.Errorf("token audience [%.200s] includes more than one resource server", text)
	case len(open) != 1:
		return nil, fmt.Errorf("token audience [%.200s] does not include %s", text, strings.Join(all, " or "))
	}
	return open[0], nil
}

func (s *ResourceServer) checkSignature(token *jwt.JSONWebToken) error {
	header := token.Headers[0]
	hmac := strings.HasPrefix(header.Algorithm, "HS")
	listed := len(s.Algorithms) == 0 || slices.Contains(s.Algorithms, header.Algorithm)
	if !listed || hmac && !slices.ContainsFunc(s.Static, Key.isSecret) {
		return errMalformed
	}
	fits := func(k Key) bool {
		return k.isSecret() == hmac && cmp.Or(k.algorithm, header.Algorithm) == header.Algorithm
	}
	signedWith := func(k Key) bool { return fits(k) && token.Claims(k.verifier()) == nil }
	if slices.ContainsFunc(s.Static, signedWith) {
		return nil
	}
	if !hmac {
		keys, err := s.Keys.find(header.KeyID)
		if err != nil || slices.ContainsFunc(keys, signedWith) {
			return err
		}
		if keys != nil && !slices.ContainsFunc(keys, fits) {
			return fmt.Errorf("token is signed with %s, but the issuer's key is for %.20s", header.Algorithm, keys[0].algorithm)
		}
	}
	return errors.New("token has an invalid signature")
}

func (s *ResourceServer) checkClaims(std *checkedClaims) error {
	switch now := time.Now(); {
	case std.Expiry == nil:
		return errors.New("token has no exp claim")
	case !now.Before(std.Expiry.Time()):
		return fmt.Errorf("token expired at %s", std.Expiry.Time().UTC().Format(time.RFC3339))
	case std.NotBefore != nil && now.Add(clockSkew).Before(std.NotBefore.Time()):
		return errors.New("token is not valid yet; check the clocks")
	}
	issuer, _ := std.Issuer.(string)
	err := s.Provider.checkIssuer(issuer)
	if err != nil {
		return fmt.Errorf("token %w", err)
	}
	return nil
}

func (s *ResourceServer) userName(claims map[string]any) string {
	for _, claim := range slices.Concat(s.UserClaims, []string{"sub", "client_id"}) {
		if name, _ := claims[claim].(string); name != "" {
			return name
		}
	}
	return unknownUser
}
