//go:build linux

package stream

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"net/url"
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

	"github.com/firemq/firemq/internal/harness"
	"github.com/firemq/firemq/internal/must"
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
	nodes    brokertest.Cluster
	balancer *brokertest.Relay
}

func startCluster(t *testing.T) *cluster {
	c := &cluster{t: t, nodes: brokertest.StartCluster(t, brokertest.Options{Listeners: []string{"stream"}})}
	if c.nodes.Leader(t) == c.nodes[0] {
		slices.Reverse(c.nodes)
	}
	c.balancer = brokertest.StartRelay(t, brokertest.AnyPort, c.nodes[0].Addr("stream"))
	return c
}

func (c *cluster) balanced() *target { return &target{addr: c.balancer.Addr, fire: c.nodes[0]} }

func (c *cluster) restart(node *brokertest.Broker) {
	node.Stop(c.t)
	node.Start(c.t)
}

// abandon kills the clients' node, and routes new connections to the node next.
func (c *cluster) abandon(own, next int) {
	c.nodes[own].Kill()
	c.balancer.Route(c.nodes[next].Addr("stream"))
}

// promote makes the node i the leader.
func (c *cluster) promote(i int) {
	node := c.nodes[i]
	must.Eventually(c.t, "the leadership moves to "+node.Name, func() bool {
		leader := c.nodes.Leader(c.t)
		if leader != node { // a node refuses until it has caught up
			leader.API.Request("POST", "/api/cluster/transfer", map[string]string{"node": node.Name})
		}
		return leader == node
	})
}

func (c *cluster) closeConnections() {
	follower := c.nodes[0].API
	var connections []struct{ Name string }
	follower.Get(c.t, "/api/stream/connections", &connections)
	for _, connection := range connections { // a client may have closed it already
		follower.Request("DELETE", "/api/connections/"+url.PathEscape(connection.Name), nil)
	}
	for _, connection := range connections {
		must.Eventually(c.t, "the connection is closed", func() bool {
			status, _ := follower.Request("GET", "/api/connections/"+url.PathEscape(connection.Name), nil)
			return status == http.StatusNotFound
		})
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
		{"a leader change", func() { c.restart(c.nodes.Leader(c.t)) }},
		{"SIGTERM", func() { c.restart(c.nodes[0]) }},
		{"a transfer", func() { c.promote(1) }},
		{"the loss of their node, a follower", func() { c.abandon(0, 1) }},
		{"the return of that node", func() {
			c.nodes[0].Start(c.t)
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
	for timeout := time.After(must.Timeout); e.received < e.sent; {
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
	must.Eventually(t, "the stream is declared", func() bool {
		_, err := g.fire.API.Try("PUT", "/api/queues/%2F/"+stream, `{"durable": true, "arguments": {"x-queue-type": "stream"}}`)
		return err == nil
	})
	return &echo{stream: stream, output: make(chan string, 1000)}
}

func startEcho(t *testing.T, g *target, stream string, command []string) *echo {
	e := newEcho(t, g, stream)
	_, port, _ := strings.Cut(g.addr, ":")
	cmd := exec.CommandContext(t.Context(), command[0], append(command[1:], port, stream)...)
	cmd.Stderr, cmd.SysProcAttr = t.Output(), harness.DieWithParent(syscall.SIGKILL)
	output, err := cmd.StdoutPipe()
	must.Succeed(t, err)
	input, err := cmd.StdinPipe()
	must.Succeed(t, err)
	e.publish = func(line string) { fmt.Fprintln(input, line) }
	must.Succeed(t, cmd.Start())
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
	// The client delivers confirms under a lock that Close needs, so they must be read until then.
	defer func() {
		go func() {
			for range confirms {
			}
		}()
	}()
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
