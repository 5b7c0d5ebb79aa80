package server

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/firemq/firemq/server/internal/oauth"
)

// OAuth configures logins with access tokens, like the oauth settings. The zero value is off.
type OAuth struct {
	Audience, Issuer, JWKSURL, CAFile, ScopePrefix string
	ScopeClaims, UserClaims, Algorithms, KeyFiles  []string
	ScopeAliases                                   map[string][]string

	DiscoveryURL, InlineKeys, CADepth, DetailsType string
	AcceptedIssuers                                []string
	AnyAudience                                    bool
	UI                                             OAuthUI

	// These apply to the whole broker, and are not read in the elements of ResourceServers.
	ResourceServers              []OAuth
	UIPasswords, NoHTTPPasswords bool
}

// OAuthUI configures single sign-on for one resource server, like the oauth.ui_ settings.
type OAuthUI struct {
	ClientID, ClientSecret, Scopes, Label      string
	Issuer, DiscoveryURL, PortalURL, LogoutURL string
	AuthorizeParams, TokenParams               url.Values
}

const defaultUIScopes = "openid profile"

var oauthSettings = slices.Concat(resourceServerSettings, []Setting{
	{
		Flag: "oauth-ui-passwords", Section: "oauth", Key: "ui_passwords", Default: "false", kind: boolean,
		Help:  "offer the password form in the UI beside single sign-on",
		apply: field(func(c *Config) *bool { return &c.Options.OAuth.UIPasswords }, parseBool),
	},
	{
		Flag: "oauth-http-passwords", Section: "oauth", Key: "http_passwords", Default: "true", kind: boolean,
		Help:  "accept user names and passwords in the HTTP API; false accepts only tokens",
		apply: field(func(c *Config) *bool { return &c.Options.OAuth.NoHTTPPasswords }, parseNegated),
	},
	{
		Flag: "oauth-resource-servers", Section: "oauth", Key: "resource_servers", Default: "", Arg: "json", kind: text, Secret: true,
		Help:  "further resource servers, as a JSON array of objects with the keys of this section",
		apply: field(func(c *Config) *[]OAuth { return &c.Options.OAuth.ResourceServers }, parseResourceServers),
	},
})

