package server

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
)

// Auth configures logins beyond Options.AuthBackends and Options.AuthMechanisms, like the auth
// settings. A duration of 0 selects its default, and a negative one stands for the setting's 0.
type Auth struct {
	APIBackends           []string // empty: Options.AuthBackends
	MechanismsForSASLOnly bool
	PermissionTTL         time.Duration
	FireSCRAM             string // "auto" (or empty), "ordinary" or "all"

	CacheBackend  string
	CacheTTL      time.Duration
	CacheRefusals bool

	Anonymous, MQTTAnonymous, STOMPAnonymous, KafkaAnonymous AnonymousLogin

	LDAP LDAP
	HTTP HTTPAuth
}

// AnonymousLogin has the credentials of clients that send none. The user "none" refuses them.
type AnonymousLogin struct{ User, Password string }

func (a AnonymousLogin) forBroker() broker.Anonymous {
	if a.User == "" || a.User == "none" {
		return broker.Anonymous{Off: a.User == "none"}
	}
	return broker.Anonymous{User: a.User, Password: cmp.Or(a.Password, broker.AnonymousUser)}
}

const (
	backendLDAP  = "ldap"
	backendHTTP  = "http"
	backendCache = "cache"

	defaultPermissionTTL = time.Minute
	defaultCacheTTL      = 15 * time.Second
)

var backendNames = []string{auth.Internal, auth.InternalLoopback, auth.OAuth2, backendLDAP, backendHTTP, backendCache}

var parseFireSCRAM = choiceOf("auto", "ordinary", "all")

var authSettings = slices.Concat([]Setting{
	{
		Flag: "auth-backends", Section: "auth", Key: "backends", Default: "internal,oauth2", Arg: "names", kind: list,
		Help:  "comma-separated sources of users, tried in order: internal, internal_loopback, oauth2, ldap, http or cache; A+B authenticates with A and authorizes with B",
		apply: field(func(c *Config) *[]string { return &c.Options.AuthBackends }, parseBackends),
	},
	{
		Flag: "auth-api-backends", Section: "auth", Key: "api_backends", Default: "", Arg: "names", kind: list,
		Help:  "sources of users for the HTTP API and UI; leave empty for auth.backends",
		apply: field(func(c *Config) *[]string { return &c.Options.Auth.APIBackends }, parseBackends),
	},
	{
		Flag: "auth-mechanisms", Section: "auth", Key: "mechanisms", Default: "PLAIN,AMQPLAIN,EXTERNAL,ANONYMOUS,SCRAM-SHA-256,SCRAM-SHA-512", Arg: "names", kind: list,
		Help:  "comma-separated SASL mechanisms of messaging clients; SCRAM is for Kafka and FireMQ protocol clients",
		apply: field(func(c *Config) *[]string { return &c.Options.AuthMechanisms }, listOf("PLAIN", "AMQPLAIN", "EXTERNAL", "ANONYMOUS", "SCRAM-SHA-256", "SCRAM-SHA-512")),
	},
	{
		Flag: "auth-mechanisms-sasl-only", Section: "auth", Key: "mechanisms_sasl_only", Default: "false", kind: boolean,
		Help:  "exempt MQTT and STOMP from auth.mechanisms, as RabbitMQ does",
		apply: field(func(c *Config) *bool { return &c.Options.Auth.MechanismsForSASLOnly }, parseBool),
	},
	{
		Flag: "auth-fire-scram", Section: "auth", Key: "fire_scram", Default: "auto", Arg: "passwords", kind: text,
		Help:  "passwords that work with SCRAM over the FireMQ protocol: all, ordinary (not those from Kafka's tools), or auto (ordinary, but none if Kafka is on and PLAIN is off)",
		apply: field(func(c *Config) *string { return &c.Options.Auth.FireSCRAM }, parseFireSCRAM),
	},
	{
		Flag: "auth-permission-ttl", Section: "auth", Key: "permission_ttl", Default: "1m", Arg: "duration", kind: duration,
		Help:  "time after which a connection asks LDAP or HTTP for a permission again; 0 for never",
		apply: field(func(c *Config) *time.Duration { return &c.Options.Auth.PermissionTTL }, parseLifetime),
	},
	{
		Flag: "auth-cache-backend", Section: "auth", Key: "cache_backend", Default: "internal", Arg: "name", kind: text,
		Help:  "source of users behind the backend cache, such as ldap or ldap+http",
		apply: field(func(c *Config) *string { return &c.Options.Auth.CacheBackend }, parseCacheBackend),
	},
	{
		Flag: "auth-cache-ttl", Section: "auth", Key: "cache_ttl", Default: "15s", Arg: "duration", kind: duration,
		Help:  "time for which the backend cache keeps a response",
		apply: field(func(c *Config) *time.Duration { return &c.Options.Auth.CacheTTL }, parseLifetime),
	},
	{
		Flag: "auth-cache-refusals", Section: "auth", Key: "cache_refusals", Default: "false", kind: boolean,
		Help:  "also keep refusals in the backend cache",
		apply: field(func(c *Config) *bool { return &c.Options.Auth.CacheRefusals }, parseBool),
	},
},
	anonymousSettings("", "leave empty for guest on loopback while it has its default password", func(a *Auth) *AnonymousLogin { return &a.Anonymous }),
	anonymousSettings("MQTT", "leave empty for auth.anonymous_user", func(a *Auth) *AnonymousLogin { return &a.MQTTAnonymous }),
	anonymousSettings("STOMP", "leave empty for auth.anonymous_user", func(a *Auth) *AnonymousLogin { return &a.STOMPAnonymous }),
	anonymousSettings("Kafka", "leave empty for auth.anonymous_user", func(a *Auth) *AnonymousLogin { return &a.KafkaAnonymous }),
	ldapSettings, httpAuthSettings,
)

