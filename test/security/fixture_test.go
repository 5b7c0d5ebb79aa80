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
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/ports"
	"github.com/firemq/firemq/internal/testca"
	"github.com/firemq/firemq/server"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const (
	anyPort = "127.0.0.1:0"
	timeout = 30 * time.Second
)

type (
	flags  = map[string]string
	claims = map[string]any
)

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	brokertest.Eventually(t, timeout, what, ok)
}

func receive[T any](t *testing.T, c <-chan T) (v T) {
	t.Helper()
	select {
	case v = <-c:
	case <-time.After(timeout):
		t.Fatal("nothing received")
	}
	return v
}

func writeFile(t *testing.T, text string) string {
	name := filepath.Join(t.TempDir(), "file")
	check(os.WriteFile(name, []byte(text), 0o600))
	return name
}

func newKey() *ecdsa.PrivateKey { return must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)) }

// inExample adds O=Example to a subject.
var inExample = testca.Edit(func(c *x509.Certificate) { c.Subject.Organization = []string{"Example"} })

// issue returns a certificate for 127.0.0.1 with the subject CN=name,O=Example.
func issue(t *testing.T, ca *testca.Identity, name string, options ...testca.Option) *testca.Identity {
	return ca.Issue(t, name, append(options, inExample, testca.Hosts("127.0.0.1"))...)
}

// site is a broker with a CA and a token issuer. In a cluster, Server is a follower.
type site struct {
	*server.Server
	ca, client *testca.Identity
	issuer     *httptest.Server
	key        atomic.Pointer[jose.JSONWebKey]
	stall      sync.RWMutex // held to delay the issuer
	fetches    atomic.Int32

	mu  sync.Mutex
	log bytes.Buffer
}

func start(t *testing.T, nodes int, extra flags) *site {
	s := &site{ca: testca.New(t, "ca", inExample)}
	s.client = issue(t, s.ca, "app")
	own := issue(t, s.ca, "broker")
	s.rotate()
	s.issuer = httptest.NewUnstartedServer(http.HandlerFunc(s.serveKeys))
	s.issuer.TLS = &tls.Config{Certificates: []tls.Certificate{own.Certificate}}
	s.issuer.StartTLS()
	t.Cleanup(s.issuer.Close)

	var peers []string
	for i, port := range must(ports.Free(nodes)) {
		peers = append(peers, fmt.Sprintf("n%d=127.0.0.1:%d", i, port))
	}
	secret := writeFile(t, rand.Text()+rand.Text())
	var all []*server.Server
	for _, peer := range peers {
		f := flags{
			"amqp": anyPort, "amqps": anyPort, "fire": anyPort, "fires": anyPort, "http": anyPort, "https": anyPort,
			"data": t.TempDir(), "memory-limit": "0", "tls-cert": own.File, "tls-key": own.File, "tls-client-ca": s.ca.File,
			"oauth-audience": "mq", "oauth-issuer": s.issuer.URL, "oauth-ca": s.ca.File,
		}
		if maps.Copy(f, extra); nodes > 1 {
			f["node-name"], f["cluster-listen"], _ = strings.Cut(peer, "=")
			f["cluster-peers"], f["cluster-secret-file"], f["cluster-election-timeout"] = strings.Join(peers, ","), secret, "3s"
		}
		config := must(server.Resolve(server.Sources{Flags: f}))
		config.Options.Log = config.NewLog(s).Logger
		node := must(server.Start(t.Context(), config.Options))
		t.Cleanup(func() {
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			defer cancel()
			node.Shutdown(ctx)
		})
		all = append(all, node)
	}
	if s.Server = all[0]; nodes > 1 {
		var overview struct{ Node string }
		eventually(t, "a leader", func() bool {
			status, body := s.request(s.token(nil), "GET", "/api/overview", "")
			return status == 200 && json.Unmarshal([]byte(body), &overview) == nil
		})
		if strings.HasSuffix(overview.Node, "n0") {
			s.Server = all[1]
		}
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

func (s *site) rotate() { s.key.Store(&jose.JSONWebKey{Key: newKey(), KeyID: rand.Text()}) }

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
	return must(jwt.Signed(must(jose.NewSigner(key, nil))).Claims(c).Serialize())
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
	eventually(t, "the log line "+pattern, func() bool { return s.logged(pattern) })
}

func (s *site) tls(client *testca.Identity) *tls.Config {
	c := &tls.Config{RootCAs: s.ca.Pool()}
	if client != nil {
		c.Certificates = []tls.Certificate{client.Certificate}
	}
	return c
}

func (s *site) request(token, method, path, body string) (int, string) {
	return send(&http.Transport{TLSClientConfig: s.tls(s.client)}, token, method, fmt.Sprint("https://", s.HTTPSAddr(), path), body)
}

// send returns the status 0 if there is no response.
func send(via *http.Transport, token, method, url, body string) (int, string) {
	defer via.CloseIdleConnections()
	r := must(http.NewRequest(method, url, strings.NewReader(body)))
	r.Header.Set("Authorization", "Bearer "+token)
	response, err := (&http.Client{Transport: via, Timeout: timeout}).Do(r)
	if err != nil {
		return 0, err.Error()
	}
	defer response.Body.Close()
	return response.StatusCode, string(must(io.ReadAll(response.Body)))
}

func (s *site) admin(t *testing.T, method, path, body string) string {
	t.Helper()
	status, text := s.request(s.token(nil), method, path, body)
	if status/100 != 2 {
		t.Fatalf("%s %s: %d %s", method, path, status, text)
	}
	return text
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
	ch := must(c.Channel())
	q := must(ch.QueueDeclare("", false, false, true, false, nil))
	check(ch.Publish("", q.Name, false, false, amqp.Publishing{Body: []byte("hello")}))
	if d := receive(t, must(ch.Consume(q.Name, "", true, false, false, false, nil))); string(d.Body) != "hello" {
		t.Fatalf("received %q", d.Body)
	}
}
