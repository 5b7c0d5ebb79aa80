package rabbitconf

import (
	"slices"
	"strings"
)

// backendKeys spells the keys of a backend's plugin, whose name is not that of its conf keys.
type backendKeys string

const (
	ldapKeys  backendKeys = "ldap"
	httpKeys  backendKeys = "http"
	cacheKeys backendKeys = "cache"
)

// all returns each of the space-separated names in both formats, the Erlang one first.
func (b backendKeys) all(names string) (keys []string) {
	for name := range strings.FieldsSeq(names) {
		keys = append(keys, "auth_backend_"+string(b)+"."+name, "auth_"+string(b)+"."+name)
	}
	return keys
}

func (b backendKeys) rule(names string, apply action) rule {
	return rule{strings.Join(b.all(names), " "), apply}
}

func millisecondsSetting(flag, infinity string) action {
	return mapping{flag: flag, unit: "ms", aliases: map[string]string{"infinity": infinity}}.apply
}

// settingOrNone is setting for a key whose value none selects the default.
func settingOrNone(flag string) action {
	return func(l *loader, e entry) verdict {
		if e.value == "none" {
			e.value = ""
		}
		return setting(flag)(l, e)
	}
}

var ldapRules = slices.Concat([]rule{
	ldapKeys.rule("servers servers.$server", listSetting("ldap-servers", ldapKeys.all("servers")...)),
	ldapKeys.rule("port", setting("ldap-port")),
	ldapKeys.rule("connection_pool_size pool_size", setting("ldap-connections")),
	ldapKeys.rule("timeout", millisecondsSetting("ldap-timeout", "1m")),
	ldapKeys.rule("idle_timeout", millisecondsSetting("ldap-idle-timeout", "8760h")),
	ldapKeys.rule("use_ssl use_starttls", ldapSecurity),
	ldapKeys.rule("log", always(Irrelevant, "FireMQ logs each failure, and each decision at the debug level")),
	ldapKeys.rule("anon_auth", always(Satisfied, "searches may be anonymous, and an empty password never logs in")),

	ldapKeys.rule("user_dn_pattern", setting("ldap-user-dn-pattern")),
	ldapKeys.rule("user_bind_pattern", settingOrNone("ldap-user-bind-pattern")),
	ldapKeys.rule("dn_lookup_attribute", settingOrNone("ldap-lookup-attribute")),
	ldapKeys.rule("dn_lookup_base", settingOrNone("ldap-lookup-base")),
	ldapKeys.rule("group_lookup_base", settingOrNone("ldap-group-base")),
	ldapKeys.rule("dn_lookup_bind dn_lookup_bind.user_dn dn_lookup_bind.password", ldapBind("dn_lookup_bind", "ldap-lookup")),
	ldapKeys.rule("other_bind other_bind.user_dn other_bind.password", ldapBind("other_bind", "ldap-other")),

	ldapKeys.rule("queries.vhost_access vhost_access_query", setting("ldap-vhost-query")),
	ldapKeys.rule("queries.resource_access resource_access_query", setting("ldap-resource-query")),
	ldapKeys.rule("queries.topic_access topic_access_query", setting("ldap-topic-query")),
	ldapKeys.rule("queries.tags tag_queries", setting("ldap-tag-queries")),
}, ldapKeys.clientTLSRules("ldap-tls"))

func ldapSecurity(l *loader, e entry) verdict {
	ldaps, startTLS := l.value(ldapKeys.all("use_ssl")...) == "true", l.value(ldapKeys.all("use_starttls")...) == "true"
	switch {
	case e.value != "true" && e.value != "false":
		return refuse("expected true or false")
	case ldaps && startTLS:
		return refuse("use_ssl and use_starttls exclude each other; keep one")
	case ldaps:
		l.set("ldap-tls", "ldaps", e)
		l.setDefault("ldap-port", "389", e)
	case startTLS:
		l.set("ldap-tls", "starttls", e)
	}
	return applied
}

// ldapBind applies as_user, anon or {DN, Password} under name, or else its user_dn and password
// keys.
func ldapBind(name, flag string) action {
	keys := ldapKeys.all(name)
	return func(l *loader, e entry) verdict {
		switch {
		case slices.Contains(keys, e.key):
		case l.value(keys...) != "":
			return verdict{Satisfied, name + " takes precedence"}
		case strings.HasSuffix(e.key, ".password"):
			return setting(flag+"-password")(l, e)
		default:
			return setting(flag+"-bind")(l, e)
		}
		switch t, _ := ParseTerm(e.value); {
		case t.Text == "as_user":
			l.set(flag+"-bind", "", e)
		case t.Text == "anon":
			l.set(flag+"-bind", "anonymous", e)
		case t.Kind == Tuple && len(t.Items) == 2 && t.Items[0].IsText() && t.Items[1].IsText():
			l.set(flag+"-bind", t.Items[0].Text, e)
			l.set(flag+"-password", t.Items[1].Text, e)
		default:
			return refuse(`expected as_user, anon or {"DN", "password"}; encrypted values are not supported`)
		}
		return applied
	}
}

