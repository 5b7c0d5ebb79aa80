package prometheus

import (
	"bytes"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/ports"
	"github.com/firemq/firemq/internal/testca"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const day = 24 * time.Hour

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// addresses are a broker's listeners.
type addresses struct{ amqpURL, mqtt, stomp, stream string }

// site is a broker with every protocol, TLS and an HTTP authentication backend.
type site struct {
	*brokertest.Broker
	addresses
	amqps       string
	dir         string // of the certificates
	backendDown atomic.Bool
}

func freeAddresses(t *testing.T, n int) (list []string) {
	t.Helper()
	free, err := ports.Free(n)
	must(t, err)
	for _, port := range free {
		list = append(list, fmt.Sprint("127.0.0.1:", port))
	}
	return list
}

// startSite starts a broker whose certificate for its backend is valid for backendValidity.
func startSite(t *testing.T, backendValidity time.Duration, flags ...string) *site {
	t.Helper()
	free := freeAddresses(t, 4)
	s := &site{addresses: addresses{mqtt: free[0], stomp: free[1], stream: free[2]}, amqps: free[3], dir: t.TempDir()}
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
		"--mqtt", s.mqtt, "--stomp", s.stomp, "--stream", s.stream,
		"--amqps", s.amqps, "--fires", "off", "--tls-cert", server, "--tls-key", server,
		"--auth-backends", "internal,http", "--auth-http-tls-verify=false",
		"--auth-http-tls-cert", s.certificate(t, "backend", backendValidity))
	for _, check := range []string{"user", "vhost", "resource", "topic"} {
		flags = append(flags, "--auth-http-"+check+"-url", backend.URL)
	}
	s.Broker = brokertest.Start(t, brokertest.Options{Data: t.TempDir(), Flags: flags})
	s.amqpURL = s.AMQPURL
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
		must(t, err)
	}
	file := filepath.Join(s.dir, name+".pem")
	must(t, id.Write(file, file))
	return file
}

// shovel moves the queue name to the queue "shovelled" at a destination.
func (s *site) shovel(t *testing.T, name, destination string) {
	t.Helper()
	callAPI(t, s.Broker, "PUT", "/parameters/shovel/%2F/"+name, map[string]any{"value": map[string]any{
		"src-uri": "amqp://", "src-queue": name, "dest-uri": destination, "dest-queue": "shovelled",
	}})
}

// tlsShovel is a shovel to the broker's own TLS listener that presents a certificate.
func (s *site) tlsShovel(t *testing.T, name string, validity time.Duration) {
	t.Helper()
	s.shovel(t, name, "amqps://guest:guest@"+s.amqps+"?verify=verify_none&certfile="+s.certificate(t, name, validity))
}

// federate links the exchange amq.fanout to the exchange amq.direct of a new upstream.
func (s *site) federate(t *testing.T, upstream, uri string) {
	t.Helper()
	callAPI(t, s.Broker, "PUT", "/parameters/federation-upstream/%2F/"+upstream, map[string]any{"value": map[string]any{"uri": uri, "exchange": "amq.direct"}})
	callAPI(t, s.Broker, "PUT", "/policies/%2F/federate", map[string]any{
		"pattern": `^amq\.fanout$`, "definition": map[string]any{"federation-upstream-set": "all"},
	})
}

// callAPI calls the HTTP API as guest, and returns the body of a successful response.
func callAPI(t *testing.T, b *brokertest.Broker, method, path string, body any) []byte {
	t.Helper()
	text, err := json.Marshal(body)
	must(t, err)
	if body == nil {
		text = nil
	}
	request, err := http.NewRequestWithContext(t.Context(), method, b.HTTPURL+"/api"+path, bytes.NewReader(text))
	must(t, err)
	request.SetBasicAuth("guest", "guest")
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	must(t, err)
	defer response.Body.Close()
	text, err = io.ReadAll(response.Body)
	must(t, err)
	if response.StatusCode >= 300 {
		t.Fatalf("%s %s: %s: %s", method, path, response.Status, text)
	}
	return text
}

// setLimit changes an alarm's limit on a cluster node, or on a standalone broker if node is empty.
func setLimit(t *testing.T, b *brokertest.Broker, node, limit, size string) {
	t.Helper()
	overview := struct{ Node string }{node}
	if node == "" {
		must(t, json.Unmarshal(callAPI(t, b, "GET", "/overview", nil), &overview))
	}
	callAPI(t, b, "PUT", "/nodes/"+overview.Node+"/limits", map[string]string{limit: size})
}

// repeat calls step once per scrape interval until the test ends. Call it after opening the
// connections that step uses, so that it stops before they close.
func repeat(t *testing.T, step func() error) {
	t.Helper()
	must(t, step())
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
