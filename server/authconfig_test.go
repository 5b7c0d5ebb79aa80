package server

import (
	"maps"
	"strings"
	"testing"
)

func init() {
	valid := func(a, b string) sampleSet { return sampleSet{good: []sample{{a, ""}, {b, ""}}} }
	checked := func(a, b, invalid, why string) sampleSet {
		set := valid(a, b)
		set.bad = []sample{{invalid, why}}
		return set
	}
	for flags, set := range map[string]sampleSet{
		"anonymous-user anonymous-pass mqtt-anonymous-user mqtt-anonymous-pass stomp-anonymous-user stomp-anonymous-pass " +
			"ldap-user-dn-pattern ldap-user-bind-pattern ldap-lookup-base ldap-group-base ldap-lookup-bind ldap-lookup-password " +
			"ldap-other-bind ldap-other-password": valid("a", "b"),
		"auth-mechanisms-sasl-only auth-cache-refusals":        boolSamples,
		"auth-permission-ttl auth-cache-ttl ldap-idle-timeout": checked("0", "10s", "soon", "expected"),
		"ldap-vhost-query ldap-resource-query ldap-topic-query": checked(
			"{constant, false}", `{in_group, "cn=${vhost}"}`, "{constant}", "invalid query"),
		"auth-http-user-url auth-http-vhost-url auth-http-resource-url auth-http-topic-url": checked(
			"https://a.example/x", "http://b.example", "a.example", "expected a URL"),

		"auth-api-backends":     checked("internal", "oauth2,internal", "ldap+", "expected"),
		"auth-cache-backend":    checked("ldap", "ldap+http", "cache", "expected"),
		"auth-http-method":      checked("get", "post", "put", "expected"),
		"ldap-servers":          checked("a", "a:1,b", "ldap://a", "not a URL"),
		"ldap-port":             checked("1", "636", "65536", "between"),
		"ldap-tls":              checked("ldaps", "starttls", "true", "expected"),
		"ldap-lookup-attribute": checked("uid", "mail", "uid=*)(", "not the name"),
		"ldap-tag-queries":      checked("[]", "[{management, {constant, true}}]", "{constant, true}", "expected a list"),
	} {
		for flag := range strings.FieldsSeq(flags) {
			samples[flag] = set
		}
	}
	for _, prefix := range []string{"ldap-", "auth-http-"} {
		for _, name := range []string{"ca", "cert", "key", "key-password", "server-name"} {
			samples[prefix+"tls-"+name] = valid("a", "b")
		}
		maps.Copy(samples, map[string]sampleSet{
			prefix + "timeout": checked("1s", "500ms", "0", "between"), prefix + "connections": checked("1", "8", "0", "between"),
			prefix + "tls-min-version": checked("1.2", "1.3", "1.1", "expected"), prefix + "tls-depth": checked("0", "2", "deep", "expected"),
			prefix + "tls-verify": boolSamples,
		})
	}
}

func TestRabbitMQBackendKeys(t *testing.T) {
	const ldap = "auth_backends.1 = ldap\nauth_ldap.servers.1 = a\n"
	for _, c := range [][3]string{
		{
			"auth_backends.10 = http\nauth_backends.2.authn = ldap\nauth_backends.2.authz = internal\nauth_backends.1.authz = internal_loopback\nauth_ldap.servers.1 = a", "",
			"auth-backends=internal_loopback,ldap+internal,http auth-http-method=get auth-http-topic-url=http://localhost:8000/auth/topic",
		},
		{ldap + "auth_ldap.servers.2 = b\nauth_ldap.use_ssl = true\nauth_ldap.timeout = 500", "", "ldap-servers=a,b ldap-tls=ldaps ldap-port=389 ldap-timeout=500ms"},
		{ldap + "auth_ldap.other_bind = anon\nauth_ldap.other_bind.user_dn = cn=x", "", "ldap-other-bind=anonymous"},
		{
			ldap + "auth_ldap.ssl_options.verify = verify_none\nauth_ldap.ssl_options.versions.1 = tlsv1.3\nauth_ldap.ssl_options.sni = none", "",
			"ldap-tls-verify=false ldap-tls-min-version=1.3 ldap-tls-server-name=",
		},
		{
			ldap + "auth_ldap.servers.2 = b\nauth_ldap.other_bind = anon",
			`[{rabbitmq_auth_backend_ldap, [{servers, ["c"]}, {other_bind, {"cn=x.y", <<"p">>}}, {pool_size, 3}]}].`,
			"ldap-servers=c ldap-other-bind=cn=x.y ldap-other-password=p ldap-connections=3",
		},
		{"auth_cache.cached_backend.authn = ldap\nauth_cache.cached_backend.authz = internal\nauth_cache.cache_ttl = 5", "", "auth-cache-backend=ldap+internal auth-cache-ttl=5ms"},
		{"", "[{rabbitmq_auth_backend_cache, [{cached_backend, {rabbit_auth_backend_ldap, rabbit_auth_backend_http}}]}].", "auth-cache-backend=ldap+http"},
		{"http_dispatch.auth_backends.1 = internal_loopback", "", "auth-api-backends=internal_loopback auth-backends=internal,oauth2"},
		{"auth_mechanisms.1 = PLAIN\nauth_mechanisms.2 = AMQPLAIN", "[{rabbit, [{auth_mechanisms, ['EXTERNAL']}]}].", "auth-mechanisms=EXTERNAL"},
		{"", "[{rabbitmq_stomp, [{default_user, []}]}].", "stomp-anonymous-user=none"},
	} {
		t.Run(c[2], func(t *testing.T) {
			wantSettings(t, mustResolve(t, Sources{RabbitMQDir: etc(t, "rabbitmq.conf", c[0], "advanced.config", c[1])}), c[2])
		})
	}
}

