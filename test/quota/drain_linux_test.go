package quota

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	wire "github.com/firemq/firemq/internal/frames/mqtt"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/quota"
	"github.com/firemq/firemq/internal/testca"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// startWithTLS is start with the listeners of all hastyClients.
func startWithTLS(t *testing.T, nodes int) rig {
	cert, key := filepath.Join(t.TempDir(), "cert"), filepath.Join(t.TempDir(), "key")
	must.Succeed(t, testca.SelfSigned(t, "localhost").Write(cert, key))
	o := brokertest.Options{
		Data: t.TempDir(), KeepPorts: true, Flags: []string{"--tls-cert", cert, "--tls-key", key},
		Listeners: []string{"amqps", "mqtt", "mqtts", "web-mqtt", "stomp", "stream", "kafka"},
	}
	r := rig{t: t}
	if nodes == 1 {
		r.Broker = brokertest.Start(t, o)
	} else {
		r.cluster = brokertest.StartCluster(t, o)
		r.Broker = r.cluster.Followers(t)[0]
	}
	r.declare("wills", nil)
	return r
}

// awaitDrained returns when the broker has ended all connections.
func (r rig) awaitDrained() {
	r.t.Helper()
	must.Eventually(r.t, "the end of all connections", func() bool { return r.usage().Connections == 0 })
}

func (r rig) expectLength(name string, want int) {
	r.t.Helper()
	if got := r.length(name); got != want {
		r.t.Errorf("%s has %d messages, want %d", name, got, want)
	}
}

// expectCommitted is expectLength for a destination that can be a stream. A stream's length omits the
// messages that wait for an fsync, so a confirmed message follows them first.
func (r rig) expectCommitted(name string, want int) {
	r.t.Helper()
	conn, ch := r.dial("")
	defer conn.Close()
	must.Succeed(r.t, confirmed(ch, "", name, nil)(nil))
	if got := r.length(name) - 1; got != want {
		r.t.Errorf("%s has stored %d messages, want %d", name, got, want)
	}
}

func (r rig) expectWithinRate(messages, perSecond int, begun time.Time) {
	r.t.Helper()
	if allowed := (time.Since(begun) + quota.Burst).Seconds() * float64(perSecond); float64(messages) > 1.02*allowed+1 {
		r.t.Errorf("%d messages are stored, and the rate allows %.0f", messages, allowed)
	}
}

func (r rig) dropped() int {
	metrics := r.API.Call(r.t, "GET", "/metrics", nil)
	match := regexp.MustCompile(`(?m)^firemq_closed_connection_messages_dropped_total (\d+)`).FindStringSubmatch(metrics)
	if match == nil {
		r.t.Fatal("/metrics does not count dropped messages")
	}
	return must.Get(strconv.Atoi(match[1]))(r.t)
}

func TestRateLosesNothingAtAClose(t *testing.T) {
	const count, perSecond = 200, 400
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			r := startWithTLS(t, nodes)
			var clients []hasty
			for _, c := range hastyClients {
				r.declare(c.name, c.args)
				clients = append(clients, c.connect(r, c.name))
			}
			r.setLimit(quota.MaxRate, perSecond)
			begun := time.Now()
			for _, c := range clients {
				c.send(0, count, 100)
			}
			r.awaitDrained()
			r.expectWithinRate(count*len(clients), perSecond, begun)
			for _, c := range hastyClients {
				r.expectCommitted(c.name, count)
			}
			r.expectLength("wills", 0)
		})
	}
}

// The input exceeds the broker's socket buffer, so a heartbeat would destroy the part in the client's.
func TestHeartbeatsDoNotResetAClosedClient(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			t.Parallel()
			r := startWithTLS(t, nodes)
			r.declare("mqtt", nil)
			r.declare("stomp", nil)
			r.setLimit(quota.MaxRate, 200)
			r.hastyMQTT("tcp://"+r.Addr("mqtt"), "sensor", "mqtt").send(0, 3000, 300)
			r.hastySTOMP("stomp").send(0, 2000, 300)
			must.Eventually(t, "several heartbeats", func() bool { return r.length("mqtt") > 600 || r.length("wills") > 0 })
			r.setLimit(quota.MaxRate, -1)
			r.awaitDrained()
			r.expectLength("mqtt", 3000)
			r.expectLength("stomp", 2000)
			r.expectLength("wills", 0)
		})
	}
}

// As a heartbeat would, a delivery destroys the input that is still in the socket buffer of a closed client.
func TestDeliveriesDoNotResetAClosedClient(t *testing.T) {
	r := start(t, 1)
	r.declare("q", nil)
	r.setLimit(quota.MaxRate, 200)
	count := r.publishAroundADelivery(7000)
	r.setLimit(quota.MaxRate, -1)
	r.awaitDrained()
	r.expectLength("q", count)
}

