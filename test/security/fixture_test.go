// Package security_test tests logins, proxies and auditing with real clients.
package security_test

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/testca"
	"github.com/firemq/firemq/server"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const (
	anyPort = brokertest.AnyPort
	timeout = 30 * time.Second
)

type (
	flags  = map[string]string
	claims = map[string]any
)

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

func writeFile(t *testing.T, text string) string {
	name := filepath.Join(t.TempDir(), "file")
	must.Succeed(t, os.WriteFile(name, []byte(text), 0o600))
	return name
}

func newKey(t testing.TB) *ecdsa.PrivateKey {
	return must.Get(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))(t)
}

// inExample adds O=Example to a subject.
var inExample = testca.Edit(func(c *x509.Certificate) { c.Subject.Organization = []string{"Example"} })

// issue returns a certificate for 127.0.0.1 with the subject CN=name,O=Example.
func issue(t *testing.T, ca *testca.Identity, name string, options ...testca.Option) *testca.Identity {
	return ca.Issue(t, name, append(options, inExample, testca.Hosts("127.0.0.1"))...)
}

// site is a broker with a CA and a token issuer. In a cluster, Server is a follower.
type site struct {
	*server.Server
	t          *testing.T
	ca, client *testca.Identity
	issuer     *httptest.Server
	key        atomic.Pointer[jose.JSONWebKey]
	stall      sync.RWMutex // held to delay the issuer
	fetches    atomic.Int32

	mu  sync.Mutex
	log bytes.Buffer
}

func start(t *testing.T, nodes int, extra flags) *site {
	s := &site{t: t, ca: testca.New(t, "ca", inExample)}
	s.client = issue(t, s.ca, "app")
	own := issue(t, s.ca, "broker")
	s.rotate()
	s.issuer = httptest.NewUnstartedServer(http.HandlerFunc(s.serveKeys))
	s.issuer.TLS = &tls.Config{Certificates: []tls.Certificate{own.Certificate}}
	s.issuer.StartTLS()
	t.Cleanup(s.issuer.Close)

	members := []flags{nil}
	if nodes > 1 {
		members = brokertest.ClusterSettings(t)
	}
	var all []*server.Server
	var apis []brokertest.API
	for _, member := range members {
		f := flags{
			"amqp": anyPort, "amqps": anyPort, "fire": anyPort, "fires": anyPort, "http": anyPort, "https": anyPort,
			"data": t.TempDir(), "memory-limit": "0", "tls-cert": own.File, "tls-key": own.File, "tls-client-ca": s.ca.File,
			"oauth-audience": "mq", "oauth-issuer": s.issuer.URL, "oauth-ca": s.ca.File,
		}
		maps.Copy(f, extra)
		maps.Copy(f, member)
		config := must.Get(server.Resolve(server.Sources{Flags: f}))(t)
		config.Options.Log = config.NewLog(s).Logger
		node := must.Get(server.Start(t.Context(), config.Options))(t)
		t.Cleanup(func() {
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			defer cancel()
			node.Shutdown(ctx)
		})
		all = append(all, node)
		apis = append(apis, s.apiOf(node).WithToken(s.token(nil)))
	}
	s.Server = all[0]
	if nodes > 1 && brokertest.AwaitLeader(t, apis...) == 0 {
		s.Server = all[1]
	}
	return s
}

// everywhere runs a test on a standalone broker and through a cluster follower.
func everywhere(t *testing.T, f flags, test func(*testing.T, *site)) {
	t.Parallel()
	t.Run("standalone", func(t *testing.T) { test(t, start(t, 1, f)) })
	t.Run("follower", func(t *testing.T) { test(t, start(t, 3, f)) })
}

func (s *site) serveKeys(w http.ResponseWriter, r *http.Request) {
	s.fetches.Add(1)
	s.stall.RLock()
	defer s.stall.RUnlock()
	if r.URL.Path == "/keys" {
		json.NewEncoder(w).Encode(claims{"keys": []any{claims{"kty": "unknown"}, s.key.Load().Public()}})
	} else {
		json.NewEncoder(w).Encode(claims{"jwks_uri": "https://" + r.Host + "/keys"})
	}
}

