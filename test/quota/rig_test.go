// Package quota tests the limits of vhosts and users with real clients. The vhost / has the limits,
// because Kafka's clients use it, and the vhost payments is its neighbour.
package quota

import (
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/quota"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

const (
	limit    = 2_000_000
	bodySize = 10_000
	readSize = 128 << 10
)

// rig is a single broker, or a follower of a cluster, for one test.
type rig struct {
	*brokertest.Broker
	t       testing.TB
	cluster brokertest.Cluster
}

func start(t testing.TB, nodes int, flags ...string) rig {
	o := brokertest.Options{Data: t.TempDir(), Listeners: []string{"mqtt", "stomp", "stream", "kafka"}, KeepPorts: true, Flags: flags}
	r := rig{t: t}
	if nodes == 1 {
		r.Broker = brokertest.Start(t, o)
	} else {
		r.cluster = brokertest.StartCluster(t, o)
		r.Broker = r.cluster.Followers(t)[0]
	}
	r.API.Call(t, "PUT", "/api/vhosts/payments", "{}")
	r.API.Call(t, "PUT", "/api/queues/payments/invoices", `{"durable":true}`)
	return r
}

func onOneAndThreeNodes(t *testing.T, test func(*testing.T, rig)) {
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) { test(t, start(t, nodes)) })
	}
}

// run gives a subtest a new vhost /.
func (r rig) run(t *testing.T, name string, test func(rig)) {
	t.Run(name, func(t *testing.T) {
		r.t = t
		r.API.Call(t, "DELETE", "/api/vhosts/%2F", nil)
		r.API.Call(t, "PUT", "/api/vhosts/%2F", "{}")
		test(r)
	})
}

func (r rig) setLimit(name string, value int) {
	r.API.Call(r.t, "PUT", "/api/vhost-limits/%2F/"+name, map[string]int{"value": value})
}

func (r rig) declare(name string, args amqp.Table) {
	r.API.Call(r.t, "PUT", "/api/queues/%2F/"+name, map[string]any{"durable": true, "arguments": args})
	r.API.Call(r.t, "POST", "/api/bindings/%2F/e/amq.topic/q/"+name, map[string]string{"routing_key": name})
}

var asStream = amqp.Table{"x-queue-type": "stream"}

func (r rig) length(name string) int { return r.lengthIn("", name) }

func (r rig) lengthIn(vhost, name string) int {
	conn, ch := r.dial(vhost)
	defer conn.Close()
	return must.Get(ch.QueueDeclarePassive(name, true, false, false, false, nil))(r.t).Messages
}

type limitUsage struct {
	Name    string
	Used    int64
	Blocked int `json:"blocked_connections"`
}

type vhostUsage struct {
	Stored      int64 `json:"stored_bytes"`
	Messages    int64
	Connections int
	Limits      []limitUsage
}

func (r rig) usage() (u vhostUsage) {
	r.API.Get(r.t, "/api/usage/%2F", &u)
	return u
}

func (r rig) awaitBlocked(connections int) {
	r.t.Helper()
	must.Eventually(r.t, "blocked publishers", func() bool {
		return slices.ContainsFunc(r.usage().Limits, func(l limitUsage) bool { return l.Blocked >= connections })
	})
}

// expectContained checks the manual's bound, and that the neighbour can publish small and large messages.
func (r rig) expectContained(connections, size int) {
	r.t.Helper()
	conn, ch := r.dial("payments")
	defer conn.Close()
	for _, size := range []int{100, 4 * readSize} {
		must.Succeed(r.t, confirmed(ch, "", "invoices", nil)(make([]byte, size)))
	}
	bound := limit + quota.Reserve(limit) + int64(2*connections*(readSize+size))
	if stored := r.usage().Stored; stored > bound {
		r.t.Fatalf("the vhost stores %d bytes, and the bound is %d", stored, bound)
	}
}

// flood publishes until it is stopped or fails.
type flood struct {
	confirms atomic.Int64
	stopping atomic.Bool
	done     chan error
}

func startFlood(p publisher, size int) *flood {
	f := &flood{done: make(chan error, 1)}
	go func() {
		defer close(f.done)
		body := make([]byte, size)
		for !f.stopping.Load() {
			if err := p(body); err != nil {
				f.done <- err
				return
			}
			f.confirms.Add(1)
		}
	}()
	return f
}

// finish clears a limit, and returns the floods' confirms when their waiting messages have one too.
func (r rig) finish(name string, floods ...*flood) (confirms int64) {
	r.t.Helper()
	for _, f := range floods {
		f.stopping.Store(true)
	}
	r.setLimit(name, -1)
	for _, f := range floods {
		must.Succeed(r.t, must.Receive(r.t, f.done))
		confirms += f.confirms.Load()
	}
	return confirms
}

func (r rig) consumers() int {
	var list []struct{}
	r.API.Get(r.t, "/api/consumers/%2F", &list)
	return len(list)
}