var httpRules = slices.Concat([]rule{
	httpKeys.rule("http_method", setting("auth-http-method")),
	httpKeys.rule("user_path", setting("auth-http-user-url")),
	httpKeys.rule("vhost_path", setting("auth-http-vhost-url")),
	httpKeys.rule("resource_path", setting("auth-http-resource-url")),
	httpKeys.rule("topic_path", setting("auth-http-topic-url")),
	httpKeys.rule("request_timeout", millisecondsSetting("auth-http-timeout", "1m")),
	httpKeys.rule("authorization_failure_disclosure", matching("false", "clients never see the reason that the backend gives for a refusal")),
	httpKeys.rule("connection_timeout", always(Irrelevant, "auth_http.request_timeout also limits the time to connect")),
}, httpKeys.clientTLSRules("auth-http-tls"))

// setHTTPDefaults applies RabbitMQ's defaults where FireMQ has none or another one.
func (l *loader) setHTTPDefaults(e entry) {
	l.setDefault("auth-http-method", "get", e)
	for _, check := range []string{"user", "vhost", "resource", "topic"} {
		l.setDefault("auth-http-"+check+"-url", "http://localhost:8000/auth/"+check, e)
	}
}

var cacheRules = []rule{
	cacheKeys.rule("cached_backend cached_backend.authn cached_backend.authz", cachedBackend),
	cacheKeys.rule("cache_ttl", millisecondsSetting("auth-cache-ttl", "")),
	cacheKeys.rule("cache_refusals", setting("auth-cache-refusals")),
	cacheKeys.rule("cache_module cache_module_args", always(Irrelevant, "FireMQ has one implementation of the cache")),
}

func cachedBackend(l *loader, e entry) verdict {
	whole := l.value(cacheKeys.all("cached_backend")...)
	link, err := l.confLink("auth_cache.cached_backend", e)
	if t, errTerm := ParseTerm(whole); errTerm == nil {
		link, err = l.termLink(t, e)
	}
	if err == nil {
		l.set("auth-cache-backend", link, e)
	}
	return appliedUnless(err)
}

// clientTLSRules classify the ssl_options with which a backend connects. flag is their prefix.
func (b backendKeys) clientTLSRules(flag string) []rule {
	option := func(names string, apply action) rule {
		return b.rule("ssl_options."+strings.ReplaceAll(names, " ", " ssl_options."), apply)
	}
	hostname := always(Satisfied, "the host name is always verified, and the certificate may have a wildcard")
	return []rule{
		b.rule("ssl_options", only("none", "expected none, or keys below this one")),
		b.rule("ssl_hostname_verification", hostname),
		option("hostname_verification", hostname),
		option("verify", func(l *loader, e entry) verdict {
			if e.value != "verify_peer" && e.value != "verify_none" {
				return refuse("expected verify_peer or verify_none")
			}
			return mapping{flag: flag + "-verify", aliases: map[string]string{"verify_peer": "true", "verify_none": "false"}}.apply(l, e)
		}),
		option("cacertfile", setting(flag+"-ca")),
		option("certfile", setting(flag+"-cert")),
		option("keyfile", setting(flag+"-key")),
		option("password", setting(flag+"-key-password")),
		option("depth", setting(flag+"-depth")),
		option("sni server_name_indication", func(l *loader, e entry) verdict {
			if e.value == "disable" {
				return refuse("the host name is always verified; give the name that the certificate has")
			}
			return settingOrNone(flag+"-server-name")(l, e)
		}),
		option("versions.$version", func(l *loader, e entry) verdict {
			versions := strings.Split(l.numbered(e.key[:strings.LastIndexByte(e.key, '.')]), ",")
			for _, v := range []string{"1.2", "1.3"} {
				if slices.Contains(versions, "tlsv"+v) {
					l.set(flag+"-min-version", v, e)
					return applied
				}
			}
			return refuse("TLS before 1.2 is not supported; add tlsv1.2 or tlsv1.3")
		}),
		option("crl_check", only("false", "revocation lists are not checked; trust a dedicated CA with cacertfile instead")),
		option("cert key.$format", always(Refused, "use certfile and keyfile")),
		option("psk_identity", always(Refused, "pre-shared keys are not supported; use certificates")),
		option("secure_renegotiate", always(Satisfied, "FireMQ never renegotiates")),
		option("fail_if_no_peer_cert client_renegotiation honor_cipher_order honor_ecc_order dh dhfile",
			always(Irrelevant, "the option applies only to TLS servers")),
		option("log_alert reuse_sessions", always(Irrelevant, "FireMQ logs each failed handshake, and keeps connections instead of sessions")),
	}
}
