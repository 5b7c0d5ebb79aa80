package server

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/firemq/firemq/server/internal/oauth"
)

// ClientTLS configures mutual TLS. The zero value requests no client certificates.
type ClientTLS struct {
	CAFile          string
	Mode, HTTPSMode string // "require" (the default), "optional" or "off"
	LoginFrom       string // as the setting tls.login_from
}

// OAuth configures logins with access tokens, like the oauth settings. The zero value is off.
type OAuth struct {
	Audience, Issuer, JWKSURL, CAFile, ScopePrefix string
	ScopeClaims, UserClaims, Algorithms, KeyFiles  []string
	ScopeAliases                                   map[string][]string
}

// Proxy describes the proxies in front of the broker.
type Proxy struct {
	Listeners  []string // that expect the PROXY protocol, such as "amqp"
	Trusted    []netip.Prefix
	PathPrefix string // such as "/mq", without a final slash
}

var securitySettings = []Setting{
	{
		Flag: "https", Section: "listeners", Key: "https", Default: "off", Arg: "host:port", kind: listener,
		Help:  "HTTPS listener for management, metrics and WebSocket: host:port, port or off",
		apply: field(func(c *Config) *string { return &c.Options.HTTPS }, parseListener),
	},
	{
		Flag: "tls-client-ca", Section: "tls", Key: "client_ca", Default: "", Arg: "file", kind: text,
		Help:  "PEM file with the CAs of client certificates; enables mutual TLS",
		apply: field(func(c *Config) *string { return &c.Options.ClientTLS.CAFile }, parseText),
	},
	{
		Flag: "tls-client-auth", Section: "tls", Key: "client_auth", Default: "require", Arg: "mode", kind: text,
		Help:  "client certificates on all messaging TLS listeners, if tls.client_ca is set: require, optional or off",
		apply: field(func(c *Config) *string { return &c.Options.ClientTLS.Mode }, parseClientAuth),
	},
	{
		Flag: "https-client-auth", Section: "tls", Key: "https_client_auth", Default: "require", Arg: "mode", kind: text,
		Help:  "client certificates on https, if tls.client_ca is set: require, optional or off",
		apply: field(func(c *Config) *string { return &c.Options.ClientTLS.HTTPSMode }, parseClientAuth),
	},
	{
		Flag: "tls-login-from", Section: "tls", Key: "login_from", Default: "distinguished_name", Arg: "field", kind: text,
		Help:  "certificate field that names the user for SASL EXTERNAL: distinguished_name, common_name, dns, email or uri",
		apply: field(func(c *Config) *string { return &c.Options.ClientTLS.LoginFrom }, parseLoginFrom),
	},
	{
		Flag: "metrics-per-queue", Section: "metrics", Key: "per_queue", Default: "true", kind: boolean,
		Help:  "serve series that name queues and other objects; false serves only totals",
		apply: field(func(c *Config) *bool { return &c.Options.NoQueueMetrics }, func(s string) (bool, error) { on, err := parseBool(s); return !on, err }),
	},
	{
		Flag: "event-exchange", Section: "compat", Key: "event_exchange", Default: "false", kind: boolean,
		Help:  "publish broker events to amq.rabbitmq.event in the default vhost",
		apply: field(func(c *Config) *bool { return &c.Options.EventExchange }, parseBool),
	},
	{
		Flag: "auth-backends", Section: "auth", Key: "backends", Default: "internal,oauth2", Arg: "names", kind: list,
		Help:  "comma-separated sources of users: internal, and oauth2 if it is configured",
		apply: field(func(c *Config) *[]string { return &c.Options.AuthBackends }, listOf("internal", "oauth2")),
	},
	{
		Flag: "auth-mechanisms", Section: "auth", Key: "mechanisms", Default: "PLAIN,AMQPLAIN,EXTERNAL,ANONYMOUS", Arg: "names", kind: list,
		Help:  "comma-separated SASL mechanisms of messaging clients",
		apply: field(func(c *Config) *[]string { return &c.Options.AuthMechanisms }, listOf("PLAIN", "AMQPLAIN", "EXTERNAL", "ANONYMOUS")),
	},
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
	{
		Flag: "proxy-protocol", Section: "proxy", Key: "protocol", Default: "", Arg: "listeners", kind: list,
		Help:  "comma-separated listeners that expect the PROXY protocol from trusted proxies, such as amqp,https",
		apply: field(func(c *Config) *[]string { return &c.Options.Proxy.Listeners }, parseProxiedListeners),
	},
	{
		Flag: "trusted-proxies", Section: "proxy", Key: "trusted", Default: "", Arg: "addresses", kind: list,
		Help:  "comma-separated IP addresses or CIDR ranges of proxies that send the PROXY protocol",
		apply: field(func(c *Config) *[]netip.Prefix { return &c.Options.Proxy.Trusted }, parseNetworks),
	},
	{
		Flag: "path-prefix", Section: "proxy", Key: "path_prefix", Default: "", Arg: "path", kind: text,
		Help:  "also serve the UI, API and WebSocket below this path, such as /mq",
		apply: field(func(c *Config) *string { return &c.Options.Proxy.PathPrefix }, parsePathPrefix),
	},
}

