//go:build linux

package stream

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	amqp10 "github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	client "github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"github.com/firemq/firemq/internal/ports"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// An echo client takes a port and a stream as arguments. It publishes each line of its input until
// the broker confirms it, and prints each message that it consumes.
var echoCommands = map[string]func(*testing.T) []string{
	"java": func(t *testing.T) []string {
		jars := filepath.Dir(brokertest.Need(t, ".cache", "java-stream", ".installed"))
		return []string{"java", "-XX:TieredStopAtLevel=1", "-cp", jars + "/*", "java/Echo.java"}
	},
	"node": func(t *testing.T) []string {
		brokertest.Need(t, "test", "stream", "node", "node_modules", ".installed")
		return []string{"node", "node/echo.js"}
	},
	"rstream": func(t *testing.T) []string {
		return []string{brokertest.Need(t, ".cache", "python-stream", "bin", "python"), "python/echo.py"}
	},
}

// echo is a running echo client.
type echo struct {
	stream         string
	publish        func(line string)
	output         chan string
	sent, received int
}

func TestGoClientReconnects(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	c.interrupt(goEcho(t, c.balanced(), "go"))
}

// The clients share one cluster, so that their waits overlap.
func TestInteropClientsReconnect(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	var clients []*echo
	for name, find := range echoCommands {
		var command []string
		t.Run(name, func(t *testing.T) { command = find(t) }) // skips a client that is not installed
		if command != nil {
			clients = append(clients, startEcho(t, c.balanced(), name, command))
		}
	}
	c.interrupt(clients...)
}

// cluster has three nodes. The clients know only the balancer, and learn a node's own address from
// the metadata. The balancer initially routes to the first node, which starts as a follower.
type cluster struct {
	t        *testing.T
	nodes    [3]*target
	starts   [3]func() *target
	balancer *brokertest.Relay
}

func startCluster(t *testing.T) *cluster {
	c, dir := &cluster{t: t}, t.TempDir()
	port, err := ports.Free(6)
	check(t, err)
	secret := filepath.Join(dir, "secret")
	check(t, os.WriteFile(secret, []byte(strings.Repeat("s", 32)), 0o600))
	peers := fmt.Sprintf("n0=127.0.0.1:%d,n1=127.0.0.1:%d,n2=127.0.0.1:%d", port[0], port[1], port[2])
	var started sync.WaitGroup
	for i := range c.nodes {
		name, addr := fmt.Sprint("n", i), fmt.Sprint("127.0.0.1:", port[3+i])
		c.starts[i] = func() *target {
			return &target{addr: addr, fire: brokertest.Start(t, brokertest.Options{Data: filepath.Join(dir, name), Flags: []string{
				"--node-name", name, "--cluster-listen", fmt.Sprint("127.0.0.1:", port[i]), "--cluster-peers", peers,
				"--cluster-secret-file", secret, "--stream", addr,
			}})}
		}
		started.Go(func() { c.nodes[i] = c.starts[i]() })
	}
	started.Wait()
	if t.Failed() {
		t.FailNow()
	}
	if c.leader() == 0 {
		slices.Reverse(c.nodes[:])
		slices.Reverse(c.starts[:])
	}
	c.balancer = brokertest.StartRelay(t, "127.0.0.1:0", c.follower().addr)
	return c
}

func (c *cluster) follower() *target { return c.nodes[0] }

func (c *cluster) balanced() *target { return &target{addr: c.balancer.Addr, fire: c.follower().fire} }

// leader waits until a node serves as the leader, and returns its index.
func (c *cluster) leader() (i int) {
	brokertest.Eventually(c.t, patience, "a node leads", func() bool {
		i = slices.IndexFunc(c.nodes[:], func(g *target) bool {
			var status struct {
				Node, Leader string
				Serving      bool
			}
			g.get(c.t, "/api/cluster", &status)
			return status.Serving && status.Leader == status.Node
		})
		return i >= 0
	})
	return i
}

func (g *target) get(t *testing.T, path string, v any) {
	check(t, json.Unmarshal([]byte(strings.TrimPrefix(g.http(t, "GET", path, ""), "200 OK")), v))
}

func (c *cluster) restart(i int) {
	c.nodes[i].fire.Stop(c.t)
	c.nodes[i] = c.starts[i]()
}

// abandon kills the clients' node, and routes new connections to the node next.
func (c *cluster) abandon(own, next int) {
	c.nodes[own].fire.Kill()
	c.balancer.Route(c.nodes[next].addr)
}

// promote makes the node i the leader.
func (c *cluster) promote(i int) {
	var status struct{ Node string }
	c.nodes[i].get(c.t, "/api/cluster", &status)
	brokertest.Eventually(c.t, patience, "the leadership moves to "+status.Node, func() bool {
		leader := c.leader()
		if leader != i { // a node refuses until it has caught up
			c.nodes[leader].http(c.t, "POST", "/api/cluster/transfer", `{"node": "`+status.Node+`"}`)
		}
		return leader == i
	})
}

