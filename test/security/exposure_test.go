//go:build linux

package security_test

import (
	"crypto/tls"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	fire "github.com/firemq/firemq/sdk/go"
)

func (s *site) dialWebSocket(t *testing.T, url string, secure *tls.Config) error {
	config := must.Get(fire.ParseURL(url))(t)
	config.Password, config.TLS = s.token(nil), secure
	c, err := config.Dial(t.Context())
	if err == nil {
		c.Close()
	}
	return err
}

func (s *site) testFire(t *testing.T, plain, anonymous, certified bool) {
	t.Helper()
	ws, wss := fmt.Sprint("ws://", s.HTTPAddr(), "/fire"), fmt.Sprint("wss://", s.HTTPSAddr(), "/fire")
	got := [3]error{s.dialWebSocket(t, ws, nil), s.dialWebSocket(t, wss, s.tls(nil)), s.dialWebSocket(t, wss, s.tls(s.client))}
	for i, want := range [3]bool{plain, anonymous, certified} {
		if (got[i] == nil) != want || !want && !strings.Contains(got[i].Error(), "--fire-websocket on") {
			t.Errorf("%s: %v", [3]string{"HTTP", "HTTPS without a certificate", "HTTPS with a certificate"}[i], got[i])
		}
	}
}

func TestFireFollowsTheMessagingListeners(t *testing.T) {
	tlsOnly := flags{"amqp": "off", "fire": "off", "https-client-auth": "optional"}
	everywhere(t, tlsOnly, func(t *testing.T, s *site) { s.testFire(t, false, false, true) })
	for _, c := range []struct {
		extra                       flags
		plain, anonymous, certified bool
	}{
		{flags{"fire-websocket": "on"}, true, true, true},
		{flags{"fire-websocket": "off"}, false, false, false},
		{flags{"amqp": anyPort}, true, false, true},
		{flags{"tls-client-ca": ""}, true, true, true},
		{flags{"tls-client-ca": "", "fire-websocket": "strict"}, false, true, true},
	} {
		t.Run(fmt.Sprint(c.extra), func(t *testing.T) {
			f := maps.Clone(tlsOnly)
			maps.Copy(f, c.extra)
			start(t, 1, f).testFire(t, c.plain, c.anonymous, c.certified)
		})
	}
	wantOutput(t, "config show --amqp off --fire off", "warning: .*--fire-websocket")
}

// fetch sends a request with pairs of header names and values.
func fetch(t testing.TB, via *http.Transport, method, url string, header ...string) *http.Response {
	r := must.Get(http.NewRequest(method, url, nil))(t)
	for i := 0; i < len(header); i += 2 {
		r.Header.Add(header[i], header[i+1])
	}
	response := must.Get((&http.Client{Transport: via, Timeout: timeout}).Do(r))(t)
	defer response.Body.Close()
	io.Copy(io.Discard, response.Body)
	return response
}

func TestMetricsAuthentication(t *testing.T) {
	t.Parallel()
	for mode, want := range map[string][2]int{"off": {200, 200}, "management": {401, 200}, "all": {401, 401}} {
		s := start(t, 1, flags{"metrics-auth": mode, "metrics": anyPort})
		metrics, _ := s.MetricsAddrs()
		via := &http.Transport{DisableKeepAlives: true}
		for i, addr := range []net.Addr{s.HTTPAddr(), metrics} {
			for _, path := range []string{"/metrics", "/metrics/per-object"} {
				url := fmt.Sprint("http://", addr, path)
				untagged, _ := send(via, s.token(claims{"scope": "mq.read:*/*"}), "GET", url, "")
				admin, _ := send(via, s.token(nil), "GET", url, "")
				anonymous := fetch(t, via, "GET", url).StatusCode
				if anonymous != want[i] || untagged != want[i] || admin != 200 {
					t.Errorf("%s, %s: anonymous %d, untagged %d, administrator %d", mode, url, anonymous, untagged, admin)
				}
			}
		}
	}
}