// bySection groups settings by section, in the order in which the sections first appear.
func bySection(all []Setting) []Setting {
	first := func(s Setting) int {
		return slices.IndexFunc(all, func(o Setting) bool { return o.Section == s.Section })
	}
	return slices.SortedStableFunc(slices.Values(all), func(a, b Setting) int { return first(a) - first(b) })
}

var (
	parseClientAuth = choiceOf("require", "optional", "off")
	parseLoginFrom  = choiceOf("distinguished_name", "common_name", "dns", "email", "uri")
)

func choiceOf(choices ...string) func(string) (string, error) {
	return func(s string) (string, error) {
		if !slices.Contains(choices, s) {
			return "", fmt.Errorf("expected one of %s", strings.Join(choices, ", "))
		}
		return s, nil
	}
}

func listOf(choices ...string) func(string) ([]string, error) {
	return func(s string) ([]string, error) {
		items, _ := parseList(s)
		for _, item := range items {
			if _, err := choiceOf(choices...)(item); err != nil {
				return nil, err
			}
		}
		return items, nil
	}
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

func parseProxiedListeners(s string) ([]string, error) {
	names := []string{"http", "https"}
	for _, p := range new(Server).protocols() {
		names = append(names, strings.TrimPrefix(p.flag, "--"))
	}
	return listOf(names...)(s)
}

func parseNetworks(s string) (networks []netip.Prefix, _ error) {
	items, _ := parseList(s)
	for _, item := range items {
		if ip, err := netip.ParseAddr(item); err == nil {
			networks = append(networks, netip.PrefixFrom(ip.Unmap(), ip.Unmap().BitLen()))
		} else if network, err := netip.ParsePrefix(item); err == nil {
			networks = append(networks, network)
		} else {
			return nil, errors.New("expected IP addresses or CIDR ranges, such as 10.0.0.0/24")
		}
	}
	return networks, nil
}

var (
	validPrefix    = regexp.MustCompile(`^(/[\w~-][\w.~-]*)*$`)
	reservedPrefix = regexp.MustCompile(`^/(api|ui|fire|metrics|healthz)(/|$)`)
)

func parsePathPrefix(s string) (string, error) {
	if s = strings.TrimSuffix(s, "/"); !validPrefix.MatchString(s) || reservedPrefix.MatchString(s) {
		return "", errors.New("expected a path such as /mq that is outside /api, /ui, /fire, /metrics and /healthz")
	}
	return s, nil
}

func (o *Options) usesBackend(name string) bool {
	return o.AuthBackends == nil || slices.Contains(o.AuthBackends, name)
}

// checkSecurity rejects incomplete or contradictory security settings.
func (o *Options) checkSecurity() error {
	_, https := address(o.HTTPS)
	keys := cmp.Or(o.OAuth.JWKSURL, o.OAuth.Issuer)
	tokens := keys != "" || len(o.OAuth.KeyFiles) > 0
	switch {
	case (https || o.ClientTLS.CAFile != "") && o.TLSCert == "":
		return errors.New("--https and --tls-client-ca require a certificate: set --tls-cert and --tls-key")
	case (len(o.Proxy.Listeners) == 0) != (len(o.Proxy.Trusted) == 0):
		return errors.New("the PROXY protocol requires both --proxy-protocol (or proxy_protocol) and --trusted-proxies")
	case tokens != (o.OAuth.Audience != ""):
		return errors.New("OAuth 2 requires --oauth-audience, and --oauth-issuer, --oauth-jwks-url or --oauth-keys")
	case tokens && !o.usesBackend("oauth2"):
		return errors.New("OAuth 2 is configured but disabled: add oauth2 to --auth-backends (or auth_backends)")
	case !tokens && !o.usesBackend("internal"):
		return errors.New("no user could log in: add internal to --auth-backends, or set --oauth-audience")
	case o.NoQueueMetrics && o.MetricsPerObject:
		return errors.New("--metrics-per-object conflicts with --metrics-per-queue=false: remove one of them")
	}
	if err := oauth.CheckURL(keys); keys != "" && err != nil {
		return fmt.Errorf("--oauth-issuer or --oauth-jwks-url: %w", err)
	}
	return nil
}

// warnOfCertificateLogin reports logins that cannot succeed, because no listener requests a
// certificate.
func (c *Config) warnOfCertificateLogin() {
	o := &c.Options
	fix := "set --tls-client-ca"
	if o.ClientTLS.CAFile != "" {
		if o.ClientTLS.Mode != "off" {
			return
		}
		fix = "set --tls-client-auth to require or optional"
	}
	warn := func(flag string, used bool) {
		if used {
			c.Warnings = append(c.Warnings, c.place(c.at(flag))+": no client can log in with a certificate: "+fix)
		}
	}
	warn("auth-mechanisms", slices.Equal(o.AuthMechanisms, []string{"EXTERNAL"}))
	warn("mqtt-certificate-login", o.MQTT.CertificateLogin)
	warn("stomp-certificate-login", o.STOMP.CertificateLogin)
}
