//go:build linux

package cluster

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/testca"
	"github.com/firemq/firemq/internal/tier"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// login logs a client in over an open socket.
type login func(net.Conn) error

func openAMQP(c net.Conn) (*amqp.Connection, error) {
	return amqp.Open(c, amqp.Config{Vhost: "/", SASL: []amqp.Authentication{&amqp.PlainAuth{Username: "app", Password: "app"}}})
}

func loginAMQP(c net.Conn) error {
	_, err := openAMQP(c)
	return err
}

// refusedAMQP succeeds only if the broker closes the connection without starting the handshake.
func refusedAMQP(c net.Conn) error {
	io.WriteString(c, "AMQP\x00\x00\x09\x01") // a failure shows in the read
	_, err := c.Read(make([]byte, 1))
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) {
		return nil
	}
	return cmp.Or(err, errors.New("the broker started the handshake"))
}

func loginMQTT(c net.Conn) error {
	const accepted = "\x20\x02\x00\x00"
	io.WriteString(c, mqttConnect) // a failure shows in the read
	response := make([]byte, len(accepted))
	_, err := io.ReadFull(c, response)
	if err == nil && string(response) != accepted {
		return fmt.Errorf("CONNACK is %q", response)
	}
	return err
}

func get(request string, status int) login {
	return func(c net.Conn) error {
		io.WriteString(c, request) // a failure shows in the read
		response, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err == nil && response.StatusCode != status {
			return errors.New(response.Status)
		}
		return err
	}
}

var (
	getHealth = get("GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n", http.StatusOK)
	upgrade   = get("GET /fire HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"+
		"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n", http.StatusSwitchingProtocols)
)

func overTLS(next login) login {
	// Every broker under test supports X25519, so all of them do the same work.
	config := &tls.Config{InsecureSkipVerify: true, CurvePreferences: []tls.CurveID{tls.X25519}}
	return func(c net.Conn) error { return next(tls.Client(c, config)) }
}

func afterProxyHeader(next login) login {
	return func(c net.Conn) error {
		io.WriteString(c, "PROXY TCP4 192.0.2.1 192.0.2.2 1000 5671\r\n") // a failure shows in next
		return next(c)
	}
}

// crowd is a set of clients. They stay connected until leave is called or the test ends.
type crowd struct {
	ctx               context.Context
	leave             context.CancelFunc
	connected, failed atomic.Int64
	lastError         atomic.Value // string
}

func newCrowd(t testing.TB) *crowd {
	c := new(crowd)
	c.ctx, c.leave = context.WithCancel(t.Context())
	return c
}

// connect makes one attempt, which may take until the timeout.
func (c *crowd) connect(address string, timeout time.Duration, l login) bool {
	socket, err := (&net.Dialer{Timeout: timeout}).DialContext(c.ctx, "tcp", address)
	if err == nil {
		release := context.AfterFunc(c.ctx, func() { socket.Close() })
		expiry := time.AfterFunc(timeout, func() { socket.Close() })
		err = l(socket)
		if !expiry.Stop() {
			err = os.ErrDeadlineExceeded
		}
		if err != nil {
			release()
			socket.Close()
		}
	}
	if err != nil {
		c.failed.Add(1)
		c.lastError.Store(err.Error())
		return false
	}
	c.connected.Add(1)
	return true
}

// mustConnect starts all clients at once, spread over the addresses. None may fail.
func mustConnect(t testing.TB, clients int, l login, addresses ...string) *crowd {
	t.Helper()
	c := newCrowd(t)
	var all sync.WaitGroup
	for i := range clients {
		all.Go(func() { c.connect(addresses[i%len(addresses)], patience, l) })
	}
	all.Wait()
	if n := c.failed.Load(); n > 0 {
		t.Fatalf("%d of %d clients failed; last error: %s", n, clients, c.lastError.Load())
	}
	return c
}

// secureBroker is a standalone broker with TLS listeners.
type secureBroker struct {
	*brokertest.Broker
	amqps, mqtts, https string
}