func TestForwardedFor(t *testing.T) {
	everywhere(t, flags{"trusted-proxies": "127.0.0.1", "fire-websocket": "on", "web-stomp": anyPort}, func(t *testing.T, s *site) {
		s.admin(t, "PUT", "/api/users/admin", `{"password":"right","tags":"administrator"}`)
		proxy := new(http.Transport) // one connection carries the requests of all clients
		defer proxy.CloseIdleConnections()
		request := func(client, login, method, path string) int {
			return fetch(t, proxy, method, fmt.Sprint("http://", login, "@", s.HTTPAddr(), path), "X-Forwarded-For", client).StatusCode
		}
		guesses := 0
		must.Within(t, timeout, "the guessing client is throttled", func() bool {
			guesses++
			return request("192.0.2.9, 192.0.2.1", fmt.Sprint("admin:", guesses), "GET", "/api/vhosts") == 429
		})
		if status := request("192.0.2.9", "admin:right", "PUT", "/api/vhosts/v"); status != 201 {
			t.Errorf("another client: %d", status)
		}
		if status := request("127.0.0.1", "guest:guest", "GET", "/api/vhosts"); status != 401 {
			t.Errorf("guest: %d", status)
		}
		s.wantLog(t, `login refused.* peer=192.0.2.1:`)
		s.wantLog(t, `module=audit user=admin peer=192.0.2.9:`)

		for _, l := range s.ExtraListeners() {
			if l.Flag == "web-stomp" {
				sendFrame(t, l.Bound, "/ws", "192.0.2.2", "CONNECT\nlogin:admin\npasscode:wrong\n\n\x00")
			}
		}
		s.wantLog(t, `module=stomp peer="192.0.2.2:`)
		sendFrame(t, s.HTTPAddr(), "/fire", "192.0.2.3", "not a frame")
		s.wantLog(t, `module=fire peer="192.0.2.3:`)
	})
}

// sendFrame opens a WebSocket as a proxy does that adds its own header line, and sends a short message.
func sendFrame(t *testing.T, addr net.Addr, path, client, message string) {
	c := must.Get(net.Dial("tcp", addr.String()))(t)
	t.Cleanup(func() { c.Close() })
	fmt.Fprintf(c, "GET %s HTTP/1.1\r\nHost: mq\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"+
		"Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nX-Forwarded-For: 192.0.2.66\r\nX-Forwarded-For: %s\r\n\r\n", path, client)
	must.Get(c.Read(make([]byte, 1024)))(t)
	must.Get(c.Write(append([]byte{0x82, 0x80 | byte(len(message)), 0, 0, 0, 0}, message...)))(t)
}

func TestCrossOriginRequests(t *testing.T) {
	const page = "https://app.example"
	everywhere(t, flags{"cors-origins": page, "hsts": "max-age=1"}, func(t *testing.T, s *site) {
		via, url := &http.Transport{DisableKeepAlives: true}, fmt.Sprint("http://", s.HTTPAddr(), "/api/vhosts/v")
		h := fetch(t, via, "OPTIONS", url, "Origin", page, "Access-Control-Request-Headers", "authorization").Header
		if !strings.Contains(h.Get("Access-Control-Allow-Methods"), "PUT") || h.Get("Access-Control-Allow-Headers") != "authorization" {
			t.Errorf("preflight: %v", h)
		}
		for origin, want := range map[string]string{page: "201 " + page, "https://other.example": "403 "} {
			r := fetch(t, via, "PUT", url, "Origin", origin, "Sec-Fetch-Site", "cross-site", "Authorization", "Bearer "+s.token(nil))
			got := fmt.Sprint(r.StatusCode, " ", r.Header.Get("Access-Control-Allow-Origin"))
			if got != want || r.Header.Get("Strict-Transport-Security") != "max-age=1" {
				t.Errorf("%s: %s, %v", origin, got, r.Header)
			}
		}
	})
}
