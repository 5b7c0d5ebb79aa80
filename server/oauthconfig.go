package server

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/firemq/firemq/server/internal/oauth"
)

// OAuth configures logins with access tokens, like the oauth settings. The zero value is off.
type OAuth struct {
	Audience, Issuer, JWKSURL, CAFile, ScopePrefix string
	ScopeClaims, UserClaims, Algorithms, KeyFiles  []string
	ScopeAliases                                   map[string][]string
}

var oauthSettings = []Setting{
	{
		Flag: "oauth-audience", Section: "oauth", Key: "audience", Default: "", Arg: "name", kind: text,
		Help:  "resource server ID that tokens must have in their aud claim; enables OAuth 2",
		apply: field(func(c *Config) *string { return &c.Options.OAuth.Audience }, parseText),
	},
	{
		Flag: "oauth-issuer", Section: "oauth", Key: "issuer", Default: "", Arg: "url", kind: text,
		Help:  "required iss claim, and the base URL for discovery of signing keys",
		apply: field(func(c *Config) *string { return &c.Options.OAuth.Issuer }, parseText),
	},
	{
		Flag: "oauth-jwks-url", Section: "oauth", Key: "jwks_url", Default: "", Arg: "url", kind: text,
		Help:  "URL of the signing keys; replaces discovery",
		apply: field(func(c *Config) *string { return &c.Options.OAuth.JWKSURL }, parseText),
	},
	{
		Flag: "oauth-keys", Section: "oauth", Key: "keys", Default: "", Arg: "files", kind: list,
		Help:  "comma-separated PEM files with static signing keys or certificates",
		apply: field(func(c *Config) *[]string { return &c.Options.OAuth.KeyFiles }, parseList),
	},
	{
		Flag: "oauth-scope-aliases", Section: "oauth", Key: "scope_aliases", Default: "", Arg: "aliases", kind: list,
		Help:  "comma-separated ALIAS=SCOPES pairs, with spaces between the scopes",
		apply: field(func(c *Config) *map[string][]string { return &c.Options.OAuth.ScopeAliases }, parseAliases),
	},
	{
		Flag: "oauth-ca", Section: "oauth", Key: "ca", Default: "", Arg: "file", kind: text,
		Help:  "PEM file with the CAs of the issuer's HTTPS certificate; leave empty for the system's",
		apply: field(func(c *Config) *string { return &c.Options.OAuth.CAFile }, parseText),
	},
	{
		Flag: "oauth-scope-prefix", Section: "oauth", Key: "scope_prefix", Default: "", Arg: "prefix", kind: text,
		Help:  "prefix of the scopes that apply, or none; leave empty for the audience and a dot",
		apply: field(func(c *Config) *string { return &c.Options.OAuth.ScopePrefix }, parseText),
	},
	{
		Flag: "oauth-scope-claims", Section: "oauth", Key: "scope_claims", Default: "", Arg: "claims", kind: list,
		Help:  "comma-separated claims with additional scopes, such as realm_access.roles",
		apply: field(func(c *Config) *[]string { return &c.Options.OAuth.ScopeClaims }, parseList),
	},
	{
		Flag: "oauth-user-claims", Section: "oauth", Key: "user_claims", Default: "", Arg: "claims", kind: list,
		Help:  "comma-separated claims that name the user, tried before sub and client_id",
		apply: field(func(c *Config) *[]string { return &c.Options.OAuth.UserClaims }, parseList),
	},
	{
		Flag: "oauth-algorithms", Section: "oauth", Key: "algorithms", Default: "", Arg: "names", kind: list,
		Help:  "comma-separated signature algorithms to accept; leave empty for all asymmetric ones",
		apply: field(func(c *Config) *[]string { return &c.Options.OAuth.Algorithms }, listOf(oauth.Algorithms...)),
	},
}

func parseAliases(s string) (map[string][]string, error) {
	items, _ := parseList(s)
	aliases := map[string][]string{}
	for _, item := range items {
		alias, scopes, _ := strings.Cut(item, "=")
		if alias = strings.TrimSpace(alias); alias == "" || scopes == "" {
			return nil, errors.New("expected ALIAS=SCOPES, such as admin=firemq.tag:administrator")
		}
		aliases[alias] = append(aliases[alias], strings.Fields(scopes)...)
	}
	return aliases, nil
}

// checkOAuth rejects incomplete OAuth 2 settings.
func (o *Options) checkOAuth() error {
	keys := cmp.Or(o.OAuth.JWKSURL, o.OAuth.Issuer)
	tokens := keys != "" || len(o.OAuth.KeyFiles) > 0
	if tokens != o.OAuth.enabled() {
		return errors.New("OAuth 2 requires --oauth-audience, and --oauth-issuer, --oauth-jwks-url or --oauth-keys")
	}
	if err := oauth.CheckURL(keys); keys != "" && err != nil {
		return fmt.Errorf("--oauth-issuer or --oauth-jwks-url: %w", err)
	}
	return nil
}

func (o *OAuth) enabled() bool { return o.Audience != "" }
