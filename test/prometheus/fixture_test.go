package prometheus

import (
	"crypto/x509"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/testca"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const day = 24 * time.Hour

// addresses are a broker's listeners.
type addresses struct{ amqpURL, mqtt, stomp, stream string }

func addressesOf(addr func(flag string) string) addresses {
	return addresses{"amqp://guest:guest@" + addr("amqp"), addr("mqtt"), addr("stomp"), addr("stream")}
}

// site is a broker with every protocol, TLS and an HTTP authentication backend.
type site struct {
	*brokertest.Broker
	addresses
	dir         string // of the certificates
	backendDown atomic.Bool
}

// startSite starts a broker whose certificate for its backend is valid for backendValidity.
func startSite(t *testing.T, backendValidity time.Duration, flags ...string) *site {
	t.Helper()
	s := &site{dir: t.TempDir()}
	backend := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if s.backendDown.Load() {
			w.WriteHeader(http.StatusInternalServerError)
			return
		}
		io.WriteString(w, "allow")
	}))
	t.Cleanup(backend.Close)
	server := s.certificate(t, "server", 90*day)
	flags = append(flags,
		"--tls-cert", server, "--tls-key", server,
		"--auth-backends", "internal,http", "--auth-http-tls-verify=false",
		"--auth-http-tls-cert", s.certificate(t, "backend", backendValidity))
	for _, check := range []string{"user", "vhost", "resource", "topic"} {
		flags = append(flags, "--auth-http-"+check+"-url", backend.URL)
	}
	s.Broker = brokertest.Start(t, brokertest.Options{Data: t.TempDir(), Flags: flags, Listeners: []string{"mqtt", "stomp", "stream", "amqps", "kafka"}})
	s.addresses = addressesOf(s.Addr)
	return s
}

// certificate writes or replaces a PEM file with a key and a chain, and returns its path. The
// chain's certificates remain valid for the given times, the leaf first. The leaf's subject is name.
func (s *site) certificate(t *testing.T, name string, validity ...time.Duration) string {
	t.Helper()
	// The alert on expiry fires only in the last quarter of the validity.
	aged := testca.Edit(func(c *x509.Certificate) { c.NotBefore = time.Now().Add(-90 * day) })
	var id *testca.Identity
	for i, d := range slices.Backward(validity) {
		options := []testca.Option{testca.ValidFor(d), aged, testca.WithRoot()}
		if i > 0 {
			options = append(options, testca.CA())
		}
		var err error
		id, err = testca.Generate(id, name+strings.Repeat("-ca", i), options...)
		must.Succeed(t, err)
	}
	file := filepath.Join(s.dir, name+".pem")
	must.Succeed(t, id.Write(file, file))
	return file
}

// shovel moves the queue name to the queue "shovelled" at a destination.
func (s *site) shovel(t *testing.T, name, destination string) {
	t.Helper()
	s.API.Call(t, "PUT", "/api/parameters/shovel/%2F/"+name, map[string]any{"value": map[string]any{
		"src-uri": "amqp://", "src-queue": name, "dest-uri": destination, "dest-queue": "shovelled",
	}})
}

// tlsShovel is a shovel to the broker's own TLS listener that presents a certificate.
func (s *site) tlsShovel(t *testing.T, name string, validity time.Duration) {
	t.Helper()
	s.shovel(t, name, "amqps://guest:guest@"+s.Addr("amqps")+"?verify=verify_none&certfile="+s.certificate(t, name, validity))
}

// federate links the exchange amq.fanout to the exchange amq.direct of a new upstream.
func (s *site) federate(t *testing.T, upstream, uri string) {
	t.Helper()
	s.API.Call(t, "PUT", "/api/parameters/federation-upstream/%2F/"+upstream, map[string]any{"value": map[string]any{"uri": uri, "exchange": "amq.direct"}})
	s.API.Call(t, "PUT", "/api/policies/%2F/federate", map[string]any{
		"pattern": `^amq\.fanout$`, "definition": map[string]any{"federation-upstream-set": "all"},
	})
}

// commitOffset creates a Kafka group that has committed an offset of a stream.
func (s *site) commitOffset(t *testing.T, group, stream string, offset int64) {
	t.Helper()
	k, err := kgo.NewClient(kgo.SeedBrokers(s.Addr("kafka")))
	must.Succeed(t, err)
	defer k.Close()
	must.Succeed(t, kadm.NewClient(k).CommitAllOffsets(t.Context(), group, kadm.Offsets{stream: {0: {At: offset}}}))
}

// setLimit changes an alarm's limit on a cluster node, or on a standalone broker if node is empty.
func setLimit(t *testing.T, b *brokertest.Broker, node, limit, size string) {
	t.Helper()
	overview := struct{ Node string }{node}
	if node == "" {
		b.API.Get(t, "/api/overview", &overview)
	}
	b.API.Call(t, "PUT", "/api/nodes/"+overview.Node+"/limits", map[string]string{limit: size})
}

// repeat calls step once per scrape interval until the test ends. Call it after opening the
// connections that step uses, so that it stops before they close.
func repeat(t *testing.T, step func() error) {
	t.Helper()
	must.Succeed(t, step())
	quit, done := make(chan struct{}), make(chan struct{})
	t.Cleanup(func() {
		close(quit)
		<-done
	})
	go func() {
		defer close(done)
		for {
			select {
			case <-quit:
				return
			case <-time.After(every):
			}
			if err := step(); err != nil {
				t.Errorf("background client: %v", err)
				return
			}
		}
	}()
}