func startSecure(t testing.TB, flags ...string) *secureBroker {
	identity := testca.SelfSigned(t, "broker", testca.RSA(), testca.ValidFor(365*24*time.Hour)).File
	b := brokertest.Start(t, brokertest.Options{Listeners: []string{"amqps", "mqtts", "https"}, Flags: append([]string{
		"--tls-cert", identity, "--tls-key", identity, "--default-user=app", "--default-pass=app", "--log-level=warn",
	}, flags...)})
	return &secureBroker{Broker: b, amqps: b.Addr("amqps"), mqtts: b.Addr("mqtts"), https: b.Addr("https")}
}

// fetch returns the body of a management resource, or "".
func fetch(address, path string) string {
	text, _ := apiAt(address).Try("GET", path, nil)
	return text
}

// noElections keeps a busy machine from disconnecting the clients that a test counts.
const noElections = "--cluster-election-timeout=5s"

func TestSimultaneousTLSClientsAllConnect(t *testing.T) {
	tier.Load(t)
	const clients = 1200
	tier.NeedFiles(t, 4*clients)
	// All clients share one process. On a busy machine, one of them can pause for longer than the default.
	const patient = "--handshake-timeout=2m"
	t.Run("standalone", func(t *testing.T) {
		b := startSecure(t, patient)
		t.Run("AMQP", func(t *testing.T) { mustConnect(t, clients, overTLS(loginAMQP), b.amqps) })
		t.Run("MQTT", func(t *testing.T) { mustConnect(t, clients, overTLS(loginMQTT), b.mqtts) })
		t.Run("HTTPS", func(t *testing.T) { mustConnect(t, clients, overTLS(getHealth), b.https) })
		t.Run("WebSocket", func(t *testing.T) { mustConnect(t, clients, overTLS(upgrade), b.https) })
	})
	t.Run("PROXY", func(t *testing.T) {
		b := startSecure(t, patient, "--proxy-protocol=amqps", "--trusted-proxies=127.0.0.1")
		mustConnect(t, clients, afterProxyHeader(overTLS(loginAMQP)), b.amqps)
	})
	t.Run("cluster", func(t *testing.T) {
		mustConnect(t, 2*clients, overTLS(loginAMQP), startSecureCluster(t, patient)...)
	})
}

// startSecureCluster returns the AMQPS address of each node.
func startSecureCluster(t *testing.T, flags ...string) (addresses []string) {
	identity := testca.SelfSigned(t, "broker", testca.RSA(), testca.ValidFor(365*24*time.Hour)).File
	c := newCluster(t, append(flags, noElections, "--fires=off", "--tls-cert", identity, "--tls-key", identity)...)
	for _, n := range c.nodes {
		address := n.address(c.port())
		n.flags = []string{"--amqps", address}
		addresses = append(addresses, address)
	}
	c.start().healthy()
	return addresses
}

func TestHandshakeTimeoutExtendsTheTLSHandshake(t *testing.T) {
	tier.Load(t)
	t.Parallel()
	const patient = "--handshake-timeout=2m"
	b := startSecure(t, patient)
	addresses := append(startSecureCluster(t, patient), b.amqps, b.https)
	mustConnect(t, len(addresses), func(c net.Conn) error {
		time.Sleep(11 * time.Second) // a slow device, which exceeds the default timeout
		if c.RemoteAddr().String() == b.https {
			return overTLS(getHealth)(c)
		}
		return overTLS(loginAMQP)(c)
	}, addresses...)
}

func TestStalledClientsDoNotKeepOthersOut(t *testing.T) {
	tier.Load(t)
	tier.NeedFiles(t, 7000)
	b := startSecure(t, "--proxy-protocol=mqtts", "--trusted-proxies=127.0.0.1")
	send := func(text string) login {
		return func(c net.Conn) error {
			_, err := io.WriteString(c, text)
			return err
		}
	}
	const halfHello = "\x16\x03\x01\x02\x00\x01"
	// Together they exceed the limits of pending messaging and HTTP connections.
	mustConnect(t, 2000, send(""), b.amqps, b.mqtts, brokertest.Address(t, b.AMQPURL))
	mustConnect(t, 1000, send(halfHello), b.amqps)
	mustConnect(t, 1000, send("PROXY TCP4"), b.mqtts)
	mustConnect(t, 1000, send("AMQP\x00\x00\x09\x01"), brokertest.Address(t, b.AMQPURL))
	mustConnect(t, 1500, send(halfHello), b.https)

	mustConnect(t, 50, overTLS(loginAMQP), b.amqps)
	mustConnect(t, 50, afterProxyHeader(overTLS(loginMQTT)), b.mqtts)
	mustConnect(t, 50, overTLS(getHealth), b.https)
	report := fetch(brokertest.Address(t, b.HTTPURL), "/api/health/report")
	for _, text := range []string{"connections-aborted", "Of the messaging connections", "Of the http connections"} {
		if !strings.Contains(report, text) {
			t.Errorf("the health report lacks %q: %s", text, report)
		}
	}
}

