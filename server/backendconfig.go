package server

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/firemq/firemq/server/internal/ldapauth"
)

// LDAP configures the LDAP backend, like the ldap settings. An empty field selects its default.
type LDAP struct {
	BackendClient
	Servers     []string
	Port        int
	Security    string // as the setting ldap.tls
	IdleTimeout time.Duration

	UserDNPattern, UserBindPattern                    string
	LookupAttribute, LookupBase, GroupBase            string
	LookupBind, LookupPassword                        string
	OtherBind, OtherPassword                          string
	VHostQuery, ResourceQuery, TopicQuery, TagQueries string
}

// HTTPAuth configures the HTTP backend, like the auth_http settings.
type HTTPAuth struct {
	BackendClient
	UserURL, VHostURL, ResourceURL, TopicURL string
	Method                                   string
}

// BackendClient configures the connections to an LDAP or HTTP backend.
type BackendClient struct {
	Timeout     time.Duration
	Connections int

	CAFile, CertFile, KeyFile, KeyPassword string
	ServerName, MinVersion, Depth          string
	NoVerify                               bool
}

const (
	defaultBackendTimeout     = 8 * time.Second // below the usual timeout of clients, so that they get a refusal
	defaultBackendConnections = 64
	defaultLDAPIdleTimeout    = 5 * time.Minute
)

// section makes the settings of one backend, whose options are of type T.
type section[T any] struct {
	name string
	of   func(*Config) *T
}

func sectionSetting[T, V any](s section[T], key string, row Setting, at func(*T) *V, parse func(string) (V, error)) Setting {
	row.Flag, row.Section, row.Key = strings.ReplaceAll(s.name+"_"+key, "_", "-"), s.name, key
	row.Secret = strings.HasSuffix(key, "password")
	row.apply = field(func(c *Config) *V { return at(s.of(c)) }, parse)
	return row
}

// text makes a setting without a default. check, which may be nil, sees only values that are set.
func (s section[T]) text(key, arg, help string, at func(*T) *string, check func(string) error) Setting {
	return sectionSetting(s, key, Setting{Arg: arg, Help: help}, at, func(value string) (string, error) {
		if value == "" || check == nil {
			return value, nil
		}
		return value, check(value)
	})
}

// checks turns a parser into a check.
func checks[V any](parse func(string) (V, error)) func(string) error {
	return func(s string) error {
		_, err := parse(s)
		return err
	}
}

var (
	ldapSection = section[LDAP]{"ldap", func(c *Config) *LDAP { return &c.Options.Auth.LDAP }}
	httpSection = section[HTTPAuth]{"auth_http", func(c *Config) *HTTPAuth { return &c.Options.Auth.HTTP }}
)

