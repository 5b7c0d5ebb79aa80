package mqttstomp

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"os/exec"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/autopaho"
	"github.com/eclipse/paho.golang/paho"
	paho3 "github.com/eclipse/paho.mqtt.golang"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/harness"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// An echo client has a persistent session and its library's automatic reconnection. It subscribes to
// echo/in once, and publishes each message to echo/out/ID, all with QoS 1.
type echoClient func(t *testing.T, b *target) (ids []string)

func TestGoClientsReconnect(t *testing.T) { testReconnection(t, echoPaho3, echoPaho5) }

func TestInteropClientsReconnect(t *testing.T) {
	testReconnection(t, echoPython, echoJavaScript, echoMosquitto)
}

func testReconnection(t *testing.T, clients ...echoClient) {
	t.Parallel()
	t.Run("one node", func(t *testing.T) {
		t.Parallel()
		b := fireMQ(t)
		e := startEchoes(t, b, clients)
		e.survive("management close", func() { b.api(t, "DELETE", "/api/connections/username/guest", "") })
		e.survive("SIGTERM", func() {
			b.process.Stop(t)
			b.process.Start(t)
		})
	})
	t.Run("cluster", func(t *testing.T) {
		t.Parallel()
		nodes := startCluster(t)
		startEchoes(t, follower(t, nodes), clients).survive("leader change", func() {
			nodes.Leader(t).Stop(t)
			nodes.Leader(t)
		})
	})
	for _, role := range []string{"follower", "leader"} {
		t.Run("own "+role+" stays down", func(t *testing.T) {
			t.Parallel()
			nodes := startCluster(t)
			own := follower(t, nodes)
			if role == "leader" {
				own = targetOf(nodes.Leader(t))
			}
			e := startEchoes(t, own, clients)
			e.survive("kill", func() {
				own.process.Kill()
				e.b = follower(t, nodes)
				// The clients have one address, which moves to another node.
				brokertest.StartRelay(t, own.mqtt, e.b.mqtt)
				brokertest.StartRelay(t, own.webMQTT, e.b.webMQTT)
			})
		})
	}
}

// echoes drives echo clients over AMQP, with a connection for each step.
type echoes struct {
	t       *testing.T
	b       *target
	ids     []string
	missing map[string]bool // routing key and body
}

func startEchoes(t *testing.T, b *target, clients []echoClient) *echoes {
	b.api(t, "PUT", "/api/queues/%2F/echoes", `{"durable":true}`)
	b.api(t, "POST", "/api/bindings/%2F/e/amq.topic/q/echoes", `{"routing_key":"echo.out.*"}`)
	e := &echoes{t: t, b: b, missing: map[string]bool{}}
	for _, start := range clients {
		e.ids = append(e.ids, start(t, b)...)
	}
	for _, id := range e.ids {
		b.await(t, "/api/queues/%2F/mqtt-subscription-"+id+"qos1/bindings", "echo.in")
	}
	e.send("ready")
	e.collect()
	return e
}

func (e *echoes) survive(name string, disturb func()) {
	e.send("before " + name)
	disturb()
	e.send("after " + name)
	e.collect()
}

func (e *echoes) open() (*amqp.Connection, *amqp.Channel) {
	conn, err := amqp.Dial(e.b.amqpURL)
	must.Succeed(e.t, err)
	ch, err := conn.Channel()
	must.Succeed(e.t, err)
	return conn, ch
}

func (e *echoes) send(prefix string) {
	conn, ch := e.open()
	defer conn.Close()
	must.Succeed(e.t, ch.Tx())
	for _, body := range numbered(prefix+" %d", 50) {
		must.Succeed(e.t, ch.Publish("amq.topic", "echo.in", false, false, amqp.Publishing{DeliveryMode: 2, Body: []byte(body)}))
		for _, id := range e.ids {
			e.missing["echo.out."+id+" "+body] = true
		}
	}
	must.Succeed(e.t, ch.TxCommit())
}

func (e *echoes) collect() {
	conn, ch := e.open()
	defer conn.Close()
	deliveries, err := ch.Consume("echoes", "", true, false, false, false, nil)
	must.Succeed(e.t, err)
	for timeout := time.After(patience); len(e.missing) > 0; {
		select {
		case d := <-deliveries:
			delete(e.missing, d.RoutingKey+" "+string(d.Body))
		case <-timeout:
			e.t.Fatalf("%d echoes are missing: %.600s", len(e.missing), fmt.Sprint(e.missing))
		}
	}
}

