//go:build linux

// Package cluster tests clusters of real firemq processes.
package cluster

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/cluster/status"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

var patience = must.Timeout

type cluster struct {
	t     testing.TB
	dir   string
	nodes []*node
	flags []string

	slowDisk string // the name of a node whose fsyncs the test delays
}

type node struct {
	c                *cluster
	name, data       string
	host             string
	peer, amqp, http int
	mqtt, stream     int                 // see listenForAll
	binary           string              // "": that of this checkout
	flags            []string            // of each start
	prefix           []string            // runs a command in the node's network namespace
	process          *brokertest.Process // the latest one
	earlier          string              // the output of the processes before it
}

// quickElections is for tests that cause elections, and tolerate further ones on a busy machine.
const quickElections = "--cluster-election-timeout=500ms"

// newCluster prepares three nodes without starting them. Unlike the nodes of brokertest.NewCluster,
// they can change their host, members and disk, and need not become ready.
func newCluster(t testing.TB, flags ...string) *cluster {
	c := &cluster{t: t, dir: t.TempDir()}
	c.flags = append([]string{
		"--cluster-secret-file", c.secret("s"), "--cluster-election-timeout", brokertest.ElectionTimeout,
		"--fire=off", "--default-user=app", "--default-pass=app",
	}, flags...)
	c.nodes = []*node{c.newNode("a"), c.newNode("b"), c.newNode("c")}
	return c
}

// secret returns a secret file with one line for each letter.
func (c *cluster) secret(letters string) string {
	name, content := filepath.Join(c.dir, "secret-"+letters), ""
	for _, letter := range letters {
		content += strings.Repeat(string(letter), 32) + "\n"
	}
	must.Succeed(c.t, os.WriteFile(name, []byte(content), 0o600))
	return name
}

func (c *cluster) port() int {
	return must.Get(strconv.Atoi(brokertest.Port(brokertest.FreeAddress(c.t))))(c.t)
}

func (c *cluster) newNode(name string) *node {
	n := &node{c: c, name: name, host: "127.0.0.1", peer: c.port(), amqp: c.port(), http: c.port()}
	n.data = filepath.Join(c.dir, fmt.Sprint(name, n.peer))
	c.t.Cleanup(func() {
		out := n.output()
		if err := brokertest.CheckLog(out); err != nil {
			c.t.Errorf("node %s: %v", name, err)
		}
		if c.t.Failed() {
			c.t.Logf("log of node %s:\n%s", name, out[max(0, len(out)-3000):])
		}
	})
	return n
}

func (c *cluster) start() *cluster {
	for _, n := range c.nodes {
		n.start()
	}
	c.healthy()
	return c
}

func (n *node) address(port int) string { return fmt.Sprint(n.host, ":", port) }
func (n *node) url() string             { return "amqp://app:app@" + n.address(n.amqp) }

func (n *node) command(args ...string) *exec.Cmd {
	args = slices.Concat(n.prefix, args)
	return exec.Command(args[0], args[1:]...)
}

func (c *cluster) peerList() string {
	var peers []string
	for _, peer := range c.nodes {
		peers = append(peers, peer.name+"="+peer.address(peer.peer))
	}
	return strings.Join(peers, ",")
}

func (n *node) start(flags ...string) {
	n.spawn(n.command(slices.Concat([]string{
		cmp.Or(n.binary, brokertest.Binary(n.c.t)), "--node-name", n.name, "--data", n.data, "--log-level=info,amqp=error",
		"--cluster-listen", n.address(n.peer), "--cluster-peers", n.c.peerList(),
		"--amqp", n.address(n.amqp), "--http", n.address(n.http),
	}, n.c.flags, n.flags, flags)...))
}

func (n *node) spawn(cmd *exec.Cmd) {
	n.earlier = n.output()
	n.process = brokertest.Spawn(n.c.t, cmd)
}

func (n *node) signal(s syscall.Signal) { n.process.Signal(s) }

func (n *node) kill() { n.process.Kill() }

func (n *node) stop() {
	n.signal(syscall.SIGTERM)
	n.exits(0, "")
}

func (n *node) wipe() {
	n.kill()
	must.Succeed(n.c.t, os.RemoveAll(n.data))
}

func (n *node) exits(code int, text string) {
	n.c.t.Helper()
	if got := n.process.Wait(n.c.t); got != code || !strings.Contains(n.output(), text) {
		n.c.t.Fatalf("node %s: exit status %d, want %d and %q", n.name, got, code, text)
	}
}