func (c *cluster) closeConnections() {
	var connections []struct{ Name string }
	c.follower().get(c.t, "/api/stream/connections", &connections)
	for _, connection := range connections {
		c.follower().http(c.t, "DELETE", "/api/connections/"+url.PathEscape(connection.Name), "")
	}
	for _, connection := range connections {
		c.follower().awaitHTTP(c.t, "/api/connections/"+url.PathEscape(connection.Name), "404 Not Found")
	}
}

// interrupt checks that the clients lose no message that is in flight during an interruption, and
// that they continue after it.
func (c *cluster) interrupt(clients ...*echo) {
	for _, step := range []struct {
		name string
		run  func()
	}{
		{"the start", func() {}},
		{"a management close", c.closeConnections},
		{"a leader change", func() { c.restart(c.leader()) }},
		{"SIGTERM", func() { c.restart(0) }},
		{"a transfer", func() { c.promote(1) }},
		{"the loss of their node, a follower", func() { c.abandon(0, 1) }},
		{"the return of that node", func() {
			c.nodes[0] = c.starts[0]()
			c.promote(1)
		}},
		{"the loss of their node, the leader", func() { c.abandon(1, 0) }},
	} {
		for _, e := range clients {
			e.send(10)
		}
		step.run()
		for _, e := range clients {
			e.send(10)
			e.await(c.t, step.name)
		}
	}
}

func (e *echo) send(n int) {
	for range n {
		e.publish(strconv.Itoa(e.sent))
		e.sent++
	}
}

// await allows duplicates, because a client repeats a message whose confirm was lost.
func (e *echo) await(t *testing.T, after string) {
	for timeout := time.After(patience); e.received < e.sent; {
		select {
		case line := <-e.output:
			n, err := strconv.Atoi(line)
			if err != nil || n > e.received {
				t.Fatalf("%s after %s: received %q, want %d", e.stream, after, line, e.received)
			}
			e.received = max(e.received, n+1)
		case <-timeout:
			t.Fatalf("%s after %s: received %d of %d messages", e.stream, after, e.received, e.sent)
		}
	}
}

func newEcho(t *testing.T, g *target, stream string) *echo {
	brokertest.Eventually(t, patience, "the stream is declared", func() bool {
		return strings.HasPrefix(g.http(t, "PUT", "/api/queues/%2F/"+stream, `{"durable": true, "arguments": {"x-queue-type": "stream"}}`), "20")
	})
	return &echo{stream: stream, output: make(chan string, 1000)}
}

func startEcho(t *testing.T, g *target, stream string, command []string) *echo {
	e := newEcho(t, g, stream)
	_, port, _ := strings.Cut(g.addr, ":")
	cmd := exec.CommandContext(t.Context(), command[0], append(command[1:], port, stream)...)
	cmd.Stderr, cmd.SysProcAttr = t.Output(), brokertest.DieWithParent(syscall.SIGKILL)
	output, err := cmd.StdoutPipe()
	check(t, err)
	input, err := cmd.StdinPipe()
	check(t, err)
	e.publish = func(line string) { fmt.Fprintln(input, line) }
	check(t, cmd.Start())
	t.Cleanup(func() { cmd.Wait() })
	go func() {
		defer close(e.output)
		for lines := bufio.NewScanner(output); lines.Scan(); {
			e.output <- lines.Text()
		}
	}()
	return e
}

// goEcho reconnects on the same events as the Go client's package ha, which would wait for up to
// 22 seconds each time.
func goEcho(t *testing.T, g *target, stream string) *echo {
	e := newEcho(t, g, stream)
	c := &goClient{url: g.url(), echo: e, lines: make(chan string, 1000)}
	e.publish = func(line string) { c.lines <- line }
	var running sync.WaitGroup
	running.Go(func() {
		for retry := time.Tick(100 * time.Millisecond); c.run(t.Context()); {
			<-retry
		}
	})
	t.Cleanup(running.Wait)
	return e
}

type goClient struct {
	*echo
	url         string
	lines       chan string
	unconfirmed string
}

// run serves one connection, and reports whether to reconnect.
func (c *goClient) run(ctx context.Context) bool {
	env, err := client.NewEnvironment(client.NewEnvironmentOptions().SetUri(c.url).SetRPCTimeout(time.Second))
	if err != nil {
		return ctx.Err() == nil
	}
	defer env.Close()
	consumer, err := env.NewConsumer(c.stream, func(_ client.ConsumerContext, m *amqp10.Message) { c.output <- string(m.GetData()) }, from(at.First()))
	if err != nil {
		return ctx.Err() == nil
	}
	consumerClosed := consumer.NotifyClose()
	producer, err := env.NewProducer(c.stream, nil)
	if err != nil {
		return ctx.Err() == nil
	}
	producerClosed, confirms := producer.NotifyClose(), producer.NotifyPublishConfirmation()
	for {
		lines := c.lines
		if c.unconfirmed != "" {
			lines = nil
			producer.BatchSend(messages(c.unconfirmed)) // a failure closes the producer
		}
		select {
		case c.unconfirmed = <-lines:
		case statuses := <-confirms:
			if len(statuses) > 0 && statuses[0].IsConfirmed() {
				c.unconfirmed = ""
			}
		case event := <-consumerClosed:
			return event.Reason == client.SocketClosed
		case event := <-producerClosed:
			return event.Reason == client.SocketClosed
		case <-ctx.Done():
			return false
		}
	}
}
