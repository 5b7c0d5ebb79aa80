package server

import (
	"maps"
	"net/url"
	"reflect"
	"strings"
	"testing"
)

func init() {
	valid := func(a, b string) sampleSet { return sampleSet{good: []sample{{a, ""}, {b, ""}}} }
	choices := func(a, b, invalid string) sampleSet {
		return sampleSet{good: valid(a, b).good, bad: []sample{{invalid, "expected"}}}
	}
	text, urls := valid("a", "b"), choices("https://id.example", "http://127.0.0.1:1", "http://id.example")
	versions, numbers, query := choices("1.2", "1.3", "1.1"), choices("0", "2", "-1"), choices("a=b", "a=b&c=d", "a;b")
	maps.Copy(samples, map[string]sampleSet{
		"metrics-tls": listenerSamples, "tls-key-password": text, "tls-min-version": versions, "tls-max-version": versions,
		"tls-depth": numbers, "tls-login-index": valid("0", "2"), "oauth-ca-depth": numbers,
		"tls-ciphers":   choices("ECDHE-RSA-AES256-GCM-SHA384", "TLS_AES_128_GCM_SHA256,AES128-SHA", "RC4-SHA"),
		"tls-overrides": choices("https.cert=a", "mqtts.depth=1,https.client_auth=off", "http.cert=a"),

		"oauth-verify-audience": boolSamples, "oauth-ui-passwords": boolSamples, "oauth-http-passwords": boolSamples,
		"oauth-accepted-issuers": text, "oauth-details-type": text, "oauth-ui-client-id": text, "oauth-ui-client-secret": text,
		"oauth-ui-scopes": text, "oauth-ui-label": text, "oauth-ui-authorize-params": query, "oauth-ui-token-params": query,
		"oauth-discovery-url": urls, "oauth-ui-issuer": urls, "oauth-ui-discovery-url": urls, "oauth-ui-logout-url": urls,
		"oauth-ui-portal-url":    urls,
		"oauth-inline-keys":      choices(`[{"kty":"MAC","value":"a"}]`, `[{"kty":"oct","k":"YQ"}]`, `[{"kty":"oct"}]`),
		"oauth-resource-servers": choices(`[{"audience":"a","keys":["a.pem"]}]`, "[]", `[{"audiences":"a"}]`),
	})
	companions["metrics-tls"] = companions["amqps"]
	for _, flag := range []string{"discovery-url", "inline-keys", "ui-client-id", "ui-portal-url", "http-passwords"} {
		companions["oauth-"+flag] = map[string]string{"oauth-audience": "mq", "oauth-issuer": "https://id.example"}
	}
}

// resolveRabbitMQ reads rabbitmq.conf, or advanced.config if the text is an Erlang list.
func resolveRabbitMQ(t *testing.T, texts ...string) (*Config, error) {
	files := []string{"enabled_plugins", "[rabbitmq_management,rabbitmq_prometheus,rabbitmq_web_mqtt,rabbitmq_auth_backend_oauth2]."}
	for _, text := range texts {
		name := "rabbitmq.conf"
		if strings.HasPrefix(text, "[") {
			name = "advanced.config"
		}
		files = append(files, name, text)
	}
	return Resolve(Sources{RabbitMQDir: etc(t, files...)})
}

const rabbitCertificate = "listeners.ssl.default = 5671\nssl_options.certfile = c\nssl_options.keyfile = k\n"

func TestRabbitMQTLSKeys(t *testing.T) {
	const mutual = rabbitCertificate + "ssl_options.cacertfile = ca\nssl_options.verify = verify_peer\n"
	for _, c := range [][2]string{
		{rabbitCertificate + "ssl_options.cacertfile = ca\nssl_options.client_renegotiation = false", "tls-client-ca="},
		{rabbitCertificate + "ssl_options.versions.1 = tlsv1.3\nssl_options.depth = 2\nssl_options.password = p",
			"tls-min-version=1.3 tls-max-version=1.3 tls-depth=2 tls-key-password=p"},
		{rabbitCertificate + "ssl_options.versions.1 = tlsv1.2\nssl_options.versions.2 = tlsv1.1", "tls-min-version=1.2 tls-max-version=1.2"},
		{rabbitCertificate + "ssl_options.ciphers.1 = DHE-RSA-AES256-GCM-SHA384\nssl_options.ciphers.2 = ECDHE-RSA-CHACHA20-POLY1305",
			"tls-ciphers=ECDHE-RSA-CHACHA20-POLY1305"},
		{mutual + "prometheus.ssl.port = 15691\nprometheus.ssl.certfile = c\nprometheus.ssl.keyfile = k\nprometheus.ssl.cacertfile = ca",
			"metrics-tls=15691 https-client-auth=off tls-overrides="},
		{mutual + "web_mqtt.ssl.port = 1\nweb_mqtt.ssl.certfile = c", "web-mqtts=1 tls-overrides=web-mqtts.client_auth=off"},
		{rabbitCertificate + "management.ssl.certfile = ui\nmanagement.ssl.keyfile = k\nmanagement.ssl.versions.1 = tlsv1.3",
			"https=15671 http=off tls-min-version=1.2 tls-overrides=https.cert=ui,https.min_version=1.3,https.max_version=1.3"},
		{"management.tcp.port = 80\nmanagement.ssl.certfile = ui\nmanagement.ssl.keyfile = k", "https=15671 http=80 tls-cert=ui amqps=off"},
		{"management.listener.ssl = true\nmanagement.listener.port = 443\nmanagement.listener.ssl_opts.certfile = c\n" +
			"management.listener.ssl_opts.keyfile = k", "https=443 http=off tls-cert=c"},
		{"ssl_cert_login_from = subject_alternative_name\nssl_cert_login_san_type = other_name\nssl_cert_login_san_index = 1",
			"tls-login-from=other_name tls-login-index=1"},
		{`[{rabbit, [{ssl_options, [{certfile, "c"}, {keyfile, "k"}, {versions, ['tlsv1.3']}, {depth, 1}]}]},
		   {rabbitmq_prometheus, [{ssl_config, [{port, 9}, {ssl_opts, [{cacertfile, "ca"}, {verify, verify_peer}]}]}]}].`,
			"tls-min-version=1.3 tls-depth=1 metrics-tls=9 tls-client-auth=off tls-overrides=metrics-tls.client_auth=require"},
	} {
		t.Run(c[1], func(t *testing.T) {
			config, err := resolveRabbitMQ(t, c[0])
			if err != nil {
				t.Fatal(err)
			}
			wantSettings(t, config, c[1])
		})
	}
}

