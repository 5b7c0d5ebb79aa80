//go:build linux

package cluster

import (
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/cluster/status"
	mqttwire "github.com/firemq/firemq/internal/frames/mqtt"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/tier"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// run executes a command against the node and returns its output.
func (n *node) run(args ...string) string {
	n.c.t.Helper()
	env := []string{"FIREMQ_HTTP_URL=http://" + n.address(n.http), "FIREMQ_USER=app", "FIREMQ_PASS=app"}
	r := brokertest.Run(n.c.t, "", env, args...)
	if r.Code != 0 {
		n.c.t.Fatalf("firemq %v on %s: %+v", args, n.name, r)
	}
	return r.Stdout
}

// client is an AMQP connection that records why it ends.
type client struct {
	*amqp.Channel
	t      testing.TB
	conn   *amqp.Connection
	closed chan *amqp.Error
}

func (n *node) connect() client {
	n.c.t.Helper()
	conn, err := amqp.Dial(n.url())
	must.Succeed(n.c.t, err)
	n.c.t.Cleanup(func() { conn.Close() })
	ch, err := conn.Channel()
	must.Succeed(n.c.t, err)
	return client{ch, n.c.t, conn, conn.NotifyClose(make(chan *amqp.Error, 1))}
}

func (c client) isOpen() {
	c.t.Helper()
	must.Succeed(c.t, c.Qos(0, 0, false))
}

func (c client) isForcedToClose() {
	c.t.Helper()
	if e := must.Receive(c.t, c.closed); e == nil || e.Code != amqp.ConnectionForced {
		c.t.Fatalf("the connection ended with %v, want 320", e)
	}
}

// brokerStarts counts the terms in which a node has served clients.
func (c *cluster) brokerStarts() (n int) {
	for _, x := range c.nodes {
		n += strings.Count(x.output(), "serving as cluster leader")
	}
	return n
}

// settledAfter waits for a healthy cluster, and checks how often clients have had to reconnect.
func (c *cluster) settledAfter(starts int) []*node {
	c.t.Helper()
	nodes := c.healthy()
	if got := c.brokerStarts(); got != starts {
		c.t.Fatalf("a broker has started %d times, want %d", got, starts)
	}
	return nodes
}

func TestTransferMovesLeadershipOnce(t *testing.T) {
	t.Parallel()
	c := newCluster(t).start()
	nodes, starts := c.healthy(), c.brokerStarts()
	for _, step := range []struct{ via, to int }{{0, 1}, {1, 1}, {1, 2}, {2, 0}} {
		via, to := nodes[step.via], nodes[step.to]
		if out := via.run("cluster", "transfer", to.name); !strings.Contains(out, to.name+" is the leader") {
			t.Fatalf("output: %q", out)
		}
		if step.to != 0 {
			starts++
		}
		if nodes = c.settledAfter(starts); nodes[0] != to {
			t.Fatalf("%s leads, want %s", nodes[0].name, to.name)
		}
	}
	nodes[1].run("cluster", "transfer")
	nodes = c.settledAfter(starts + 1)
	for _, n := range nodes {
		if strings.Contains(n.output(), "cluster leader lost") {
			t.Errorf("%s has logged a transfer as the loss of the leader", n.name)
		}
	}

	connected := nodes[0].connect()
	nodes[1].run("rabbitmq-upgrade", "drain")
	nodes[2].kill()
	for name, want := range map[string]int{"x": 404, nodes[1].name: 400, nodes[2].name: 400, "": 400} {
		if got := nodes[1].api("POST", "/cluster/transfer", fmt.Sprintf(`{"node":%q}`, name), nil); got != want {
			t.Errorf("transfer to %q: status %d, want %d", name, got, want)
		}
	}
	connected.isOpen()
}

func TestRabbitmqctlListsTheMembersOfAQueue(t *testing.T) {
	t.Parallel()
	nodes := newCluster(t).start().healthy()
	nodes[0].run("ctl", "declare-queue", "orders", "--arg", "x-queue-type=quorum")
	listed := nodes[0].run("rabbitmqctl", "list_queues", "members")
	if !strings.HasSuffix(listed, "[firemq@a, firemq@b, firemq@c]\n") {
		t.Errorf("not every node is a member: %q", listed)
	}
}

func TestDrainMovesLeadershipOnce(t *testing.T) {
	t.Parallel()
	c := newCluster(t).start()
	nodes, starts := c.healthy(), c.brokerStarts()
	a, b, last := nodes[0], nodes[1], nodes[2]
	onA, onB, onLast := a.connect(), b.connect(), last.connect()
	b.run("rabbitmqctl", "stop_app")
	onB.isForcedToClose()
	onA.isOpen()
	onLast.isOpen()

	a.run("rabbitmq-upgrade", "drain")
	onA.isForcedToClose()
	onLast.isForcedToClose()
	if c.settledAfter(starts + 1)[0] != last {
		t.Fatal("a drained node leads")
	}
	c.await("the status shows both drained nodes", func() bool { return strings.Count(last.run("cluster", "status"), "drained") == 2 })

	// Without a successor, the drained leader serves the clients of a node that is revived later.
	onLast = last.connect()
	last.run("rabbitmq-upgrade", "drain")
	onLast.isForcedToClose()
	c.settledAfter(starts + 1)
	b.run("rabbitmqctl", "start_app")
	c.await("the revived node leads", func() bool { return b.status().Leader == b.name })
	c.settledAfter(starts + 2)

	onB = b.connect()
	a.stop()
	onB.isOpen()
}

func TestDrainedNodePassesOnAnElection(t *testing.T) {
	t.Parallel()
	c := newCluster(t).start()
	nodes := c.healthy()
	nodes[2].stop()
	nodes[1].run("rabbitmq-upgrade", "drain")
	nodes[0].store("longer-log", 100) // only the drained node can win the next election
	nodes[0].kill()
	nodes[2].start()
	nodes[2].logs("cluster leader elected")
	nodes[2].store("after", 100)
	if leader := nodes[2].status().Leader; leader != nodes[2].name {
		t.Fatalf("%s leads, want %s", leader, nodes[2].name)
	}
}

// staysLeader fails if clients are disconnected within the time that an automatic move takes.
func (n *node) staysLeader() {
	n.c.t.Helper()
	select {
	case e := <-n.connect().closed:
		n.c.t.Fatalf("leadership moved away from %s: %v", n.name, e)
	case <-time.After(7 * time.Second):
	}
}

func TestConflictingPreferredLeadersMoveNothing(t *testing.T) {
	tier.Load(t)
	t.Parallel()
	c := newCluster(t)
	for i, n := range c.nodes {
		n.start("--cluster-preferred-leader", c.nodes[(i+1)%3].name)
	}
	c.healthy()[0].staysLeader()
}

func TestPreferredLeader(t *testing.T) {
	tier.Load(t)
	t.Parallel()
	c := newCluster(t, "--cluster-preferred-leader=c").start()
	preferred := c.nodes[2]
	leads := func() bool { return c.healthy()[0] == preferred }
	c.await("the preferred node leads", leads)
	if !preferred.own().Preferred || c.nodes[0].own().Preferred {
		t.Error("the status does not identify the preferred leader")
	}
	starts := c.brokerStarts()
	preferred.stop()
	preferred.start()
	c.await("leadership returns after a restart", leads)
	c.settledAfter(starts + 2)

	preferred.run("cluster", "transfer", "a")
	c.nodes[0].staysLeader()

	// Once it is revived, the next handover goes straight to the preferred node.
	preferred.run("rabbitmq-upgrade", "drain")
	preferred.run("rabbitmq-upgrade", "revive")
	c.nodes[0].run("rabbitmq-upgrade", "drain")
	if c.settledAfter(starts + 4)[0] != preferred {
		t.Fatal("the handover skipped the preferred node")
	}
}

// connectWithWill opens a persistent MQTT 5 session whose will has the client's name as its topic.
func connectWithWill(t testing.TB, address, name string) net.Conn {
	conn, err := net.Dial("tcp", address)
	must.Succeed(t, err)
	t.Cleanup(func() { conn.Close() })
	const userPasswordWillQoS1 = 0xcc
	head := append(mqttwire.AppendString(nil, "MQTT"), mqttwire.V5, userPasswordWillQoS1, 0, 0)
	payload := append(mqttwire.AppendString(nil, name), 0) // no will properties
	for _, field := range []string{name, "gone", "app", "app"} {
		payload = mqttwire.AppendString(payload, field)
	}
	_, err = conn.Write(mqttwire.Packet(mqttwire.V5, 0x10, head, mqttwire.AppendNumber(nil, mqttwire.SessionExpiry, 600), payload))
	must.Succeed(t, errors.Join(err, conn.SetDeadline(time.Now().Add(patience))))
	connack := make([]byte, 4)
	_, err = io.ReadFull(conn, connack)
	must.Succeed(t, err)
	_, err = io.CopyN(io.Discard, conn, int64(connack[1])-2)
	if err != nil || connack[3] != mqttwire.Success {
		t.Fatalf("CONNACK % x: %v", connack, err)
	}
	return conn
}

func TestPlannedHandoverIsNotTheClientsFault(t *testing.T) {
	// Each action disconnects the clients of nodes[1], and leaves nodes[2] in service.
	for name, action := range map[string]func(nodes []*node){
		"transfer":       func(nodes []*node) { nodes[2].run("cluster", "transfer") },
		"drain leader":   func(nodes []*node) { nodes[0].run("rabbitmq-upgrade", "drain") },
		"stop leader":    func(nodes []*node) { nodes[0].stop() },
		"remove leader":  func(nodes []*node) { nodes[2].run("cluster", "remove", nodes[0].name) },
		"drain follower": func(nodes []*node) { nodes[1].run("rabbitmq-upgrade", "drain") },
		"stop follower":  func(nodes []*node) { nodes[1].stop() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, mqtt := newCluster(t), map[*node]string{}
			for _, n := range c.nodes {
				mqtt[n] = n.address(c.port())
				n.start("--mqtt", mqtt[n])
			}
			nodes := c.healthy()
			before := nodes[1].connect()
			declare := func(name string, durable, autoDelete, exclusive bool, exchange string, args amqp.Table) {
				_, err := before.QueueDeclare(name, durable, autoDelete, exclusive, false, args)
				must.Succeed(t, errors.Join(err, before.QueueBind(name, "#", exchange, false, nil)))
			}
			must.Succeed(t, before.ExchangeDeclare("transient", "fanout", false, true, false, false, nil))
			must.Succeed(t, before.ExchangeDeclare("durable", "fanout", true, true, false, false, nil))
			declare("wills", true, false, false, "amq.topic", nil)
			declare("jobs", true, false, false, "amq.direct", amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": 0})
			declare("durable", true, true, false, "amq.direct", nil)
			declare("transient", false, true, false, "transient", nil)
			declare("exclusive", false, true, true, "durable", nil)
			for _, queue := range []string{"jobs", "durable", "transient"} {
				deliveries, err := before.Consume(queue, "", false, false, false, false, nil)
				must.Succeed(t, errors.Join(err, publish(before.Channel, queue, []byte(queue))))
				must.Receive(t, deliveries)
			}
			device := connectWithWill(t, mqtt[nodes[1]], "device")
			goodbye := make(chan []byte, 1)
			go func() {
				b, _ := io.ReadAll(device)
				device.Close()
				goodbye <- b
			}()

			action(nodes)
			before.isForcedToClose()
			if b := must.Receive(t, goodbye); len(b) == 0 || b[0] != mqttwire.TypeDisconnect {
				t.Errorf("the MQTT client received % x, want DISCONNECT", b)
			}
			after := nodes[2].connect()
			for _, queue := range []string{"jobs", "durable"} {
				d, ok, err := after.Get(queue, true)
				if err != nil || !ok || !d.Redelivered || d.Headers["x-delivery-count"] != nil {
					t.Fatalf("queue %s: found %t, redelivered %t, headers %v, error %v", queue, ok, d.Redelivered, d.Headers, err)
				}
			}
			must.Succeed(t, after.ExchangeDeclarePassive("durable", "fanout", true, true, false, false, nil))
			deliveries, err := after.Consume("transient", "", true, false, false, false, nil)
			must.Succeed(t, errors.Join(err, after.Publish("transient", "", false, false, amqp.Publishing{Body: []byte("routed")})))
			for string(must.Receive(t, deliveries).Body) != "routed" {
				after.isOpen()
			}

			// The first will is that of a client which really fails.
			wills, err := after.Consume("wills", "", true, false, false, false, nil)
			must.Succeed(t, errors.Join(err, connectWithWill(t, mqtt[nodes[2]], "failing").Close()))
			if d := must.Receive(t, wills); d.RoutingKey != "failing" {
				t.Errorf("received the will of %q", d.RoutingKey)
			}
		})
	}
}

func TestStoppingFollowerSendsPendingConfirms(t *testing.T) {
	t.Parallel()
	c := newCluster(t).start()
	nodes := c.healthy()
	publisher := nodes[1].connect()
	_, err := publisher.QueueDeclare("q", true, false, false, false, nil)
	must.Succeed(t, errors.Join(err, publisher.Confirm(false)))
	confirms := publisher.NotifyPublish(make(chan amqp.Confirmation, 1000))
	send := func() error {
		return publisher.Publish("", "q", false, false, amqp.Publishing{DeliveryMode: amqp.Persistent})
	}
	for range 100 {
		must.Succeed(t, send())
	}
	confirmed := 0
	for confirm := range confirms {
		if confirm.Ack {
			confirmed++
		}
		if confirmed == 500 {
			nodes[1].signal(syscall.SIGTERM)
		}
		send() // fails once the connection is closed
	}
	publisher.isForcedToClose()
	q, err := nodes[0].connect().QueueDeclarePassive("q", true, false, false, false, nil)
	if err != nil || q.Messages != confirmed {
		t.Fatalf("%d messages are stored and %d confirmed: %v", q.Messages, confirmed, err)
	}
}

func TestDefaultUserOfAWipedNodeOnlyReadsTheStatus(t *testing.T) {
	t.Parallel()
	c := newCluster(t, quickElections)
	n := c.nodes[0]
	n.start() // without its peers, as after a wipe
	c.await("the status is readable", func() bool {
		return slices.ContainsFunc(n.status().Nodes, func(x status.Node) bool { return x.Reachable })
	})
	for _, route := range []string{
		"GET /pprof/heap", "GET /nodes", "GET /nodes/firemq@a/memory", "GET /overview?local=true", "GET /health/checks/alarms",
		"PUT /log-level", "PUT /nodes/firemq@a/limits", "POST /nodes/firemq@a/actions", "POST /cluster/transfer",
	} {
		method, path, _ := strings.Cut(route, " ")
		if got := n.api(method, path, "", nil); got != 401 {
			t.Errorf("%s: status %d, want 401", route, got)
		}
	}
	c.nodes[1].start()
	c.nodes[2].start()
	for _, n := range c.healthy() {
		c.await("the replicated administrator is accepted", func() bool { return n.api("GET", "/pprof/heap", "", nil) == 200 })
	}
}
