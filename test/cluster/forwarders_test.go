//go:build linux

package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	rmq "github.com/rabbitmq/rabbitmq-amqp-go-client/pkg/rabbitmqamqp"

	"github.com/firemq/firemq/internal/harness"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// Each AMQP and STOMP client runs a forwarder, which moves messages from its own queue to the
// queue "forwarded". It leaves the first delivery of a message with the header "hold" unsettled, so
// that message arrives only if the client resumes both consuming and publishing.
func TestInteropForwardersReconnect(t *testing.T) {
	t.Parallel()
	python := brokertest.Need(t, ".cache", "venv", "bin", "python")
	jars := filepath.Dir(brokertest.Need(t, ".cache", "java-jms", ".installed"))
	brokertest.Need(t, "test", "amqp10", "node_modules", "rhea")
	brokertest.Need(t, "test", "mqttstomp", "node_modules", ".installed")
	brokertest.Need(t, "test", "compat", "node", "node_modules", ".installed")
	rabbitJars := filepath.Dir(brokertest.Need(t, ".cache", "java-stream", ".installed"))
	programs := map[string][]string{
		"pika":     {python, "../compat/forward/forward.py", "pika"},
		"aio-pika": {python, "../compat/forward/forward.py", "aio-pika"},
		"kombu":    {python, "../compat/forward/forward.py", "kombu"},
		"amqplib":  {"node", "../compat/node/forward.mjs"},
		"java":     {"java", "-XX:TieredStopAtLevel=1", "-cp", rabbitJars + "/*", "../compat/forward/Forward.java"},
		"lapin":    {brokertest.Need(t, ".cache", "cargo", "debug", "examples", "forward")},
		"proton":   {python, "../amqp10/proton_forward.py"},
		"rhea":     {"node", "../amqp10/rhea_forward.mjs"},
		"jms":      {"java", "-XX:TieredStopAtLevel=1", "-cp", jars + "/*", "../amqp10/java/Forward.java"},
		"stomp.py": {python, "../mqttstomp/stomp_forward.py"},
		"stomp.js": {"node", "../mqttstomp/stomp_forward.js"},
	}

	c := newCluster(t, quickElections)
	environments, listeners := map[*node][]string{}, map[*node][]string{}
	listen := func(n *node) {
		stomp, web := c.port(), n.address(c.port())
		n.amqp = c.port()
		n.flags = []string{"--stomp", n.address(stomp), "--web-stomp", web}
		environments[n] = append(os.Environ(), "AMQP_URL="+n.url(), fmt.Sprint("STOMP_PORT=", stomp), "WEB_STOMP="+web)
		listeners[n] = []string{n.address(n.amqp), n.address(stomp), web}
	}
	for _, n := range c.nodes {
		listen(n)
	}
	n := c.start().healthy()[1]
	n.declare("forwarded", false, quorumQueue)
	n.declare("go", false, quorumQueue)
	queues := []string{"go"}
	for queue, program := range programs {
		n.declare(queue, false, quorumQueue)
		startForwarder(t, environments[n], append(program, queue))
		queues = append(queues, queue)
	}
	startGoForwarder(n, "go")

	restart := func(n *node) {
		n.stop()
		n.start()
	}
	// The forwarders have one address for each protocol, which moves when their node stays down.
	var relays []*brokertest.Relay
	var dead *node
	for round, interrupt := range []func(){
		n.closeAllConnections,
		func() { restart(n) },
		func() {
			restart(c.healthy()[0])
			if nodes := c.healthy(); nodes[0] == n {
				c.promote(nodes[1])
			}
		},
		func() { // their node is a follower
			dead, n = n, c.healthy()[0]
			dead.kill()
			for i, addr := range listeners[dead] {
				relays = append(relays, brokertest.StartRelay(t, addr, listeners[n][i]))
			}
		},
		func() { // their node leads
			listen(dead)
			dead.start()
			c.healthy()
			n.kill()
			n = dead
			for i, relay := range relays {
				relay.Route(listeners[n][i])
			}
		},
	} {
		markers, held := map[string]bool{}, map[string]bool{}
		for _, queue := range queues {
			body := fmt.Sprint(queue, " round ", round)
			held[body], markers[body+" marker"] = true, true
			n.retry(func(ch *amqp.Channel) error {
				m := amqp.Publishing{Headers: amqp.Table{"hold": true}, Body: []byte(body)}
				return errors.Join(ch.Publish("", queue, false, false, m), publish(ch, queue, []byte(body+" marker")))
			})
		}
		n.awaitForwarded(markers, held) // a marker shows that the message before it was delivered
		interrupt()
		n.awaitForwarded(held, nil)
	}
}

func (n *node) closeAllConnections() {
	var connections []struct{ Name string }
	n.c.await("the connections are listed", func() bool { return n.api("GET", "/connections", "", &connections) == 200 })
	for _, c := range connections {
		n.api("DELETE", "/connections/"+url.PathEscape(c.Name), "", nil)
	}
}

// awaitForwarded removes forwarded messages from both sets until want is empty. An unplanned
// election can release the held messages early.
func (n *node) awaitForwarded(want, early map[string]bool) {
	n.c.t.Helper()
	defer func() {
		if len(want) > 0 {
			n.c.t.Log("not forwarded:", want)
		}
	}()
	n.retry(func(ch *amqp.Channel) error {
		deliveries, err := ch.Consume("forwarded", "", false, false, false, false, nil)
		for err == nil && len(want) > 0 {
			d, open := <-deliveries
			if !open {
				return amqp.ErrClosed
			}
			delete(want, string(d.Body))
			delete(early, string(d.Body))
			err = d.Ack(false)
		}
		return err
	})
}

func startForwarder(t *testing.T, environment, args []string) {
	var output bytes.Buffer
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Env, cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = environment, &output, &output, harness.DieWithParent(syscall.SIGKILL)
	must.Succeed(t, cmd.Start())
	t.Cleanup(func() {
		cmd.Wait()
		if t.Failed() {
			t.Logf("%s:\n%.3000s", args, &output)
		}
	})
}

// startGoForwarder uses the recovery of RabbitMQ's Go client, whose calls fail while it reconnects.
func startGoForwarder(n *node, queue string) {
	t, ctx := n.c.t, n.c.t.Context()
	recovery := &rmq.RecoveryConfiguration{ActiveRecovery: true, BackOffReconnectInterval: 1001 * time.Millisecond, MaxReconnectAttempts: 10}
	conn, err := rmq.Dial(ctx, n.url(), &rmq.AmqpConnOptions{RecoveryConfiguration: recovery})
	must.Succeed(t, err)
	publisher, err := conn.NewPublisher(ctx, &rmq.QueueAddress{Queue: "forwarded"}, nil)
	must.Succeed(t, err)
	consumer, err := conn.NewConsumer(ctx, queue, nil)
	must.Succeed(t, err)
	done := make(chan struct{})
	t.Cleanup(func() {
		<-done
		conn.Close(context.Background())
	})
	go func() {
		defer close(done)
		for tick := time.Tick(20 * time.Millisecond); ctx.Err() == nil; <-tick {
			d, err := consumer.Receive(ctx)
			if err != nil || d.Message().ApplicationProperties["hold"] != nil && d.Message().Header.FirstAcquirer {
				continue
			}
			_, err = publisher.Publish(ctx, d.Message())
			if err == nil {
				d.Accept(ctx)
			}
		}
	}()
}
