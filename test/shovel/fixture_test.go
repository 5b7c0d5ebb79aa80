// Package shovel_test tests shovels, federation and migrations between broker processes.
package shovel_test

import (
	"encoding/binary"
	"encoding/json"
	"maps"
	"os"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const timeout = must.Timeout

type object = map[string]any

func TestMain(m *testing.M) {
	brokertest.KeepTempDirOnDisk()
	os.Exit(brokertest.Main(m.Run))
}

// node is a FireMQ or RabbitMQ process that keeps its ports and data when it is launched again.
type node struct {
	t            testing.TB
	amqp, http   string // URLs with credentials
	api          brokertest.API
	addr         func(flag string) string
	launch, kill func()
	process      *brokertest.Broker   // nil for RabbitMQ
	rabbitMQ     *brokertest.RabbitMQ // nil for FireMQ
}

func newNode(t testing.TB, addr func(flag string) string) *node {
	return &node{
		t: t, amqp: "amqp://guest:guest@" + addr("amqp"), http: "http://guest:guest@" + addr("http"),
		api: brokertest.NewAPI("http://" + addr("http")), addr: addr,
	}
}

func nodeOf(t testing.TB, b *brokertest.Broker) *node {
	n := newNode(t, b.Addr)
	n.process = b
	n.launch = func() { b.Start(t) }
	n.kill = func() { b.Kill() }
	return n
}

func startFireMQ(t testing.TB, flags ...string) *node {
	return nodeOf(t, brokertest.Start(t, brokertest.Options{Data: t.TempDir(), Flags: flags, KeepPorts: true}))
}

// startCluster returns the nodes a, b and c once they have a leader.
func startCluster(t testing.TB) (nodes []*node) {
	for _, b := range brokertest.StartCluster(t, brokertest.Options{}) {
		nodes = append(nodes, nodeOf(t, b))
	}
	return nodes
}

func leaderOf(nodes []*node) *node {
	return nodes[brokertest.AwaitLeader(nodes[0].t, nodes[0].api, nodes[1].api, nodes[2].api)]
}

func (n *node) call(method, path string, body any) string {
	n.t.Helper()
	return n.api.Call(n.t, method, path, body)
}

func (n *node) addUser(name, tags, pattern string) *node {
	n.call("PUT", "/api/users/"+name, object{"password": "hunter2", "tags": tags})
	n.call("PUT", "/api/permissions/%2F/"+name, object{"configure": pattern, "write": pattern, "read": pattern})
	login := strings.NewReplacer("guest:guest", name+":hunter2")
	return &node{t: n.t, amqp: login.Replace(n.amqp), http: login.Replace(n.http), api: n.api.As(name, "hunter2")}
}

// definition is a local shovel from the queue a to the queue b, with changes. nil removes a key.
func definition(changes object) object {
	value := object{"src-uri": "amqp://", "dest-uri": "amqp://", "src-queue": "a", "dest-queue": "b", "reconnect-delay": 1}
	maps.Copy(value, changes)
	return object{"value": value}
}

const parameter = "/api/parameters/shovel/%2F/s"

func (n *node) setShovel(changes object) { n.call("PUT", parameter, definition(changes)) }

// await waits for the status of the only shovel, which is zero if there is none.
func (n *node) await(what string, ok func(api.Shovel) bool) {
	n.t.Helper()
	var text string
	defer func() {
		if n.t.Failed() {
			n.t.Logf("status: %s", text)
		}
	}()
	must.Eventually(n.t, what, func() bool {
		var all []api.Shovel
		_, text = n.api.Request("GET", "/api/shovels", nil)
		return json.Unmarshal([]byte(text), &all) == nil && ok(append(all, api.Shovel{})[0])
	})
}

func (n *node) awaitShovel(name, what string, ok func(api.Shovel) bool) {
	n.t.Helper()
	must.Eventually(n.t, what, func() bool {
		var s api.Shovel
		n.api.Get(n.t, "/api/shovels/vhost/%2F/"+name, &s)
		return ok(s)
	})
}

func (n *node) awaitReason(part string) {
	n.t.Helper()
	n.await(part, func(s api.Shovel) bool { return strings.Contains(s.Reason, part) })
}

func (n *node) awaitForwarded(count int) {
	n.t.Helper()
	n.await("forwarding", func(s api.Shovel) bool { return s.Forwarded >= int64(count) && s.State == "running" && s.Reason == "" })
}

func (n *node) awaitDeleted() {
	n.t.Helper()
	n.await("the shovel's deletion", func(s api.Shovel) bool { return s.Name == "" })
}

func (n *node) channel() *amqp.Channel {
	c := must.Get(amqp.Dial(n.amqp))(n.t)
	n.t.Cleanup(func() { c.Close() })
	return must.Get(c.Channel())(n.t)
}

func (n *node) declare(queue string, args object) {
	n.call("PUT", "/api/queues/%2F/"+queue, object{"durable": true, "arguments": maps.Collect(maps.All(args))})
}

// depth returns the ready messages, or -1 if there is no such queue.
func (n *node) depth(queue string) int {
	c := must.Get(amqp.Dial(n.amqp))(n.t)
	defer c.Close()
	q, err := must.Get(c.Channel())(n.t).QueueDeclarePassive(queue, false, false, false, false, nil)
	if err != nil {
		return -1
	}
	return q.Messages
}

// fill publishes numbered persistent messages and waits for their confirms.
func (n *node) fill(queue string, count, size int) { n.fillExchange("", queue, count, size) }

func (n *node) fillExchange(exchange, key string, count, size int) {
	ch, body := n.channel(), make([]byte, size)
	must.Succeed(n.t, ch.Confirm(false))
	var window []*amqp.DeferredConfirmation
	for i := range count {
		binary.BigEndian.PutUint32(body, uint32(i))
		window = append(window, must.Get(ch.PublishWithDeferredConfirm(exchange, key, false, false, amqp.Publishing{DeliveryMode: 2, Body: body}))(n.t))
		for ; len(window) > min(2000, count-1-i); window = window[1:] {
			if !window[0].Wait() {
				n.t.Fatal("a publish was refused")
			}
		}
	}
}

// drain consumes until it has seen every number from fill, and returns the number of duplicates.
func (n *node) drain(queue string, count int) (duplicates int) {
	n.t.Helper()
	ch, seen := n.channel(), make([]bool, count)
	defer ch.Close()
	depth, deliveries := n.depth(queue), must.Get(ch.Consume(queue, "", true, false, false, false, nil))(n.t)
	for missing := count; missing > 0 || depth > 0; depth-- {
		select {
		case d := <-deliveries:
			if i := binary.BigEndian.Uint32(d.Body); seen[i] {
				duplicates++
			} else {
				seen[i], missing = true, missing-1
			}
		case <-time.After(timeout):
			n.t.Fatalf("%s lacks %d of %d messages", queue, missing, count)
		}
	}
	return duplicates
}

func equal[T comparable](t testing.TB, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

// contains also fails if the text shows a password.
func contains(t testing.TB, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) || strings.Contains(text, "hunter2") {
			t.Errorf("want %q and no password in:\n%.3000s", part, text)
		}
	}
}