// A node lets only a few clients wait for a leader. The others must not queue behind them for minutes.
func TestLeaderlessNodeRefusesAllItsClients(t *testing.T) {
	tier.Load(t)
	const clients = 2000
	tier.NeedFiles(t, clients)
	nodes := newCluster(t, quickElections).start().healthy()
	nodes[0].kill()
	nodes[1].kill()
	mustConnect(t, clients, refusedAMQP, nodes[2].address(nodes[2].amqp))
}

// No election can succeed here, so the time until the refusal is the longest that a client can wait.
func TestClientWaitsLongerThanAnElection(t *testing.T) {
	t.Parallel()
	const electionTimeout = 3 * time.Second
	nodes := newCluster(t, fmt.Sprint("--cluster-election-timeout=", electionTimeout)).start().healthy()
	began := time.Now()
	nodes[0].kill()
	nodes[1].kill()
	mustConnect(t, 1, refusedAMQP, nodes[2].address(nodes[2].amqp))
	if waited := time.Since(began); waited < 2*electionTimeout {
		t.Errorf("the client was refused after %v, but an election can take %v", waited, 2*electionTimeout)
	}
}

func TestClusterHoldsMoreClientsThanOneBroker(t *testing.T) {
	tier.Load(t)
	const files = 1024
	tier.NeedFiles(t, 3*files)
	c := newCluster(t, noElections)
	for _, n := range c.nodes {
		n.prefix = []string{"sh", "-c", fmt.Sprintf(`ulimit -n %d && GOMAXPROCS=2 exec "$@"`, files), "sh"}
	}
	nodes := c.start().healthy()
	leader, followers := nodes[0], nodes[1:]
	// No single process could hold this many, and the leader still has room for its own clients.
	mustConnect(t, files+100, loginAMQP, followers[0].address(followers[0].amqp), followers[1].address(followers[1].amqp))
	mustConnect(t, files/2, loginAMQP, leader.address(leader.amqp))

	// The leader's health report covers a follower that is full.
	waiting := newCrowd(t)
	for range files / 2 {
		go waiting.connect(followers[0].address(followers[0].amqp), patience, loginAMQP)
	}
	leader.awaitFinding("open-files-at-limit", api.Warning, followers[0])
	leader.awaitFinding("connections-waiting", api.Warning, followers[0])
	var open, limit int
	for line := range strings.Lines(fetch(followers[0].address(followers[0].http), "/metrics")) {
		fmt.Sscanf(line, "rabbitmq_process_open_tcp_sockets %d", &open)
		fmt.Sscanf(line, "rabbitmq_process_max_tcp_sockets %d", &limit)
	}
	const documented = 746 // by spec/limits.md, with three listeners
	if open != documented || limit != documented {
		t.Errorf("the follower's metrics have %d of %d sockets, want %d", open, limit, documented)
	}
}

func TestRefusedForwardedClientsAreLoggedAndCounted(t *testing.T) {
	const limit, excess = 10, 3
	nodes := newCluster(t, noElections, fmt.Sprint("--max-connections=", limit)).start().healthy()
	leader := nodes[0]
	mustConnect(t, limit, loginAMQP, nodes[1].address(nodes[1].amqp))
	refused := newCrowd(t)
	for range excess {
		refused.connect(nodes[2].address(nodes[2].amqp), patience, loginAMQP)
	}
	if n := refused.failed.Load(); n != excess {
		t.Fatalf("%d clients were refused, want %d", n, excess)
	}
	want := fmt.Sprintf(`firemq_connections_refused_total{kind="messaging"} %d`, excess)
	if !strings.Contains(fetch(leader.address(leader.http), "/metrics"), want) {
		t.Fatalf("the leader's metrics lack %s", want)
	}
	leader.c.await("each refusal is logged", func() bool {
		return strings.Count(leader.output(), "connection refused: connection limit reached") == excess
	})
}