func (s *site) rotate() { s.key.Store(&jose.JSONWebKey{Key: newKey(s.t), KeyID: rand.Text()}) }

// token returns an administrator's token, with some claims replaced.
func (s *site) token(changes claims) string {
	return s.sign(jose.SigningKey{Algorithm: jose.ES256, Key: s.key.Load()}, changes)
}

func (s *site) sign(key jose.SigningKey, changes claims) string {
	c := claims{
		"sub": "service", "aud": "mq", "iss": s.issuer.URL, "exp": time.Now().Add(time.Hour).Unix(),
		"scope": "mq.tag:administrator mq.configure:*/* mq.write:*/* mq.read:*/*",
	}
	maps.Copy(c, changes)
	return must.Get(jwt.Signed(must.Get(jose.NewSigner(key, nil))(s.t)).Claims(c).Serialize())(s.t)
}

func (s *site) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.Write(p)
}

func (s *site) logged(pattern string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return regexp.MustCompile(pattern).Match(s.log.Bytes())
}

func (s *site) wantLog(t *testing.T, pattern string) {
	t.Helper()
	must.Within(t, timeout, "the log line "+pattern, func() bool { return s.logged(pattern) })
}

func (s *site) tls(client *testca.Identity) *tls.Config {
	c := &tls.Config{RootCAs: s.ca.Pool()}
	if client != nil {
		c.Certificates = []tls.Certificate{client.Certificate}
	}
	return c
}

func (s *site) apiOf(node *server.Server) brokertest.API {
	return brokertest.API{URL: fmt.Sprint("https://", node.HTTPSAddr()), Transport: &http.Transport{TLSClientConfig: s.tls(s.client)}}
}

func (s *site) request(token, method, path, body string) (int, string) {
	return s.apiOf(s.Server).WithToken(token).Request(method, path, body)
}

// send returns the status 0 if there is no response.
func send(via *http.Transport, token, method, url, body string) (int, string) {
	return brokertest.API{URL: url, Transport: via}.WithToken(token).Request(method, "", body)
}

func (s *site) admin(t *testing.T, method, path, body string) string {
	t.Helper()
	return s.apiOf(s.Server).WithToken(s.token(nil)).Call(t, method, path, body)
}

func (s *site) addCertificateUser(t *testing.T) {
	s.admin(t, "PUT", "/api/users/CN=app,O=Example", `{"password_hash":"","tags":""}`)
	s.admin(t, "PUT", "/api/permissions/%2F/CN=app,O=Example", `{"configure":".*","write":".*","read":".*"}`)
}

func (s *site) dial(password string) (*amqp.Connection, error) {
	return amqp.DialConfig(fmt.Sprintf("amqp://guest:%s@%s/", password, s.AMQPAddr()),
		amqp.Config{Properties: amqp.Table{"connection_name": "orders-worker"}})
}

func (s *site) external(client *testca.Identity) (*amqp.Connection, error) {
	return amqp.DialConfig(fmt.Sprint("amqps://", s.AMQPSAddr()),
		amqp.Config{TLSClientConfig: s.tls(client), SASL: []amqp.Authentication{&amqp.ExternalAuth{}}})
}

// roundTrip publishes and consumes a message, then closes the connection.
func roundTrip(t *testing.T, c *amqp.Connection) {
	t.Helper()
	defer c.Close()
	ch := must.Get(c.Channel())(t)
	q := must.Get(ch.QueueDeclare("", false, false, true, false, nil))(t)
	must.Succeed(t, ch.Publish("", q.Name, false, false, amqp.Publishing{Body: []byte("hello")}))
	if d := must.Receive(t, must.Get(ch.Consume(q.Name, "", true, false, false, false, nil))(t)); string(d.Body) != "hello" {
		t.Fatalf("received %q", d.Body)
	}
}