// publishAroundADelivery sends messages to q, and one to a subscription of its own, and closes the
// connection. It returns the number for q when the broker has made that delivery.
func (r rig) publishAroundADelivery(after int) int {
	const before = 80 // the delivery is due before the first heartbeat
	t := r.t
	socket := r.socket("stomp")
	replies := bufio.NewReader(socket)
	for _, request := range []string{
		"CONNECT\naccept-version:1.2\nhost:/\nlogin:guest\npasscode:guest\n\n\x00",
		"SUBSCRIBE\nid:1\ndestination:/topic/commands\nreceipt:1\n\n\x00",
	} {
		r.write(socket, []byte(request))
		must.Get(replies.ReadString(0))(t)
	}
	go io.Copy(io.Discard, replies)
	send := func(topic string, count int) string {
		return strings.Repeat("SEND\ndestination:/topic/"+topic+"\n\n"+strings.Repeat("x", 500)+"\x00", count)
	}
	r.write(socket, []byte(send("q", before)+send("commands", 1)+send("q", after)+"DISCONNECT\n\n\x00"))
	must.Succeed(t, socket.Close())
	must.Eventually(t, "the delivery", func() bool { return r.length("q") > before })
	return before + after
}

func TestClientQuotaLosesNothingAtAClose(t *testing.T) {
	r := start(t, 1)
	r.API.Call(t, "PUT", "/api/parameters/kafka-quota/%2F/user=guest", `{"value":{"producer_byte_rate":20000}}`)
	for acks := range int16(2) {
		topic := fmt.Sprint("acks", acks)
		r.declare(topic, asStream)
		r.hastyKafka(topic, acks).send(0, 200, 100)
		must.Eventually(t, "the first record", func() bool { return r.length(topic) > 0 })
		r.awaitDrained()
		r.expectCommitted(topic, 200)
	}
}

func TestShortConnectionsKeepToTheRate(t *testing.T) {
	const perSecond, each = 200, 20
	for _, size := range []int{10, 2000} { // the broker does not read up to the end of the larger input
		t.Run(fmt.Sprint(size, " bytes"), func(t *testing.T) {
			t.Parallel()
			r := start(t, 1)
			r.declare("q", nil)
			r.setLimit(quota.MaxRate, perSecond)
			begun, sent := time.Now(), 0
			for i := range 50 {
				r.hastyMQTT("tcp://"+r.Addr("mqtt"), fmt.Sprint(i), "q").send(0, each, size)
				sent += each
			}
			r.expectWithinRate(r.length("q"), perSecond, begun)
			r.awaitDrained()
			r.expectLength("q", sent)
		})
	}
}

func TestClosedConnectionsSlowOnlyTheLoginsOfTheirOwner(t *testing.T) {
	const each = 200
	r := start(t, 1)
	r.declare("q", nil)
	r.API.Call(t, "PUT", "/api/users/other", `{"password":"other","tags":""}`)
	r.API.Call(t, "PUT", "/api/permissions/%2F/other", `{"configure":".*","write":".*","read":".*"}`)
	const userRate = "/api/user-limits/guest/" + quota.MaxRate
	r.API.Call(t, "PUT", userRate, `{"value":1}`)
	// These clients do not wait for their login, so they cannot be slowed.
	const burst = 80
	for range burst {
		socket := r.socket("stomp")
		r.write(socket, []byte("CONNECT\nlogin:guest\npasscode:guest\n\n\x00"+strings.Repeat("SEND\ndestination:/topic/q\n\n\x00", each)))
		socket.(interface{ CloseWrite() error }).CloseWrite()
	}
	must.Eventually(t, "all logins", func() bool { return r.usage().Connections == burst })
	begun := time.Now()
	for range 3 {
		r.hastySTOMP("q").send(0, each, 1)
	}
	if took := time.Since(begun); took < time.Second {
		t.Errorf("three logins took only %s", took)
	}
	other := must.Get(amqp.Dial(strings.Replace(r.AMQPURL, "guest:guest", "other:other", 1)))(t)
	must.Succeed(t, other.Close())
	r.API.Call(t, "DELETE", userRate, nil)
	r.awaitDrained()
	r.expectLength("q", (burst+3)*each)
}

func TestReconnectingMQTTClientKeepsItsOrder(t *testing.T) {
	const each = 300
	r := start(t, 1)
	r.declare("q", nil)
	r.declare("wills", nil)
	r.setLimit(quota.MaxRate, 500)
	connect := func() hasty { return r.hastyMQTT("tcp://"+r.Addr("mqtt"), "sensor", "q") }
	connect().send(0, each, 1000)
	lost := connect() // its connection seems to stay open
	lost.close = func() {}
	lost.send(each, each, 1000)
	connect().send(2*each, each, 1000)
	r.awaitDrained()
	r.expectLength("wills", 1)
	r.expectLength("q", 3*each)
	if t.Failed() {
		return
	}
	_, ch := r.dial("")
	deliveries := must.Get(ch.Consume("q", "", true, false, false, false, nil))(t)
	for i := range 3 * each {
		if got := strings.TrimSpace(string(must.Receive(t, deliveries).Body)); got != fmt.Sprint(i) {
			t.Fatalf("message %d is at position %d", must.Get(strconv.Atoi(got))(t), i)
		}
	}
}