var ldapSettings = append([]Setting{
	sectionSetting(ldapSection, "servers", Setting{Arg: "hosts", kind: list, Help: "comma-separated LDAP servers, as host or host:port, tried in order"},
		func(l *LDAP) *[]string { return &l.Servers }, parseLDAPServers),
	sectionSetting(ldapSection, "port", Setting{Default: "0", Arg: "port", kind: count, Help: "port of LDAP servers that name none; 0 is 389, or 636 with ldaps"},
		func(l *LDAP) *int { return &l.Port }, countWithin(0, 65535)),
	sectionSetting(ldapSection, "tls", Setting{Default: "off", Arg: "mode", Help: "encryption of LDAP connections: off, ldaps or starttls"},
		func(l *LDAP) *string { return &l.Security }, parseLDAPSecurity),
	ldapSection.text("user_dn_pattern", "pattern", "DN of a user, or the value to look up; leave empty for ${username}",
		func(l *LDAP) *string { return &l.UserDNPattern }, nil),
	ldapSection.text("user_bind_pattern", "pattern", "name with which a user binds; leave empty for ldap.user_dn_pattern",
		func(l *LDAP) *string { return &l.UserBindPattern }, nil),
	ldapSection.text("lookup_attribute", "name", "attribute by which a user's DN is looked up, such as uid",
		func(l *LDAP) *string { return &l.LookupAttribute }, ldapauth.CheckAttribute),
	ldapSection.text("lookup_base", "dn", "DN below which users are looked up",
		func(l *LDAP) *string { return &l.LookupBase }, nil),
	ldapSection.text("lookup_bind", "dn", "DN that looks a user up before its bind, or anonymous; leave empty to look up afterwards, as the user",
		func(l *LDAP) *string { return &l.LookupBind }, nil),
	ldapSection.text("lookup_password", "password", "password of ldap.lookup_bind",
		func(l *LDAP) *string { return &l.LookupPassword }, nil),
	ldapSection.text("other_bind", "dn", "DN that runs the queries, or anonymous; leave empty to run them as the user",
		func(l *LDAP) *string { return &l.OtherBind }, nil),
	ldapSection.text("other_password", "password", "password of ldap.other_bind",
		func(l *LDAP) *string { return &l.OtherPassword }, nil),
	ldapSection.text("group_base", "dn", "DN below which nested groups are searched; leave empty for ldap.lookup_base",
		func(l *LDAP) *string { return &l.GroupBase }, nil),
	ldapSection.text("vhost_query", "query", "query for access to a vhost; leave empty to allow all",
		func(l *LDAP) *string { return &l.VHostQuery }, checks(ldapauth.ParseQuery)),
	ldapSection.text("resource_query", "query", "query for access to a queue or exchange; leave empty to allow all",
		func(l *LDAP) *string { return &l.ResourceQuery }, checks(ldapauth.ParseQuery)),
	ldapSection.text("topic_query", "query", "query for access to a topic; leave empty to allow all",
		func(l *LDAP) *string { return &l.TopicQuery }, checks(ldapauth.ParseQuery)),
	ldapSection.text("tag_queries", "queries", "list of {Tag, Query} that gives users their tags",
		func(l *LDAP) *string { return &l.TagQueries }, checks(ldapauth.ParseTags)),
	sectionSetting(ldapSection, "idle_timeout", Setting{Default: "5m", Arg: "duration", kind: duration, Help: "time for which an unused LDAP connection stays open"},
		func(l *LDAP) *time.Duration { return &l.IdleTimeout }, parseLifetime),
}, clientSettings("ldap", "LDAP server", func(c *Config) *BackendClient { return &c.Options.Auth.LDAP.BackendClient })...)

var httpAuthSettings = append([]Setting{
	httpSection.text("user_url", "url", "URL that checks logins", func(h *HTTPAuth) *string { return &h.UserURL }, checkBackendURL),
	httpSection.text("vhost_url", "url", "URL that checks access to vhosts", func(h *HTTPAuth) *string { return &h.VHostURL }, checkBackendURL),
	httpSection.text("resource_url", "url", "URL that checks access to queues and exchanges", func(h *HTTPAuth) *string { return &h.ResourceURL }, checkBackendURL),
	httpSection.text("topic_url", "url", "URL that checks access to topics", func(h *HTTPAuth) *string { return &h.TopicURL }, checkBackendURL),
	sectionSetting(httpSection, "method", Setting{Default: "post", Arg: "method", Help: "post, or get, which puts passwords into URLs"},
		func(h *HTTPAuth) *string { return &h.Method }, parseBackendMethod),
}, clientSettings("auth_http", "HTTP service", func(c *Config) *BackendClient { return &c.Options.Auth.HTTP.BackendClient })...)

func clientSettings(name, peer string, of func(*Config) *BackendClient) []Setting {
	type client = BackendClient
	s := section[client]{name, of}
	return []Setting{
		sectionSetting(s, "timeout", Setting{Default: "8s", Arg: "duration", kind: duration, Help: "time after which a check is denied if the " + peer + " has not responded"},
			func(c *client) *time.Duration { return &c.Timeout }, durationWithin(time.Millisecond, time.Hour)),
		sectionSetting(s, "connections", Setting{Default: "64", Arg: "count", kind: count, Help: "maximum number of concurrent requests to the " + peer},
			func(c *client) *int { return &c.Connections }, countWithin(1, 10_000)),
		s.text("tls_ca", "file", "PEM file with the CAs of the "+peer+"; leave empty for the system's", func(c *client) *string { return &c.CAFile }, nil),
		s.text("tls_cert", "file", "PEM file with the broker's client certificate for the "+peer, func(c *client) *string { return &c.CertFile }, nil),
		s.text("tls_key", "file", "PEM file with the key of "+name+".tls_cert; leave empty if that file has it", func(c *client) *string { return &c.KeyFile }, nil),
		s.text("tls_key_password", "password", "password of "+name+".tls_key", func(c *client) *string { return &c.KeyPassword }, nil),
		s.text("tls_server_name", "host", "name in the certificate of the "+peer+"; leave empty for its host", func(c *client) *string { return &c.ServerName }, nil),
		s.text("tls_min_version", "version", "lowest TLS version for the "+peer+": 1.2 or 1.3", func(c *client) *string { return &c.MinVersion }, checks(parseTLSVersion)),
		s.text("tls_depth", "count", "maximum number of intermediate CAs of the "+peer, func(c *client) *string { return &c.Depth }, checks(parseDepth)),
		sectionSetting(s, "tls_verify", Setting{Default: "true", kind: boolean, Help: "verify the certificate of the " + peer},
			func(c *client) *bool { return &c.NoVerify }, func(value string) (bool, error) {
				verify, err := parseBool(value)
				return !verify, err
			}),
	}
}

