package security_test

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/testca"
	fire "github.com/firemq/firemq/sdk/go"
	"github.com/firemq/firemq/server"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestTokenRenewalOverFMQ1(t *testing.T) {
	everywhere(t, nil, func(t *testing.T, s *site) {
		ctx, reconnected := t.Context(), make(chan struct{}, 1)
		config := must.Get(fire.ParseURL(fmt.Sprintf("fire://token:%s@%s", s.token(nil), s.FireAddr())))(t)
		config.OnReconnect = func() { reconnected <- struct{}{} }
		c := must.Get(config.Dial(ctx))(t)
		defer c.Close()
		wantCode := func(err error, code int) {
			t.Helper()
			if e, ok := errors.AsType[*fire.ServerError](err); !ok || e.Code != code {
				t.Errorf("got %v, want %d", err, code)
			}
		}
		wantNewScopes := func() {
			t.Helper()
			must.Get(c.DeclareQueue(ctx, "new.1", fire.QueueOptions{}))(t)
			_, err := c.DeclareQueue(ctx, "old", fire.QueueOptions{})
			wantCode(err, 403)
		}
		must.Succeed(t, c.UpdateSecret(ctx, s.token(claims{"scope": "mq.configure:*/new.*"})))
		wantCode(c.UpdateSecret(ctx, s.token(claims{"exp": 1})), 403)
		wantCode(c.UpdateSecret(ctx, s.token(claims{"sub": "other"})), 530)
		wantNewScopes()
		s.admin(t, "DELETE", "/api/connections/"+url.PathEscape(c.ConnID()), "")
		must.Receive(t, reconnected)
		wantNewScopes()
	})
}

// startProvider runs npm's oidc-provider, and returns its URL and a source of its tokens.
func startProvider(t *testing.T, own *testca.Identity, roots *x509.CertPool) (issuer string, token func(claims) string) {
	brokertest.Need(t, "test", "ui", "node_modules", "oidc-provider")
	cmd := exec.Command("node", brokertest.Need(t, "test", "ui", "provider.js"), own.File)
	in, out := must.Get(cmd.StdinPipe())(t), bufio.NewScanner(must.Get(cmd.StdoutPipe())(t))
	must.Succeed(t, cmd.Start())
	t.Cleanup(func() {
		in.Close()
		cmd.Wait()
	})
	for found := false; !found; issuer, found = strings.CutPrefix(out.Text(), "issuer ") {
		if !out.Scan() {
			t.Fatal("the provider did not start")
		}
	}
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}}
	return issuer, func(extra claims) string {
		response := must.Get(client.PostForm(issuer+"/token", url.Values{
			"grant_type": {"client_credentials"}, "client_id": {"service"}, "client_secret": {"service"},
			"extra_claims": {string(must.Get(json.Marshal(extra))(t))},
		}))(t)
		defer response.Body.Close()
		var body claims
		must.Succeed(t, json.NewDecoder(response.Body).Decode(&body))
		return body["access_token"].(string)
	}
}

// TestInteropTokensAndCertificates gives RabbitMQ and FireMQ the same file, apart from its ports.
func TestInteropTokensAndCertificates(t *testing.T) {
	const plugins = "rabbitmq_management,rabbitmq_auth_backend_oauth2,rabbitmq_auth_mechanism_ssl"
	ca := testca.New(t, "ca", inExample)
	roots := ca.Pool()
	own := ca.Issue(t, "localhost", testca.WithRoot())
	issuer, token := startProvider(t, own, roots)
	keysURL, keyTokens := publishIrregularKeys(t, own)
	for _, name := range []string{"RabbitMQ", "FireMQ"} {
		t.Run(name, func(t *testing.T) {
			free := func() string { return brokertest.FreeAddress(t) }
			b := target{free(), free(), free(), token(claims{"scope": "mq.tag:administrator"}), roots}
			conf := strings.NewReplacer("CERT", own.File, "CA_FILE", ca.File, "ISSUER", issuer, "KEYS_URL", keysURL, "AMQPS", b.amqps, "HTTP", brokertest.Port(b.http)).Replace(sharedConf)
			if name == "RabbitMQ" {
				b.amqp = brokertest.StartRabbitMQ(t, brokertest.RabbitMQOptions{Plugins: plugins, Conf: conf}).Addr("amqp")
			} else {
				startFromConf(t, plugins, "listeners.tcp.default = "+b.amqp+"\n"+conf)
			}
			b.testTokens(t, token)
			b.testTopicScopes(t, token)
			b.testIrregularKeys(t, keyTokens)
			b.testCertificateUsers(t, ca)
			b.testHandshakes(t, ca)
			if status, _ := brokertest.NewAPI("http://"+b.http).Request("GET", "/api/whoami", nil); status != 401 {
				t.Errorf("a password with disable_basic_auth: status %d", status)
			}
		})
	}
}