func TestRabbitMQTLSAndOAuthRefusals(t *testing.T) {
	for text, fix := range map[string]string{
		"ssl_options.crl_check = peer":                                                 "short-lived",
		"ssl_options.versions.1 = tlsv1.1":                                             "add tlsv1.2",
		"ssl_options.ciphers.1 = DHE-RSA-AES256-GCM-SHA384":                            "add one such as",
		"ssl_options.ciphers.1 = TLS_AES_256_GCM_SHA384":                               "TLS_AES_128_GCM_SHA256",
		"ssl_options.password = hunter2\nmanagement.ssl.password = hunter22":           "share --tls-key-password",
		"trust_store.directory = /d":                                                   "ssl_options.cacertfile",
		"auth_oauth2.https.verify = verify_none":                                       "https.cacertfile",
		"auth_oauth2.default_oauth_provider = missing":                                 "no provider",
		"auth_oauth2.scope_aliases.1.alias = a":                                        "scope is missing",
		"management.oauth_response_type = token":                                       "authorization code",
		"management.disable_basic_auth = true":                                         "configure OAuth 2",
		"[{rabbit, [{ssl_options, [{verify_fun, {m, f}}]}]}].":                         "unsupported TLS option",
		"[{rabbitmq_auth_backend_oauth2, [{key_config, [{crl_check, peer}]}]}].":       "revocation",
		`[{rabbitmq_auth_backend_oauth2, [{key_config, [{secret, <<"hunter2">>}]}]}].`: "unknown OAuth 2 setting",

		`[{rabbitmq_auth_backend_oauth2, [{key_config, [{signing_keys, #{a => {pem, "hunter2"}}}]}]}].`: "not in PEM format",
	} {
		_, err := resolveRabbitMQ(t, text)
		if err == nil || !strings.Contains(err.Error(), fix) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestRabbitMQResourceServers(t *testing.T) {
	const conf = `auth_backends.1 = oauth2
		auth_oauth2.scope_prefix = mq.
		auth_oauth2.preferred_username_claims.1 = email
		auth_oauth2.signing_keys.a = top.pem
		auth_oauth2.resource_servers.1.id = prod
		auth_oauth2.resource_servers.1.oauth_provider_id = corp
		auth_oauth2.resource_servers.1.additional_scopes_key = a.b c
		auth_oauth2.resource_servers.1.scope_aliases.1.alias = api://a.b
		auth_oauth2.resource_servers.1.scope_aliases.1.scope = mq.read:*/* mq.write:*/*
		auth_oauth2.resource_servers.test.scope_prefix = ''
		auth_oauth2.oauth_providers.corp.issuer = https://id.example/t
		auth_oauth2.oauth_providers.corp.discovery_endpoint_params.appid = 1
		auth_oauth2.oauth_providers.corp.https.cacertfile = ca.pem
		management.oauth_enabled = true
		management.oauth_scopes = openid
		management.oauth_disable_basic_auth = false
		management.oauth_resource_servers.1.id = prod
		management.oauth_resource_servers.1.label = Production
		management.oauth_resource_servers.1.oauth_client_id = ui
		management.oauth_resource_servers.1.oauth_authorization_endpoint_params.audience = prod`
	const erlang = `[{rabbit, [{auth_backends, [rabbit_auth_backend_oauth2]}]},
		{rabbitmq_auth_backend_oauth2, [
			{scope_prefix, <<"mq.">>}, {preferred_username_claims, [<<"email">>]},
			{key_config, [{signing_keys, #{<<"a">> => {pem_file, <<"top.pem">>}}}]},
			{resource_servers, #{
				<<"prod">> => [{oauth_provider_id, <<"corp">>}, {extra_scopes_source, <<"a.b c">>},
					{scope_aliases, #{<<"api://a.b">> => [<<"mq.read:*/*">>, <<"mq.write:*/*">>]}}],
				<<"test">> => [{scope_prefix, <<>>}]}},
			{oauth_providers, #{<<"corp">> => [{issuer, "https://id.example/t"},
				{discovery_endpoint_params, [{<<"appid">>, <<"1">>}]}, {https, [{cacertfile, "ca.pem"}]}]}}]},
		{rabbitmq_management, [{oauth_enabled, true}, {oauth_scopes, "openid"}, {oauth_disable_basic_auth, false},
			{oauth_resource_servers, #{<<"prod">> => [{label, "Production"}, {oauth_client_id, "ui"},
				{oauth_authorization_endpoint_params, [{<<"audience">>, <<"prod">>}]}]}}]}].`
	want := []OAuth{{
		Audience: "prod", Issuer: "https://id.example/t", DiscoveryURL: "https://id.example/t/.well-known/openid-configuration?appid=1",
		CAFile: "ca.pem", ScopePrefix: "mq.", UserClaims: []string{"email"}, ScopeClaims: []string{"a.b", "c"},
		ScopeAliases: map[string][]string{"api://a.b": {"mq.read:*/*", "mq.write:*/*"}},
		UI:           OAuthUI{ClientID: "ui", Label: "Production", Scopes: "openid", AuthorizeParams: url.Values{"audience": {"prod"}}},
	}, {
		Audience: "test", ScopePrefix: "none", UserClaims: []string{"email"}, KeyFiles: []string{"top.pem"},
	}}
	for _, text := range []string{conf, erlang} {
		c, err := resolveRabbitMQ(t, text)
		if err != nil {
			t.Fatal(err)
		}
		if got := c.Options.OAuth.servers(); !reflect.DeepEqual(got, want) || !c.Options.OAuth.UIPasswords {
			t.Errorf("%.20s: %+v", text, c.Options.OAuth)
		}
	}
}

func TestRabbitMQTermsReplaceWholeMaps(t *testing.T) {
	c, err := resolveRabbitMQ(t, `auth_backends.1 = oauth2
		auth_oauth2.resource_server_id = mq
		auth_oauth2.default_key = k
		auth_oauth2.signing_keys.old = old.pem
		auth_oauth2.scope_aliases.old = mq.tag:administrator
		management.oauth_enabled = true`,
		`[{rabbitmq_auth_backend_oauth2, [{scope_aliases, #{<<"new">> => [<<"mq.read:*/*">>]}},
			{key_config, [{signing_keys, #{<<"k">> => {map, #{<<"kty">> => <<"MAC">>, <<"value">> => <<"a,b">>}}}}]}]}].`)
	if err != nil {
		t.Fatal(err)
	}
	wantSettings(t, c, `oauth-keys= oauth-scope-aliases=new=mq.read:*/* oauth-inline-keys=[{"kty":"MAC","value":"a,b"}]`)
	if !strings.Contains(strings.Join(c.Warnings, "\n"), "single sign-on also needs") {
		t.Errorf("warnings: %q", c.Warnings)
	}
}

func TestRabbitMQSingleSignOnKeys(t *testing.T) {
	const common = "auth_backends.1 = oauth2\nauth_oauth2.resource_server_id = mq\nauth_oauth2.jwks_url = https://id.example/keys\n" +
		"management.oauth_provider_url = https://login.example\nmanagement.oauth_client_id = ui\n"
	for _, c := range [][2]string{
		{"management.oauth_enabled = false", "oauth-ui-client-id= oauth-jwks-url=https://id.example/keys"},
		{"management.oauth_enabled = true\nmanagement.oauth_metadata_url = https://login.example/meta\nmanagement.oauth_client_secret = s\n" +
			"management.oauth_token_endpoint_params.audience = a&b\nauth_oauth2.verify_aud = false",
			"oauth-ui-client-id=ui oauth-ui-client-secret=s oauth-ui-issuer=https://login.example oauth-ui-passwords=false " +
				"oauth-ui-discovery-url=https://login.example/meta oauth-ui-token-params=audience=a%26b oauth-verify-audience=false"},
		{"management.oauth_enabled = true\nmanagement.oauth_initiated_logon_type = idp_initiated\nmanagement.disable_basic_auth = true\n" +
			"auth_oauth2.end_session_endpoint = https://login.example/out",
			"oauth-ui-client-id= oauth-ui-portal-url=https://login.example oauth-ui-logout-url=https://login.example/out oauth-http-passwords=false"},
	} {
		config, err := resolveRabbitMQ(t, common+c[0])
		if err != nil {
			t.Fatal(err)
		}
		wantSettings(t, config, c[1])
	}
}