var (
	parseLDAPSecurity  = choiceOf("off", "ldaps", "starttls")
	parseBackendMethod = choiceOf("get", "post")
)

func parseLDAPServers(s string) ([]string, error) {
	servers, _ := parseList(s)
	if slices.ContainsFunc(servers, func(server string) bool { return strings.ContainsAny(server, "/@ ") }) {
		return nil, errors.New("expected host or host:port, not a URL; ldap.tls selects the encryption")
	}
	return servers, nil
}

func checkBackendURL(s string) error {
	if u, err := url.Parse(s); err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || strings.Contains(s, "#") {
		return errors.New("expected a URL such as https://auth.example.com/path")
	}
	return nil
}

func (h *HTTPAuth) check() error {
	for _, u := range [][2]string{{"user", h.UserURL}, {"vhost", h.VHostURL}, {"resource", h.ResourceURL}, {"topic", h.TopicURL}} {
		if err := checkBackendURL(u[1]); err != nil {
			return fmt.Errorf("the HTTP backend needs --auth-http-%s-url: %w", u[0], err)
		}
	}
	return checks(parseBackendMethod)(cmp.Or(h.Method, "post"))
}

// options checks the settings and converts all but those of TLS.
func (l *LDAP) options() (ldapauth.Options, error) {
	o := ldapauth.Options{
		StartTLS: l.Security == "starttls", IdleTimeout: cmp.Or(l.IdleTimeout, defaultLDAPIdleTimeout),
		UserDNPattern: l.UserDNPattern, UserBindPattern: l.UserBindPattern,
		LookupAttribute: l.LookupAttribute, LookupBase: l.LookupBase, GroupBase: l.GroupBase,
	}
	port := cmp.Or(l.Port, map[string]int{"ldaps": 636}[l.Security], 389)
	for _, server := range l.Servers {
		if _, _, err := net.SplitHostPort(server); err != nil {
			server = net.JoinHostPort(strings.Trim(server, "[]"), strconv.Itoa(port))
		}
		o.Servers = append(o.Servers, server)
	}
	var errs [7]error
	o.VHost, errs[0] = ldapauth.ParseQuery(l.VHostQuery)
	o.Resource, errs[1] = ldapauth.ParseQuery(l.ResourceQuery)
	o.Topic, errs[2] = ldapauth.ParseQuery(l.TopicQuery)
	o.Tags, errs[3] = ldapauth.ParseTags(l.TagQueries)
	o.LookupBind, errs[4] = ldapBind("lookup", l.LookupBind, l.LookupPassword)
	o.OtherBind, errs[5] = ldapBind("other", l.OtherBind, l.OtherPassword)
	_, errs[6] = parseLDAPSecurity(cmp.Or(l.Security, "off"))
	nested := o.VHost.Nested || o.Resource.Nested || o.Topic.Nested ||
		slices.ContainsFunc(o.Tags, func(t ldapauth.Tag) bool { return t.Query.Nested })
	switch {
	case len(l.Servers) == 0:
		return o, errors.New("the LDAP backend has no server: set --ldap-servers (or auth_ldap.servers.1)")
	case l.LookupAttribute != "" && l.LookupBase == "":
		return o, errors.New("the LDAP lookup has no base: set --ldap-lookup-base (or auth_ldap.dn_lookup_base)")
	case nested && l.GroupBase == "" && l.LookupBase == "":
		return o, errors.New("in_group_nested has no base: set --ldap-group-base (or auth_ldap.group_lookup_base)")
	}
	return o, cmp.Or(errs[:]...)
}

func ldapBind(purpose, dn, password string) (ldapauth.Bind, error) {
	if dn == "" || dn == ldapauth.Anonymous {
		return ldapauth.Bind{DN: dn}, nil
	}
	if password == "" {
		return ldapauth.Bind{}, fmt.Errorf("the LDAP bind as %s has no password: set --ldap-%s-password, or bind as anonymous", dn, purpose)
	}
	return ldapauth.Bind{DN: dn, Password: password}, nil
}