const sharedConf = `collect_statistics_interval = 500
listeners.ssl.default = AMQPS
ssl_options.certfile = CERT
ssl_options.keyfile = CERT
ssl_options.cacertfile = CA_FILE
ssl_options.verify = verify_peer
ssl_options.depth = 1
ssl_options.versions.1 = tlsv1.3
ssl_options.versions.2 = tlsv1.2
ssl_options.ciphers.1 = TLS_AES_128_GCM_SHA256
ssl_options.ciphers.2 = TLS_CHACHA20_POLY1305_SHA256
ssl_options.ciphers.3 = ECDHE-ECDSA-AES256-GCM-SHA384
ssl_options.ciphers.4 = DHE-RSA-AES256-GCM-SHA384
auth_mechanisms.1 = PLAIN
auth_mechanisms.2 = EXTERNAL
auth_backends.1 = internal
auth_backends.2 = oauth2
auth_oauth2.resource_server_id = mq
auth_oauth2.resource_server_type = broker
auth_oauth2.issuer = ISSUER
auth_oauth2.https.cacertfile = CA_FILE
auth_oauth2.https.hostname_verification = wildcard
auth_oauth2.additional_scopes_key = realm.groups.roles extra
auth_oauth2.scope_aliases.dev = mq.configure:*/*
auth_oauth2.scope_aliases.1.alias = mq.configure:*/u-alice-1
auth_oauth2.scope_aliases.1.scope = mq.configure:*/u-bob-1
auth_oauth2.oauth_providers.irregular.jwks_uri = KEYS_URL
auth_oauth2.oauth_providers.irregular.https.cacertfile = CA_FILE
auth_oauth2.resource_servers.2.id = third
auth_oauth2.resource_servers.2.oauth_provider_id = irregular
auth_oauth2.resource_servers.1.id = second
auth_oauth2.resource_servers.1.scope_prefix = app/
management.tcp.ip = 127.0.0.1
management.tcp.port = HTTP
management.oauth_enabled = true
management.oauth_client_id = public
management.disable_basic_auth = true
`

func startFromConf(t *testing.T, plugins, conf string) {
	dir := t.TempDir()
	must.Succeed(t, os.WriteFile(filepath.Join(dir, "rabbitmq.conf"), []byte(conf), 0o600))
	must.Succeed(t, os.WriteFile(filepath.Join(dir, "enabled_plugins"), []byte("["+plugins+"]."), 0o600))
	config := must.Get(server.Resolve(server.Sources{RabbitMQDir: dir, Flags: flags{"ephemeral": "true", "fire": "off", "fires": "off", "memory-limit": "0"}}))(t)
	s := must.Get(server.Start(t.Context(), config.Options))(t)
	t.Cleanup(func() { s.Shutdown(context.Background()) })
}

// testTokens expects a refused login, or the reply codes of two declarations.
func (b target) testTokens(t *testing.T, token func(claims) string) {
	for text, want := range map[string]string{
		`{"scope": "mq.configure:*/*"}`:                                                                                   "200 200",
		`{"scope": "mq.configure:*/u-alice-1"}`:                                                                           "200 200",
		`{"scope": "mq.configure:*/*", "sub": 7, "jti": 8, "iat": "today"}`:                                               "200 200",
		`{"scope": "mq.read:*/*"}`:                                                                                        "403 403",
		`{"scope": "mq.configure:other/*"}`:                                                                               "login",
		`{"scope": "configure:*/*"}`:                                                                                      "login",
		`{"scope": "mq.configure:*/*", "exp": 1}`:                                                                         "login",
		`{"scope": "mq.configure:*/*", "aud": "other"}`:                                                                   "login",
		`{"scope": "mq.configure:*/*", "aud": "other mq"}`:                                                                "200 200",
		`{"scope": "mq.configure:*/*", "aud": ["mq", "second"]}`:                                                          "login",
		`{"scope": "mq.configure:*/*", "sub": "", "client_id": ""}`:                                                       "200 200",
		`{"scope": "app/configure:*/*", "aud": "second"}`:                                                                 "200 200",
		`{"scope": "mq.configure:*/*", "aud": "second"}`:                                                                  "login",
		`{"scope": "mq.configure:*/u-{sub}-*", "sub": "alice"}`:                                                           "200 403",
		`{"scope": "mq.configure:*/u-{team}-1", "team": "bob"}`:                                                           "403 200",
		`{"scope": "mq.configure:*/u-{team}-1"}`:                                                                          "403 403",
		`{"realm": {"groups": [{"roles": ["x"]}, {"roles": "dev"}]}}`:                                                     "200 200",
		`{"extra": {"mq": ["configure:*/u-bob-*"], "second": "read:*/*"}}`:                                                "403 200",
		`{"extra": {"second": "configure:*/*"}}`:                                                                          "login",
		`{"authorization": {"permissions": [{"scopes": ["mq.read:*/*"]}, {"scopes": ["mq.configure:*/*"]}]}}`:             "200 200",
		`{"authorization_details": [{"type": "broker", "locations": ["cluster:mq/queue:u-a*"], "actions": "configure"}]}`: "200 403",
	} {
		var extra claims
		must.Succeed(t, json.Unmarshal([]byte(text), &extra))
		if got := b.declare(t, token(extra), "u-alice-1", "u-bob-1"); got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}

func (b target) declare(t testing.TB, token string, queues ...string) string {
	c, err := amqp.Dial("amqp://:" + token + "@" + b.amqp)
	if err != nil {
		return "login"
	}
	defer c.Close()
	var codes []string
	for _, name := range queues {
		_, err := must.Get(c.Channel())(t).QueueDeclare(name, true, false, false, false, nil)
		e, _ := errors.AsType[*amqp.Error](err)
		codes = append(codes, fmt.Sprint(cmp.Or(e, &amqp.Error{Code: 200}).Code))
	}
	return strings.Join(codes, " ")
}