// output returns what all processes of the node have printed.
func (n *node) output() string {
	if n.process == nil {
		return ""
	}
	return n.earlier + n.process.Output()
}

// logs waits for a text from the node's latest process.
func (n *node) logs(text string) {
	n.c.t.Helper()
	n.c.await(n.name+" logs "+text, func() bool { return strings.Contains(n.process.Output(), text) })
}

func (c *cluster) await(what string, done func() bool) {
	c.t.Helper()
	err := must.Poll(50*time.Millisecond, patience, func() error {
		if !done() {
			return errors.New(what)
		}
		return nil
	})
	if err != nil {
		c.t.Fatalf("%v; status: %+v", err, c.nodes[0].status())
	}
}

// api returns the HTTP status, or 0 without a response. It decodes any response into result.
func (n *node) api(method, path, body string, result any) int {
	client := apiAt(n.address(n.http))
	client.Timeout = 10 * time.Second // the node may be paused or cut off
	status, text := client.Request(method, "/api"+path, body)
	json.Unmarshal([]byte(text), result)
	return status
}

func apiAt(address string) brokertest.API {
	return brokertest.NewAPI("http://"+address).As("app", "app")
}

func (n *node) status() (s status.Cluster) {
	n.api("GET", "/cluster", "", &s)
	return s
}

// healthy waits until all nodes are current voters with one serving leader. It returns the nodes,
// with the leader first.
func (c *cluster) healthy() (nodes []*node) {
	c.t.Helper()
	c.await("the cluster is healthy", func() bool {
		nodes = nil
		leader := c.nodes[0].status().Leader
		for _, n := range c.nodes {
			s := n.status()
			if !s.Serving || s.Leader != leader || len(s.Nodes) != len(c.nodes) ||
				slices.ContainsFunc(s.Nodes, func(x status.Node) bool { return !x.Voter() || !x.Reachable || c.lags(x) || x.Damaged > 0 }) {
				return false
			}
			if nodes = append(nodes, n); n.name == leader {
				slices.Reverse(nodes)
			}
		}
		return true
	})
	return nodes
}

// lags allows for a slow disk, which always lacks the entries that arrive during one fsync.
func (c *cluster) lags(x status.Node) bool {
	if x.Name == c.slowDisk {
		return x.Behind()
	}
	return x.Lag > 30
}

// promote restarts leaders until n leads.
func (c *cluster) promote(n *node) {
	for nodes := c.healthy(); nodes[0] != n; nodes = c.healthy() {
		nodes[0].kill()
		nodes[0].start()
	}
}

// withChannel runs f on a new connection, which is cut when ctx ends.
func withChannel(ctx context.Context, url string, f func(*amqp.Channel) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	conn, err := amqp.DialConfig(url, amqp.Config{Dial: func(network, address string) (net.Conn, error) {
		socket, err := amqp.DefaultDial(10*time.Second)(network, address)
		if err == nil {
			context.AfterFunc(ctx, func() { socket.Close() })
		}
		return socket, err
	}})
	if err != nil {
		return err
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	return f(ch)
}

// retry repeats f until it succeeds, since a busy machine can cause an election at any time.
func (n *node) retry(f func(*amqp.Channel) error) {
	n.c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	n.c.await("a client of "+n.name+" succeeds", func() bool { return withChannel(ctx, n.url(), f) == nil })
}

func publish(ch *amqp.Channel, queue string, body []byte) error {
	if err := ch.Confirm(false); err != nil {
		return err
	}
	confirm, err := ch.PublishWithDeferredConfirm("", queue, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: body})
	if err == nil && !acknowledged(ch, confirm) {
		return amqp.ErrClosed
	}
	return err
}

// store leaves one confirmed message in a queue, and returns a check that a node serves it intact.
func (n *node) store(queue string, size int) (check func(*node)) {
	body := bytes.Repeat([]byte(queue), size/len(queue))
	n.retry(func(ch *amqp.Channel) error {
		_, err := ch.QueueDeclare(queue, true, false, false, false, nil)
		return errors.Join(err, publish(ch, queue, body))
	})
	return func(from *node) {
		from.retry(func(ch *amqp.Channel) error {
			d, _, err := ch.Get(queue, false)
			if err == nil && !bytes.Equal(d.Body, body) {
				n.c.t.Errorf("queue %s returned %d different bytes, want %d", queue, len(d.Body), len(body))
			}
			return err
		})
	}
}