func TestInvalidBackendKeysNameFileAndLine(t *testing.T) {
	for file, texts := range map[string][]string{
		"rabbitmq.conf": {
			"auth_backends.1 = amqp", "auth_backends.first = internal", "auth_backends.1.authz = ldap\nauth_backends.1 = internal",
			"auth_ldap.use_ssl = true\nauth_ldap.use_starttls = true", "auth_ldap.queries.vhost_access = {constant, yes}",
			"auth_ldap.ssl_options.crl_check = peer", "auth_http.ssl_options.versions.1 = tlsv1.1", "auth_http.user_path = /user",
			"auth_ldap.other_bind.password = encrypted:hunter2", "auth_cache.cached_backend = cache", "stomp.implicit_connect = true",
		},
		"advanced.config": {
			`[{rabbitmq_auth_backend_ldap, [{other_bind, {"cn=x", {encrypted, <<"hunter2">>}}}]}].`,
			`[{rabbitmq_auth_backend_ldap, [{resource_access_query, {for, [{vhost, "/", {constant, true}}]}}]}].`,
			`[{rabbitmq_auth_backend_ldap, [{ssl_options, [{verify_fun, x}]}]}].`,
			"[{rabbit, [{auth_backends, [{rabbit_auth_backend_internal, [rabbit_auth_backend_ldap, rabbit_auth_backend_http]}]}]}].",
		},
	} {
		for _, text := range texts {
			_, err := Resolve(Sources{RabbitMQDir: etc(t, file, "\n"+text)})
			if err == nil || !strings.Contains(err.Error(), file+":2: ") || strings.Contains(err.Error(), "hunter2") {
				t.Errorf("%q: %v", text, err)
			}
		}
	}
}

func TestIncompleteBackendsAreRefused(t *testing.T) {
	for want, extra := range map[string]map[string]string{
		"--ldap-servers":        {"ldap-servers": ""},
		"--ldap-lookup-base":    {"ldap-lookup-attribute": "uid"},
		"--ldap-group-base":     {"ldap-tag-queries": `[{management, {in_group_nested, "cn=a"}}]`},
		"--ldap-other-password": {"ldap-other-bind": "cn=a"},
		"--auth-http-user-url":  {"auth-backends": "cache", "auth-cache-backend": "ldap+http"},
		"no user could log in":  {"auth-backends": "oauth2+internal"},
	} {
		flags := map[string]string{"auth-backends": "ldap", "ldap-servers": "a"}
		maps.Copy(flags, extra)
		if _, err := Resolve(Sources{Flags: flags}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: got %v, want %s", extra, err, want)
		}
	}
}

func TestBackendWarnings(t *testing.T) {
	for _, c := range [][3]string{
		{"internal,cache", "", "configured but not used"},
		{"ldap", "", "has all permissions"},
		{"ldap", "{constant, true}", ""},
		{"ldap", `{exists, "${user_dn}"}`, ""},
		{"ldap", `{exists, "${usrname}"}`, "${usrname}, which is not a variable"},
		{"ldap+internal", "", ""},
	} {
		flags := map[string]string{"ldap-servers": "a", "auth-backends": c[0], "ldap-vhost-query": c[1]}
		got := strings.Join(mustResolve(t, Sources{Flags: flags}).Warnings, "\n")
		if (got == "") != (c[2] == "") || !strings.Contains(got, c[2]) {
			t.Errorf("%v: warnings %q", c, got)
		}
	}
}