func anonymousSettings(protocol, ifEmpty string, of func(*Auth) *AnonymousLogin) []Setting {
	flag := strings.TrimPrefix(strings.ToLower(protocol)+"-anonymous", "-")
	key := strings.ReplaceAll(flag, "-", "_")
	return []Setting{{
		Flag: flag + "-user", Section: "auth", Key: key + "_user", Default: "", Arg: "name", kind: text,
		Help:  "user of " + strings.TrimSpace(protocol+" clients") + " without credentials, or none; " + ifEmpty,
		apply: field(func(c *Config) *string { return &of(&c.Options.Auth).User }, parseText),
	}, {
		Flag: flag + "-pass", Section: "auth", Key: key + "_pass", Default: "guest", Arg: "password", kind: text, Secret: true,
		Help:  "password of auth." + key + "_user",
		apply: field(func(c *Config) *string { return &of(&c.Options.Auth).Password }, notEmpty("specify the user's password")),
	}}
}

// parseLifetime gives a negative duration for 0.
func parseLifetime(s string) (time.Duration, error) {
	d, err := durationWithin(0, 365*24*time.Hour)(s)
	return cmp.Or(d, -1), err
}

// splitLink returns the sources that authenticate and authorize in "A" or "A+B".
func splitLink(link string) (authn, authz string) {
	authn, authz, split := strings.Cut(link, "+")
	if !split {
		return link, link
	}
	return authn, authz
}

func checkLink(link string, names []string) error {
	if authn, authz := splitLink(link); !slices.Contains(names, authn) || !slices.Contains(names, authz) {
		return fmt.Errorf("expected one of %s, or two of them as in ldap+internal", strings.Join(names, ", "))
	}
	return nil
}

func parseBackends(s string) ([]string, error) {
	links, _ := parseList(s)
	for _, link := range links {
		if err := checkLink(link, backendNames); err != nil {
			return nil, err
		}
	}
	return links, nil
}

func parseCacheBackend(s string) (string, error) {
	return s, checkLink(s, backendNames[:len(backendNames)-1])
}

// plannedLink is an auth.Link by names.
type plannedLink struct{ authn, authz plannedSource }

type plannedSource struct {
	name   string
	cached bool
}

// plan resolves the cache in a list of backends.
func (a *Auth) plan(backends []string) (links []plannedLink) {
	cachedAuthn, cachedAuthz := splitLink(cmp.Or(a.CacheBackend, auth.Internal))
	source := func(name, cached string) plannedSource {
		if name == backendCache {
			return plannedSource{cached, true}
		}
		return plannedSource{name, false}
	}
	for _, link := range backends {
		authn, authz := splitLink(link)
		links = append(links, plannedLink{source(authn, cachedAuthn), source(authz, cachedAuthz)})
	}
	return links
}

func (l plannedLink) uses(name string) bool { return l.authn.name == name || l.authz.name == name }

func (o *Options) backends() []string {
	if o.AuthBackends == nil {
		return []string{auth.Internal, auth.OAuth2}
	}
	return o.AuthBackends
}

func (o *Options) usesBackend(name string) bool {
	links := o.Auth.plan(slices.Concat(o.backends(), o.Auth.APIBackends))
	return slices.ContainsFunc(links, func(l plannedLink) bool { return l.uses(name) })
}

// checkAuth rejects a list of backends that contradicts their settings.
func (o *Options) checkAuth() error {
	if _, err := parseFireSCRAM(cmp.Or(o.Auth.FireSCRAM, "auto")); err != nil {
		return fmt.Errorf("invalid auth.fire_scram: %w", err)
	}
	_, invalid := parseBackends(strings.Join(slices.Concat(o.backends(), o.Auth.APIBackends), ","))
	_, invalidCache := parseCacheBackend(cmp.Or(o.Auth.CacheBackend, auth.Internal))
	tokens := o.OAuth.enabled()
	works := func(l plannedLink) bool { return tokens || !l.uses(auth.OAuth2) }
	switch {
	case invalid != nil || invalidCache != nil:
		return fmt.Errorf("invalid authentication backend: %w", cmp.Or(invalid, invalidCache))
	case tokens && !o.usesBackend(auth.OAuth2):
		return errors.New("OAuth 2 is configured but disabled: add oauth2 to --auth-backends (or auth_backends)")
	case !slices.ContainsFunc(o.Auth.plan(o.backends()), works):
		return errors.New("no user could log in: add internal to --auth-backends, or set --oauth-audience")
	}
	if o.usesBackend(backendLDAP) {
		if _, err := o.Auth.LDAP.options(); err != nil {
			return err
		}
	}
	if o.usesBackend(backendHTTP) {
		return o.Auth.HTTP.check()
	}
	return nil
}