func echoPaho3(t *testing.T, b *target) (ids []string) {
	for _, version := range []uint{3, 4} {
		id := fmt.Sprint("paho", version)
		o := paho3.NewClientOptions().AddBroker("tcp://" + b.mqtt).SetProtocolVersion(version).SetClientID(id)
		c := paho3.NewClient(o.SetCleanSession(false).SetOrderMatters(false).SetMaxReconnectInterval(100 * time.Millisecond))
		wait(t, c.Connect())
		t.Cleanup(func() { c.Disconnect(100) })
		wait(t, c.Subscribe("echo/in", 1, func(c paho3.Client, m paho3.Message) { c.Publish("echo/out/"+id, 1, false, m.Payload()) }))
		ids = append(ids, id)
	}
	return ids
}

func echoPaho5(t *testing.T, b *target) []string {
	ctx, cancel := context.WithCancel(context.Background())
	var c *autopaho.ConnectionManager
	echo := func(r paho.PublishReceived) (bool, error) {
		out := &paho.Publish{Topic: "echo/out/paho5", QoS: 1, Payload: r.Packet.Payload}
		return true, c.PublishViaQueue(ctx, &autopaho.QueuePublish{Publish: out})
	}
	c, err := autopaho.NewConnection(ctx, autopaho.ClientConfig{
		ServerUrls: []*url.URL{{Scheme: "mqtt", Host: b.mqtt}}, KeepAlive: 60, SessionExpiryInterval: 3600,
		ReconnectBackoff: autopaho.NewConstantBackoff(100 * time.Millisecond),
		ClientConfig:     paho.ClientConfig{ClientID: "paho5", OnPublishReceived: []func(paho.PublishReceived) (bool, error){echo}},
	})
	must.Succeed(t, err)
	t.Cleanup(func() {
		cancel()
		<-c.Done()
	})
	must.Succeed(t, c.AwaitConnection(ctx))
	_, err = c.Subscribe(ctx, &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: "echo/in", QoS: 1}}})
	must.Succeed(t, err)
	return []string{"paho5"}
}

func echoPython(t *testing.T, b *target) []string {
	background(t, exec.Command(brokertest.Need(t, ".cache", "venv", "bin", "python"), "echo.py", brokertest.Port(b.mqtt)))
	return []string{"python4", "python5"}
}

func echoJavaScript(t *testing.T, b *target) []string {
	brokertest.Need(t, "test", "mqttstomp", "node_modules", ".installed")
	background(t, exec.Command("node", "echo.js", b.mqtt, b.webMQTT))
	return []string{"js4", "js5"}
}

// libmosquitto 2.0.11 reconnects only if the broker closes without DISCONNECT. With MQTT 5 the
// subscriber is therefore restarted when it exits, as a service manager would do.
func echoMosquitto(t *testing.T, b *target) []string {
	subscriber, publisher := brokertest.Need(t, "/usr/bin/mosquitto_sub"), brokertest.Need(t, "/usr/bin/mosquitto_pub")
	common := []string{"-h", "127.0.0.1", "-p", brokertest.Port(b.mqtt), "-q", "1", "-c"}
	versions := []string{"mqttv31", "mqttv311", "mqttv5"}
	for _, version := range versions {
		pub := exec.Command(publisher, append(common, "-i", version+"-pub", "-t", "echo/out/"+version, "-l")...)
		lines, err := pub.StdinPipe()
		must.Succeed(t, err)
		background(t, pub)
		var running sync.WaitGroup
		t.Cleanup(running.Wait)
		running.Go(func() {
			for again := true; again; again = version == "mqttv5" && t.Context().Err() == nil {
				sub := exec.CommandContext(t.Context(), subscriber, append(common, "-i", version, "-V", version, "-t", "echo/in")...)
				sub.Stdout, sub.SysProcAttr = lines, harness.DieWithParent(syscall.SIGKILL)
				sub.Run()
			}
		})
	}
	return versions
}

func background(t testing.TB, cmd *exec.Cmd) *brokertest.Process {
	cmd.Stdout, cmd.Stderr = io.Discard, t.Output()
	return brokertest.Spawn(t, cmd)
}
