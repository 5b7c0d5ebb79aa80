// Package shovel_test tests shovels, federation and migrations between broker processes.
package shovel_test

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/ports"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const timeout = time.Minute

type object = map[string]any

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

// node is a FireMQ or RabbitMQ process that keeps its ports and data when it is launched again.
type node struct {
	t            testing.TB
	amqp, http   string // URLs with credentials
	launch, kill func()
	process      *brokertest.Broker // nil for RabbitMQ
}

func local(port int) string { return fmt.Sprint("127.0.0.1:", port) }

func newNode(t testing.TB, p []int) *node {
	return &node{t: t, amqp: "amqp://guest:guest@" + local(p[0]), http: "http://guest:guest@" + local(p[1])}
}

func startFireMQ(t testing.TB, flags ...string) *node {
	p := must(ports.Free(2))
	n, o := newNode(t, p), brokertest.Options{Data: t.TempDir(), Flags: append(flags, "--amqp", local(p[0]), "--http", local(p[1]))}
	n.launch = func() { n.process = brokertest.Start(t, o) }
	n.kill = func() { n.process.Kill() }
	n.launch()
	return n
}

// startCluster returns three nodes once they have a leader.
func startCluster(t testing.TB) (nodes []*node) {
	p, secret := must(ports.Free(3)), filepath.Join(t.TempDir(), "secret")
	check(os.WriteFile(secret, []byte(strings.Repeat("s", 40)), 0o600))
	peers := fmt.Sprintf("n0=%s,n1=%s,n2=%s", local(p[0]), local(p[1]), local(p[2]))
	for i := range p {
		nodes = append(nodes, startFireMQ(t, "--node-name", fmt.Sprint("n", i), "--cluster-listen", local(p[i]),
			"--cluster-peers", peers, "--cluster-secret-file", secret, "--cluster-election-timeout", "2s"))
	}
	leaderOf(nodes)
	return nodes
}

// leaderOf waits for a leader that accepts changes.
func leaderOf(nodes []*node) *node {
	var overview struct{ Node string }
	brokertest.Eventually(nodes[0].t, timeout, "a leader", func() bool {
		status, _ := nodes[0].request("PUT", "/api/vhosts/%2F", object{})
		_, text := nodes[0].request("GET", "/api/overview", nil)
		return status/100 == 2 && json.Unmarshal(text, &overview) == nil && overview.Node != ""
	})
	return nodes[overview.Node[len(overview.Node)-1]-'0']
}

// request returns the status 0 if there is no response.
func (n *node) request(method, path string, body any) (int, []byte) {
	var payload io.Reader
	if body != nil {
		payload = bytes.NewReader(must(json.Marshal(body)))
	}
	r := must(http.NewRequest(method, n.http+path, payload))
	r.Close = true
	r.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return 0, []byte(err.Error())
	}
	defer response.Body.Close()
	return response.StatusCode, must(io.ReadAll(response.Body))
}

func (n *node) call(method, path string, body any) string {
	n.t.Helper()
	status, text := n.request(method, path, body)
	if status/100 != 2 {
		n.t.Fatalf("%s %s: %d %s", method, path, status, text)
	}
	return string(text)
}

func (n *node) addUser(name, tags, pattern string) *node {
	n.call("PUT", "/api/users/"+name, object{"password": "hunter2", "tags": tags})
	n.call("PUT", "/api/permissions/%2F/"+name, object{"configure": pattern, "write": pattern, "read": pattern})
	login := strings.NewReplacer("guest:guest", name+":hunter2")
	return &node{t: n.t, amqp: login.Replace(n.amqp), http: login.Replace(n.http)}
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
	var text []byte
	defer func() {
		if n.t.Failed() {
			n.t.Logf("status: %s", text)
		}
	}()
	brokertest.Eventually(n.t, timeout, what, func() bool {
		var all []api.Shovel
		_, text = n.request("GET", "/api/shovels", nil)
		return json.Unmarshal(text, &all) == nil && ok(append(all, api.Shovel{})[0])
	})
}

func (n *node) awaitShovel(name, what string, ok func(api.Shovel) bool) {
	n.t.Helper()
	brokertest.Eventually(n.t, timeout, what, func() bool {
		var s api.Shovel
		n.decode("/api/shovels/vhost/%2F/"+name, &s)
		return ok(s)
	})
}

func (n *node) decode(path string, v any) { check(json.Unmarshal([]byte(n.call("GET", path, nil)), v)) }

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
	c := must(amqp.Dial(n.amqp))
	n.t.Cleanup(func() { c.Close() })
	return must(c.Channel())
}

func (n *node) declare(queue string, args object) {
	n.call("PUT", "/api/queues/%2F/"+queue, object{"durable": true, "arguments": maps.Collect(maps.All(args))})
}

// depth returns the ready messages, or -1 if there is no such queue.
func (n *node) depth(queue string) int {
	c := must(amqp.Dial(n.amqp))
	defer c.Close()
	q, err := must(c.Channel()).QueueDeclarePassive(queue, false, false, false, false, nil)
	if err != nil {
		return -1
	}
	return q.Messages
}

// fill publishes numbered persistent messages and waits for their confirms.
func (n *node) fill(queue string, count, size int) { n.fillExchange("", queue, count, size) }

func (n *node) fillExchange(exchange, key string, count, size int) {
	ch, body := n.channel(), make([]byte, size)
	check(ch.Confirm(false))
	var window []*amqp.DeferredConfirmation
	for i := range count {
		binary.BigEndian.PutUint32(body, uint32(i))
		window = append(window, must(ch.PublishWithDeferredConfirm(exchange, key, false, false, amqp.Publishing{DeliveryMode: 2, Body: body})))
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
	depth, deliveries := n.depth(queue), must(ch.Consume(queue, "", true, false, false, false, nil))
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
