//go:build linux

package cluster

import (
	"bufio"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	fire "github.com/firemq/firemq/sdk/go"
	"github.com/firemq/firemq/test/internal/rawstream"
)

// Each client of the follower holds an unacked message that one counted requeue would drop.
func TestStoppingFollowerClosesEveryProtocol(t *testing.T) {
	t.Parallel()
	c, ctx := newCluster(t), t.Context()
	stompOf, fireOf := map[*node]string{}, map[*node]string{}
	for _, n := range c.nodes {
		stompOf[n], fireOf[n] = n.address(c.port()), n.address(c.port())
		n.listenForAll()
		n.start("--stomp", stompOf[n], "--fire", fireOf[n])
	}
	nodes := c.healthy()
	n, other := nodes[1], nodes[2].connect()
	_, err := other.QueueDeclare("q", true, false, false, false, amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": 0})
	must.Succeed(t, err)
	reasons := map[string]func() string{}

	for _, url := range []string{"fire://app:app@" + fireOf[n], "ws://app:app@" + n.address(n.http) + "/fire"} {
		config, err := fire.ParseURL(url)
		must.Succeed(t, err)
		lost := make(chan error, 1)
		config.OnDisconnect = func(err error) { lost <- err }
		client, err := config.Dial(ctx)
		must.Succeed(t, errors.Join(err, publish(other.Channel, "q", nil)))
		defer client.Close()
		_, _, err = client.Get(ctx, "q", fire.GetOptions{})
		must.Succeed(t, err)
		reasons[url] = func() string { return must.Receive(t, lost).Error() }
	}

	conn, err := amqp10.Dial(ctx, n.url(), nil)
	must.Succeed(t, errors.Join(err, publish(other.Channel, "q", nil)))
	defer conn.Close()
	session, err := conn.NewSession(ctx, nil)
	must.Succeed(t, err)
	receiver, err := session.NewReceiver(ctx, "/queues/q", nil)
	must.Succeed(t, err)
	_, err = receiver.Receive(ctx, nil)
	must.Succeed(t, err)
	reasons["AMQP 1.0"] = func() string {
		must.Receive(t, conn.Done())
		return conn.Err().Error()
	}

	stomp, err := net.Dial("tcp", stompOf[n])
	must.Succeed(t, errors.Join(err, publish(other.Channel, "q", nil)))
	defer stomp.Close()
	stomp.SetDeadline(time.Now().Add(patience))
	io.WriteString(stomp, "CONNECT\naccept-version:1.2\nlogin:app\npasscode:app\n\n\x00"+
		"SUBSCRIBE\nid:1\ndestination:/amq/queue/q\nack:client\n\n\x00")
	frames := bufio.NewReader(stomp)
	reasons["STOMP"] = func() string {
		frame, _ := frames.ReadString(0)
		return frame
	}
	if connected, message := reasons["STOMP"](), reasons["STOMP"](); !strings.Contains(message, "MESSAGE") {
		t.Fatalf("STOMP frames: %q, %q", connected, message)
	}

	stream := rawstream.Dial(n.address(n.stream), "app")
	must.Succeed(t, stream.Err)
	defer stream.Close()

	n.stop()
	for protocol, reason := range reasons {
		if got := reason(); !strings.Contains(got, "broker forced connection closure") {
			t.Errorf("%s ended with %q", protocol, got)
		}
	}
	if rest, err := io.ReadAll(stream); len(rest) > 0 || err != nil { // its clients do not reconnect after a Close frame
		t.Errorf("the stream protocol ended with %q, %v", rest, err)
	}
	c.await("all four messages are back", func() bool {
		q, err := other.QueueDeclarePassive("q", true, false, false, false, nil)
		must.Succeed(t, err)
		return q.Messages == 4
	})
}