// resourceServerSettings are the settings that each resource server has.
var resourceServerSettings = []Setting{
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
		Help:  "comma-separated signature algorithms to accept; leave empty for all that fit the keys",
		apply: field(func(c *Config) *[]string { return &c.Options.OAuth.Algorithms }, listOf(oauth.Algorithms...)),
	},
	{
		Flag: "oauth-accepted-issuers", Section: "oauth", Key: "accepted_issuers", Default: "", Arg: "urls", kind: list,
		Help:  "comma-separated further values of the iss claim, or * for any",
		apply: field(func(c *Config) *[]string { return &c.Options.OAuth.AcceptedIssuers }, parseList),
	},
	{
		Flag: "oauth-verify-audience", Section: "oauth", Key: "verify_audience", Default: "true", kind: boolean,
		Help:  "require the audience in the aud claim",
		apply: field(func(c *Config) *bool { return &c.Options.OAuth.AnyAudience }, parseNegated),
	},
	{
		Flag: "oauth-discovery-url", Section: "oauth", Key: "discovery_url", Default: "", Arg: "url", kind: text,
		Help:  "URL of the discovery document, if it is not at the issuer's well-known path",
		apply: field(func(c *Config) *string { return &c.Options.OAuth.DiscoveryURL }, parseSecureURL),
	},
	{
		Flag: "oauth-inline-keys", Section: "oauth", Key: "inline_keys", Default: "", Arg: "json", kind: text, Secret: true,
		Help:  "static signing keys or HMAC secrets, as a JSON array of JSON Web Keys or PEM strings",
		apply: field(func(c *Config) *string { return &c.Options.OAuth.InlineKeys }, parseInlineKeys),
	},
	{
		Flag: "oauth-ca-depth", Section: "oauth", Key: "ca_depth", Default: "", Arg: "n", kind: text,
		Help:  "maximum number of intermediate CAs of the issuer's HTTPS certificate; leave empty for no limit",
		apply: field(func(c *Config) *string { return &c.Options.OAuth.CADepth }, parseDepth),
	},
	{
		Flag: "oauth-details-type", Section: "oauth", Key: "details_type", Default: "", Arg: "type", kind: text,
		Help:  "type of the authorization_details that grant permissions; leave empty for none",
		apply: field(func(c *Config) *string { return &c.Options.OAuth.DetailsType }, parseText),
	},
	{
		Flag: "oauth-ui-client-id", Section: "oauth", Key: "ui_client_id", Default: "", Arg: "id", kind: text,
		Help:  "client ID of the UI at the identity provider; enables single sign-on",
		apply: field(func(c *Config) *string { return &c.Options.OAuth.UI.ClientID }, parseText),
	},
	{
		Flag: "oauth-ui-client-secret", Section: "oauth", Key: "ui_client_secret", Default: "", Arg: "secret", kind: text, Secret: true,
		Help:  "secret of that client, if it has one; browsers never receive it",
		apply: field(func(c *Config) *string { return &c.Options.OAuth.UI.ClientSecret }, parseText),
	},
	{
		Flag: "oauth-ui-scopes", Section: "oauth", Key: "ui_scopes", Default: defaultUIScopes, Arg: "scopes", kind: text,
		Help:  "space-separated scopes that the UI requests",
		apply: field(func(c *Config) *string { return &c.Options.OAuth.UI.Scopes }, parseText),
	},
	{
		Flag: "oauth-ui-label", Section: "oauth", Key: "ui_label", Default: "", Arg: "text", kind: text,
		Help:  "name of the identity provider on the login page",
		apply: field(func(c *Config) *string { return &c.Options.OAuth.UI.Label }, parseText),
	},
	{
		Flag: "oauth-ui-issuer", Section: "oauth", Key: "ui_issuer", Default: "", Arg: "url", kind: text,
		Help:  "issuer for the UI's login, if it differs from oauth.issuer",
		apply: field(func(c *Config) *string { return &c.Options.OAuth.UI.Issuer }, parseSecureURL),
	},
	{
		Flag: "oauth-ui-discovery-url", Section: "oauth", Key: "ui_discovery_url", Default: "", Arg: "url", kind: text,
		Help:  "discovery document for the UI's login, if it differs",
		apply: field(func(c *Config) *string { return &c.Options.OAuth.UI.DiscoveryURL }, parseSecureURL),
	},
	{
		Flag: "oauth-ui-authorize-params", Section: "oauth", Key: "ui_authorize_params", Default: "", Arg: "query", kind: text,
		Help:  "additional parameters of the authorization request, such as audience=mq&prompt=login",
		apply: field(func(c *Config) *url.Values { return &c.Options.OAuth.UI.AuthorizeParams }, parseQuery),
	},
	{
		Flag: "oauth-ui-token-params", Section: "oauth", Key: "ui_token_params", Default: "", Arg: "query", kind: text, Secret: true,
		Help:  "additional parameters of token requests",
		apply: field(func(c *Config) *url.Values { return &c.Options.OAuth.UI.TokenParams }, parseQuery),
	},
	{
		Flag: "oauth-ui-logout-url", Section: "oauth", Key: "ui_logout_url", Default: "", Arg: "url", kind: text,
		Help:  "page that ends the session at the identity provider; leave empty to discover it",
		apply: field(func(c *Config) *string { return &c.Options.OAuth.UI.LogoutURL }, parseSecureURL),
	},
	{
		Flag: "oauth-ui-portal-url", Section: "oauth", Key: "ui_portal_url", Default: "", Arg: "url", kind: text,
		Help:  "portal or proxy that logs users in and passes their token to the UI; replaces the client ID",
		apply: field(func(c *Config) *string { return &c.Options.OAuth.UI.PortalURL }, parseSecureURL),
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

func parseNegated(s string) (bool, error) {
	on, err := parseBool(s)
	return !on, err
}

func parseSecureURL(s string) (string, error) {
	if s == "" {
		return "", nil
	}
	return s, oauth.CheckURL(s)
}

func parseQuery(s string) (url.Values, error) {
	query, err := url.ParseQuery(s)
	if err != nil {
		return nil, errors.New("expected NAME=VALUE&NAME=VALUE, with special characters percent-encoded")
	}
	return query, nil
}

func parseInlineKeys(s string) (string, error) {
	_, err := oauth.ParseKeys(s)
	return s, err
}

// parseResourceServers reads objects such as {"audience": "dev", "issuer": "https://id.example"}.
// They inherit nothing, so that one provider's keys are never trusted for another's audience.
func parseResourceServers(s string) (servers []OAuth, err error) {
	var objects []map[string]any
	err = json.Unmarshal([]byte(cmp.Or(s, "[]")), &objects)
	if err != nil {
		return nil, errors.New(`expected a JSON array of objects, such as [{"audience": "dev", "issuer": "https://id.example"}]`)
	}
	for i, object := range objects {
		var c Config
		for _, key := range slices.Sorted(maps.Keys(object)) {
			at := slices.IndexFunc(resourceServerSettings, func(s Setting) bool { return s.Key == key })
			if at < 0 {
				return nil, fmt.Errorf("resource server %d: unknown key %q; expected a key of the oauth section", i+1, key)
			}
			setting := &resourceServerSettings[at]
			err = setting.apply(&c, settingText(setting, object[key]))
			if err != nil {
				return nil, fmt.Errorf("resource server %d: %s: %w", i+1, key, err)
			}
		}
		servers = append(servers, c.Options.OAuth)
	}
	return servers, nil
}

// settingText converts a JSON value to a setting's text.
func settingText(s *Setting, value any) string {
	items, isList := value.([]any)
	if text, ok := value.(string); ok {
		return text
	}
	if !isList || s.kind != list {
		text, _ := json.Marshal(value) // it came from JSON
		return string(text)
	}
	texts := make([]string, len(items))
	for i, item := range items {
		texts[i] = fmt.Sprint(item)
	}
	return strings.Join(texts, ",")
}

// servers returns all resource servers.
func (o *OAuth) servers() []OAuth {
	if o.Audience == "" {
		return o.ResourceServers
	}
	return append([]OAuth{*o}, o.ResourceServers...)
}

func (o *OAuth) enabled() bool { return len(o.servers()) > 0 }

func (o *OAuth) hasKeys() bool {
	return o.JWKSURL+o.Issuer+o.DiscoveryURL+o.InlineKeys != "" || len(o.KeyFiles) > 0
}

// checkOAuth rejects incomplete OAuth 2 settings.
func (o *Options) checkOAuth() error {
	if o.OAuth.NoHTTPPasswords && !o.OAuth.enabled() {
		return errors.New("--oauth-http-passwords=false (or management.disable_basic_auth) leaves no way to log in: configure OAuth 2")
	}
	if o.OAuth.Audience != "" || o.OAuth.hasKeys() || o.OAuth.UI.ClientID+o.OAuth.UI.PortalURL != "" {
		err := o.OAuth.check()
		if err != nil {
			return err
		}
	}
	seen := []string{o.OAuth.Audience}
	for _, r := range o.OAuth.ResourceServers {
		err := r.check()
		if err == nil && slices.Contains(seen, r.Audience) {
			err = errors.New("another resource server has the same audience")
		}
		if err != nil {
			return fmt.Errorf("--oauth-resource-servers (or auth_oauth2.resource_servers) %q: %w", r.Audience, err)
		}
		seen = append(seen, r.Audience)
	}
	return nil
}

func (o *OAuth) check() error {
	if o.Audience == "" || !o.hasKeys() {
		return errors.New("OAuth 2 requires --oauth-audience, and --oauth-issuer, --oauth-jwks-url or --oauth-keys")
	}
	_, err := parseSecureURL(cmp.Or(o.JWKSURL, o.DiscoveryURL, o.Issuer))
	if err != nil {
		return fmt.Errorf("--oauth-issuer or --oauth-jwks-url: %w", err)
	}
	if o.UI.ClientID != "" && o.UI.PortalURL+o.UI.Issuer+o.UI.DiscoveryURL+o.Issuer+o.DiscoveryURL == "" {
		return errors.New("--oauth-ui-client-id requires --oauth-issuer or --oauth-ui-issuer")
	}
	return nil
}
