package security_test

import (
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/frames/fmq1"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/testca"
	fire "github.com/firemq/firemq/sdk/go"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestLogins(t *testing.T) {
	everywhere(t, flags{"path-prefix": "/mq", "event-exchange": "true"}, func(t *testing.T, s *site) {
		t.Run("certificates", s.testCertificates)
		t.Run("tokens", s.testTokens)
		t.Run("invalid tokens", s.testInvalidTokens)
		t.Run("refresh", s.testRefresh)
		t.Run("commands", s.testCommands)
		t.Run("audit", s.testAudit)
		if s.logged(`eyJ|hunter2`) {
			t.Error("the log contains a secret")
		}
	})
}

func (s *site) testCertificates(t *testing.T) {
	s.addCertificateUser(t)
	roundTrip(t, must.Get(s.external(s.client))(t))
	s.wantLog(t, `connection open.*user="CN=app,O=Example"`)
	config := must.Get(fire.ParseURL(fmt.Sprint("fires://", s.FiresAddr())))(t)
	config.TLS, config.CertificateLogin = s.tls(s.client), true
	must.Succeed(t, must.Get(config.Dial(t.Context()))(t).Close())
	s.wantLog(t, `connection open" module=fire.*user="CN=app,O=Example"`)
	for reason, client := range map[string]*testca.Identity{
		"didn't provide a certificate": nil,
		"certificate has expired":      issue(t, s.ca, "app", testca.ValidFor(-time.Minute)),
		"unknown authority":            issue(t, testca.New(t, "ca", inExample), "app"),
		"no user matches":              issue(t, s.ca, "other"),
	} {
		if _, err := s.external(client); err == nil {
			t.Errorf("%s: logged in", reason)
		}
		s.wantLog(t, reason)
	}
	if status, _ := send(&http.Transport{TLSClientConfig: s.tls(nil)}, "", "GET", fmt.Sprint("https://", s.HTTPSAddr()), ""); status != 0 {
		t.Errorf("HTTPS without a certificate: %d", status)
	}
}

func (s *site) testTokens(t *testing.T) {
	roundTrip(t, must.Get(s.dial(s.token(nil)))(t))
	for scheme, at := range map[string]any{"fire": s.FireAddr(), "fires": s.FiresAddr(), "wss": s.HTTPSAddr().String() + "/mq/fire"} {
		config := must.Get(fire.ParseURL(fmt.Sprintf("%s://token:%s@%s", scheme, s.token(nil), at)))(t)
		config.TLS = s.tls(s.client)
		c := must.Get(config.Dial(t.Context()))(t)
		must.Get(c.DeclareQueue(t.Context(), scheme, fire.QueueOptions{}))(t)
		c.Close()
	}
	s.wantLog(t, `"connection closed" module=fire.*user=service.*duration=`)
	if body := s.admin(t, "GET", "/mq/api/whoami", ""); !strings.Contains(body, `"service"`) {
		t.Error(body)
	}
	limited := s.token(claims{"sub": "guest", "scope": []string{"mq.tag:management", "mq.configure:%2F/a.*"}})
	for path, want := range map[string]int{"queues/%2F/a.1": 201, "queues/%2F/ab": 401, "vhosts/v": 401} {
		if status, body := s.request(limited, "PUT", "/mq/api/"+path, `{"durable":true}`); status != want {
			t.Errorf("%s: %d %s", path, status, body)
		}
	}
}

func (s *site) testInvalidTokens(t *testing.T) {
	otherKey := jose.JSONWebKey{Key: newKey(t), KeyID: s.key.Load().KeyID}
	for reason, token := range map[string]string{
		"token expired":                 s.token(claims{"exp": time.Now().Unix() - 1}),
		"no exp claim":                  s.token(claims{"exp": nil}),
		"not valid yet":                 s.token(claims{"nbf": time.Now().Unix() + 600}),
		"token audience":                s.token(claims{"aud": "other"}),
		"token issuer":                  s.token(claims{"iss": "other"}),
		"invalid signature":             s.sign(jose.SigningKey{Algorithm: jose.ES256, Key: otherKey}, nil),
		"algorithm is not allowed":      s.sign(jose.SigningKey{Algorithm: jose.HS256, Key: make([]byte, 32)}, nil),
		"vhost '/' refused for user 'g": s.token(claims{"sub": "guest", "scope": "read:*/* mq.read:other/*"}),
	} {
		_, amqpErr := s.dial(token)
		config := must.Get(fire.ParseURL(fmt.Sprintf("fire://token:%s@%s", token, s.FireAddr())))(t)
		_, fireErr := config.Dial(t.Context())
		if status, _ := s.request(token, "GET", "/api/queues", ""); amqpErr == nil || fireErr == nil || status != 401 {
			t.Errorf("%s: AMQP %v, FMQ1 %v, HTTP %d", reason, amqpErr, fireErr, status)
		}
		s.wantLog(t, reason)
	}
}

func (s *site) testRefresh(t *testing.T) {
	c := must.Get(s.dial(s.token(nil)))(t)
	ch := must.Get(c.Channel())(t)
	must.Succeed(t, ch.Confirm(false))
	publish := func(key string) bool {
		return must.Get(ch.PublishWithDeferredConfirm("amq.topic", key, false, false, amqp.Publishing{}))(t).Wait()
	}
	before := publish("b.1")
	must.Succeed(t, c.UpdateSecret(s.token(claims{"scope": "mq.write:*/amq.topic/a.*"}), ""))
	if !before || !publish("a.1") || publish("b.1") {
		t.Error("publish permissions do not follow the token")
	}
	must.Succeed(t, c.UpdateSecret(s.token(nil), ""))
	ch = must.Get(c.Channel())(t)
	q := must.Get(ch.QueueDeclare("", false, false, true, false, nil))(t)
	cancelled := ch.NotifyCancel(make(chan string, 1))
	must.Get(ch.Consume(q.Name, "reader", true, false, false, false, nil))(t)
	must.Succeed(t, c.UpdateSecret(s.token(claims{"scope": "mq.write:*/*"}), ""))
	if must.Receive(t, cancelled) != "reader" {
		t.Error("the consumer outlived its read scope")
	}
	if c.UpdateSecret(s.token(claims{"sub": "other"}), "") == nil {
		t.Error("accepted another user's token")
	}
	s.wantLog(t, "belongs to another user")
}

func (s *site) testCommands(t *testing.T) {
	s.addCertificateUser(t)
	login := fmt.Sprintf("://token:%s@%s/mq", s.token(nil), s.HTTPSAddr())
	var out []byte
	for _, args := range [][]string{
		{"ctl", "declare-queue", "cli", "--url", "https" + login},
		{"pub", "--queue", "cli", "hello", "--cert-login", "--url", fmt.Sprint("fires://", s.FiresAddr())},
		{"sub", "cli", "--count", "1", "--url", "wss" + login + "/fire"},
	} {
		var err error
		args = append(args, "--ca-file", s.ca.File, "--cert-file", s.client.File)
		if out, err = exec.Command(brokertest.Binary(t), args...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", args[0], err, out)
		}
	}
	if !strings.Contains(string(out), "hello") {
		t.Errorf("sub printed %q", out)
	}
}

func TestTokenExpiry(t *testing.T) {
	t.Parallel()
	s := start(t, 1, nil)
	refreshed := must.Get(s.dial(s.token(nil)))(t)
	short := s.token(claims{"exp": time.Now().Unix() + 5})
	closed := must.Get(s.dial(short))(t).NotifyClose(make(chan *amqp.Error, 1))
	must.Succeed(t, refreshed.UpdateSecret(short, ""))
	must.Succeed(t, refreshed.UpdateSecret(s.token(nil), ""))
	if e := must.Receive(t, closed); e == nil || e.Code != 320 || !strings.Contains(e.Reason, "expired") {
		t.Errorf("closed with %v", e)
	}
	roundTrip(t, refreshed)
}

func TestKeyRotation(t *testing.T) {
	t.Parallel()
	s := start(t, 1, nil)
	old := s.token(nil)
	roundTrip(t, must.Get(s.dial(old))(t))
	s.rotate()
	s.stall.Lock()
	fetches, waiting := s.fetches.Load(), make(chan *amqp.Connection)
	go func() { waiting <- must.Get(s.dial(s.token(nil)))(t) }()
	must.Within(t, timeout, "a request for keys", func() bool { return s.fetches.Load() > fetches })
	for range 4 { // the event loops serve other clients meanwhile
		must.Get(s.dial(old))(t).Close()
	}
	s.stall.Unlock()
	roundTrip(t, must.Receive(t, waiting))
	s.issuer.Close()
	if _, err := s.dial(old); err == nil {
		t.Error("accepted a withdrawn key")
	}
	roundTrip(t, must.Get(s.dial(s.token(nil)))(t))
}

func TestPasswordsCanBeDisabled(t *testing.T) {
	for flag, value := range (flags{"auth-backends": "oauth2", "auth-mechanisms": "EXTERNAL"}) {
		s := start(t, 1, flags{flag: value})
		_, amqpErr := s.dial("guest")
		config := must.Get(fire.ParseURL(fmt.Sprint("fire://guest:guest@", s.FireAddr())))(t)
		if _, err := config.Dial(t.Context()); err == nil || amqpErr == nil {
			t.Errorf("%s: AMQP %v, FMQ1 %v", flag, amqpErr, err)
		}
	}
}

func TestFramesBehindTokenLogin(t *testing.T) {
	t.Parallel()
	s := start(t, 1, nil)
	c := must.Get(net.Dial("tcp", s.FireAddr().String()))(t)
	defer c.Close()
	hello := &fmq1.Hello{Ver: fmq1.Version, Auth: fmq1.Auth{Pass: s.token(nil)}, Client: fmq1.Map("\x81\xa4name\xa6worker")}
	s.stall.Lock()
	must.Get(c.Write(fmq1.Append(fmq1.Append([]byte(fmq1.Preface), fmq1.OpHello, hello), fmq1.OpClose, &fmq1.Close{})))(t)
	must.Within(t, timeout, "a request for keys", func() bool { return s.fetches.Load() > 0 })
	for range 4 { // overwrites the read buffers of the event loops
		s.dial(strings.Repeat("x", 2000))
	}
	s.stall.Unlock()
	s.wantLog(t, `"connection closed".*connection_name=worker.*user=service`)
}

func TestStaticKeysAndAliases(t *testing.T) {
	t.Parallel()
	signer := testca.New(t, "signer")
	s := start(t, 1, flags{
		"oauth-issuer": "", "oauth-keys": signer.File, "oauth-scope-claims": "realm.roles",
		"oauth-scope-aliases": "dev=mq.configure:*/* mq.read:*/* mq.write:*/*",
	})
	role := claims{"scope": nil, "realm": claims{"roles": []string{"dev"}}, "groups": strings.Repeat("g", 6000)}
	token := s.sign(jose.SigningKey{Algorithm: jose.ES256, Key: signer.PrivateKey}, role)
	roundTrip(t, must.Get(s.dial(token))(t))
	if _, body := s.request(token, "GET", "/api/whoami", ""); !strings.Contains(body, "Not management user") {
		t.Errorf("a large token without tags: %s", body)
	}
	if _, err := s.dial(s.token(nil)); err == nil {
		t.Error("accepted an unknown key")
	}
}

func TestClientCAReload(t *testing.T) {
	t.Parallel()
	s := start(t, 1, flags{"auth-mechanisms": "EXTERNAL"})
	s.addCertificateUser(t)
	must.Succeed(t, os.WriteFile(s.ca.File, []byte("incomplete"), 0o600))
	roundTrip(t, must.Get(s.external(s.client))(t))
	next := testca.New(t, "ca", inExample)
	must.Succeed(t, os.Rename(next.File, s.ca.File))
	config := must.Get(fire.ParseURL(fmt.Sprint("fires://", s.FiresAddr())))(t)
	config.TLS = s.tls(issue(t, next, "app"))
	must.Succeed(t, must.Get(config.Dial(t.Context()))(t).Close())
	if _, err := s.external(s.client); err == nil {
		t.Error("accepted a certificate of the removed CA")
	}
}

func TestShovelWithClientCertificate(t *testing.T) {
	t.Parallel()
	s := start(t, 1, flags{"auth-mechanisms": "EXTERNAL"})
	s.addCertificateUser(t)
	const path = "/api/parameters/shovel/%2F/s"
	definition := func(uri string) string {
		return fmt.Sprintf(`{"value": {"src-uri": "amqp://", "src-queue": "a", "dest-uri": %q, "dest-queue": "b"}}`, uri)
	}
	uri := fmt.Sprintf("amqps://%s?auth_mechanism=external&certfile=%s", s.AMQPSAddr(), url.QueryEscape(s.client.File))
	s.admin(t, "PUT", path, definition(uri))
	s.wantLog(t, "shovel cannot forward.*x509")
	s.admin(t, "PUT", path, definition(uri+"&cacertfile="+url.QueryEscape(s.ca.File)))
	s.wantLog(t, "shovel running")
	maker := s.token(claims{"sub": "guest", "scope": "mq.tag:policymaker mq.read:*/none"})
	if status, body := s.request(maker, "PUT", path, definition("amqp://")); status != 400 {
		t.Errorf("a token's shovel got the permissions of a stored user: %d %s", status, body)
	}
}