func TestClosedConnectionAcknowledgesBehindItsPublishes(t *testing.T) {
	r := start(t, 1)
	r.declare("jobs", nil)
	r.declare("results", nil)
	socket := r.socket("amqp")
	ch := r.channelOn(socket)
	must.Get(ch.QueueDeclare("private", false, false, true, false, nil))(t)
	for range 2 {
		must.Succeed(t, ch.Publish("", "jobs", false, false, amqp.Publishing{}))
	}
	deliveries := must.Get(ch.Consume("jobs", "", false, false, false, false, nil))(t)
	done, _ := must.Receive(t, deliveries), must.Receive(t, deliveries)
	r.setLimit(quota.MaxRate, 50)
	for range 50 {
		must.Succeed(t, ch.Publish("", "results", false, false, amqp.Publishing{}))
	}
	must.Succeed(t, done.Ack(false))
	socket.Close()
	r.awaitDrained()
	r.expectLength("results", 50)
	r.expectLength("jobs", 1)
	if status, _ := r.API.Request("GET", "/api/queues/%2F/private", nil); status != 404 {
		t.Errorf("the exclusive queue has the status %d", status)
	}
}

func TestUnstoredInputIsCounted(t *testing.T) {
	const count, prefixes = 100, "afkmsw" // of the names of hastyClients
	for name, end := range map[string]func(r rig){
		"full vhost": func(r rig) { r.setLimit(quota.MaxBytes, 0) },
		"full prefix": func(r rig) {
			for _, prefix := range prefixes {
				r.setLimit(quota.PrefixBytes+string(prefix), 0)
			}
		},
		"alarm":    func(r rig) { r.ForceMemoryAlarm(r.t, true) },
		"operator": func(r rig) { r.API.Call(r.t, "DELETE", "/api/connections/username/guest", nil) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := startWithTLS(t, 1)
			var clients []hasty
			for _, c := range hastyClients {
				r.declare(c.name, c.args)
				clients = append(clients, c.connect(r, c.name))
			}
			r.setLimit(quota.MaxRate, 20)
			for _, c := range clients {
				c.send(0, count, 100)
			}
			must.Eventually(t, "a turn of the last client", func() bool { return r.length("kafka-acks-1") > 1 })
			end(r)
			r.awaitDrained()
			if r.dropped() == 0 {
				t.Error("no message is counted")
			}
			r.setLimit(quota.MaxBytes, -1) // a routed message without a confirm still waits for a limit
			for _, prefix := range prefixes {
				r.setLimit(quota.PrefixBytes+string(prefix), -1)
			}
			must.Eventually(t, "each message to be stored or counted", func() bool {
				return int(r.usage().Messages)+r.dropped() == count*len(clients)
			})
			r.expectLength("wills", 0)
		})
	}
}

func TestShutdownLogsUnstoredInput(t *testing.T) {
	r := start(t, 1)
	r.declare("q", nil)
	r.setLimit(quota.MaxRate, 1)
	r.hastyMQTT("tcp://"+r.Addr("mqtt"), "sensor", "q").send(0, 1000, 300)
	must.Eventually(t, "the first message", func() bool { return r.length("q") > 0 })
	r.Stop(t)
	if log := r.Output(); !regexp.MustCompile(`cannot store the last messages.* user=guest vhost=/ count=9\d\d `).MatchString(log) {
		t.Errorf("the log does not count the messages:\n%s", log)
	}
}

func TestPingResponseDoesNotResetAClosedClient(t *testing.T) {
	const before, after = 80, 7000 // the ping is read before the first heartbeat
	r := start(t, 1)
	r.declare("q", nil)
	r.setLimit(quota.MaxRate, 200)
	socket := r.connectMQTT("sensor")
	must.Get(io.CopyN(io.Discard, socket, 4))(t) // CONNACK
	go io.Copy(io.Discard, socket)
	input := bytes.TrimSuffix(lastPackets(0, before, 500), []byte{wire.TypeDisconnect, 0})
	r.write(socket, slices.Concat(input, []byte{wire.TypePingreq, 0}, lastPackets(before, after, 500)))
	must.Succeed(t, socket.Close())
	must.Eventually(t, "the ping", func() bool { return r.length("q") > before })
	r.setLimit(quota.MaxRate, -1)
	r.awaitDrained()
	r.expectLength("q", before+after)
}
