// Package backends_test tests the chain of authentication backends with real clients.
package backends_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/testca"
	"github.com/firemq/firemq/server"
	"github.com/firemq/firemq/test/internal/brokertest"
)

type flags = map[string]string

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

func want[T comparable](t testing.TB, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func writeFile(t testing.TB, dir, name, text string) string {
	name = filepath.Join(dir, name)
	must.Succeed(t, os.WriteFile(name, []byte(text), 0o600))
	return name
}

// node has the addresses of a broker, by the names of FireMQ's flags.
type node map[string]string

// site is FireMQ in this process. In a cluster, its addresses are a follower's.
type site struct {
	node
	server *server.Server

	mu  sync.Mutex
	log bytes.Buffer
}

// start runs FireMQ with flags and with RabbitMQ's files, which are pairs of name and content.
func start(t testing.TB, f flags, files ...string) *site {
	s := new(site)
	s.server, s.node = s.run(t, f, files)
	return s
}

func (s *site) run(t testing.TB, f flags, files []string) (*server.Server, node) {
	dir := t.TempDir()
	for pair := range slices.Chunk(files, 2) {
		writeFile(t, dir, pair[0], pair[1])
	}
	all := flags{"data": t.TempDir(), "fsync": "false", "memory-limit": "0", "disk-free-limit": "0"}
	for _, listener := range []string{"amqp", "fire", "http", "mqtt", "stomp", "stream"} {
		all[listener] = brokertest.AnyPort
	}
	maps.Copy(all, f)
	config, err := server.Resolve(server.Sources{Flags: all, RabbitMQDir: dir})
	if err != nil {
		t.Fatal(err)
	}
	config.Options.Log = config.NewLog(s).Logger
	srv := must.Get(server.Start(t.Context(), config.Options))(t)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		srv.Shutdown(ctx)
	})
	n := node{
		"amqp": fmt.Sprint(srv.AMQPAddr()), "amqps": fmt.Sprint(srv.AMQPSAddr()),
		"fire": fmt.Sprint(srv.FireAddr()), "http": fmt.Sprint(srv.HTTPAddr()),
	}
	for _, l := range srv.ExtraListeners() {
		n[l.Flag] = fmt.Sprint(l.Bound)
	}
	return srv, n
}

func startFollower(t testing.TB, f flags) *site {
	s := new(site)
	var nodes []node
	var apis []brokertest.API
	for _, member := range brokertest.ClusterSettings(t) {
		maps.Copy(member, f)
		member["fsync"] = "true"
		_, n := s.run(t, member, nil)
		nodes = append(nodes, n)
		apis = append(apis, n.apiAs("guest"))
	}
	leader := brokertest.AwaitLeader(t, apis...)
	s.node = nodes[(leader+1)%len(nodes)]
	return s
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
	must.Eventually(t, "the log line "+pattern, func() bool { return s.logged(pattern) })
}

func (n node) admin(t testing.TB, method, path, body string) {
	t.Helper()
	n.apiAs("guest").Call(t, method, "/api"+path, body)
}

const everything = `{"configure":".*","write":".*","read":".*"}`

// addUser stores a user with all permissions, whose password is its name.
func (n node) addUser(t testing.TB, name string) {
	n.admin(t, "PUT", "/users/"+name, fmt.Sprintf(`{"password":%q,"tags":""}`, name))
	n.admin(t, "PUT", "/permissions/%2F/"+name, everything)
}

// service is an HTTP backend. It accepts the users whose names start with "web", with their names
// as passwords, and denies each vhost, resource and routing key whose name contains "secret".
type service struct {
	*httptest.Server

	mu       sync.Mutex
	requests []string
	override func(w http.ResponseWriter, r *http.Request) (handled bool)
}

// startService serves HTTPS if config is not nil.
func startService(t testing.TB, config *tls.Config) *service {
	s := new(service)
	s.Server = httptest.NewUnstartedServer(s)
	s.TLS = config
	if config != nil {
		s.StartTLS()
	} else {
		s.Start()
	}
	t.Cleanup(s.Close)
	return s
}

func (s *service) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	r.ParseForm()
	s.mu.Lock()
	s.requests = append(s.requests, r.Method+" "+r.URL.Path+" "+r.Form.Encode())
	override := s.override
	s.mu.Unlock()
	if override != nil && override(w, r) {
		return
	}
	user, answer := r.Form.Get("username"), "allow"
	switch {
	case r.URL.Path != "/user":
		if strings.Contains(r.Form.Get("vhost")+r.Form.Get("name")+r.Form.Get("routing_key"), "secret") {
			answer = "deny"
		}
	case !strings.HasPrefix(user, "web") || r.Form.Has("password") && r.Form.Get("password") != user:
		answer = "deny"
	case user == "webui":
		answer = "allow management Policymaker"
	}
	io.WriteString(w, answer)
}

// intercept lets f respond instead of the service. nil ends that.
func (s *service) intercept(f func(http.ResponseWriter, *http.Request) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.override = f
}

// take returns and forgets the requests of a user.
func (s *service) take(user string) (requests []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests = slices.DeleteFunc(s.requests, func(r string) bool {
		form, _ := url.ParseQuery(strings.Fields(r)[2]) // ServeHTTP has encoded it
		own := form.Get("username") == user
		if own {
			requests = append(requests, r)
		}
		return own
	})
	return requests
}

// flags selects stored users and then the service, unless extra says otherwise.
func (s *service) flags(extra flags) flags {
	f := flags{"auth-backends": "internal,http"}
	for _, path := range []string{"user", "vhost", "resource", "topic"} {
		f["auth-http-"+path+"-url"] = s.URL + "/" + path
	}
	maps.Copy(f, extra)
	return f
}

// mutualTLS is for a client or server that presents a new certificate from ca, and requires one.
func mutualTLS(t testing.TB, ca *testca.Identity, name string) *tls.Config {
	return &tls.Config{
		Certificates: []tls.Certificate{ca.Issue(t, name).Certificate},
		RootCAs:      ca.Pool(), ClientCAs: ca.Pool(), ClientAuth: tls.RequireAndVerifyClientCert,
	}
}
