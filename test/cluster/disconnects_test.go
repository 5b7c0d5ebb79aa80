//go:build linux

package cluster

import (
	"fmt"
	"maps"
	"net"
	"syscall"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
)

// fillQuorumQueue declares a queue with messages that are numbered from 0.
func (n *node) fillQuorumQueue(name string, count int, more amqp.Table) {
	args := amqp.Table{"x-queue-type": "quorum"}
	maps.Copy(args, more)
	n.declare(name, false, args)
	must.Succeed(n.c.t, withChannel(n.c.t.Context(), n.url(), func(ch *amqp.Channel) error {
		for i := range count {
			must.Succeed(n.c.t, publish(ch, name, fmt.Append(nil, i)))
		}
		return nil
	}))
}

// prefetchAll returns the messages of fillQuorumQueue, which a new connection leaves unacknowledged.
func (n *node) prefetchAll(queue string, count int) []amqp.Delivery {
	return receiveNumbered(n.c.t, n.connect().Channel, queue, count)
}

func receiveNumbered(t testing.TB, ch *amqp.Channel, queue string, count int) (all []amqp.Delivery) {
	t.Helper()
	deliveries := must.Get(ch.Consume(queue, "", false, false, false, false, nil))(t)
	for i := range count {
		d := must.Receive(t, deliveries)
		if string(d.Body) != fmt.Sprint(i) {
			t.Fatalf("delivery %d is message %q", i, d.Body)
		}
		all = append(all, d)
	}
	return all
}

func expectCounts(t testing.TB, all []amqp.Delivery, first, others any) {
	t.Helper()
	want := first
	for _, d := range all {
		if got := d.Headers["x-delivery-count"]; got != want || !d.Redelivered {
			t.Fatalf("message %s of %s has the count %v, want %v; redelivered: %v", d.Body, d.RoutingKey, got, want, d.Redelivered)
		}
		want = others
	}
}

func TestFaultsOfNodesUseUpNoDeliveryLimit(t *testing.T) {
	t.Parallel()
	c := newCluster(t).start()
	nodes := c.healthy()
	nodes[0].fillQuorumQueue("work", 20, amqp.Table{"x-delivery-limit": 1})
	nodes[1].prefetchAll("work", 20)
	nodes[1].kill()
	nodes[1].start()
	c.healthy()
	expectCounts(t, nodes[2].prefetchAll("work", 20), nil, nil)

	nodes[2].signal(syscall.SIGSTOP) // its tunnel stays open
	expectCounts(t, nodes[1].prefetchAll("work", 20), nil, nil)
	nodes[2].signal(syscall.SIGCONT)

	nodes = c.healthy()
	nodes[0].fillQuorumQueue("guarded", 20, amqp.Table{"x-dead-letter-exchange": "amq.fanout"})
	nodes[1].prefetchAll("guarded", 20)
	nodes[0].kill()
	nodes[0].start()
	follower := c.healthy()[1]
	expectCounts(t, follower.prefetchAll("guarded", 20), int64(1), nil)

	// The crash of a forwarded client still counts.
	socket := must.Get(net.Dial("tcp", follower.address(follower.amqp)))(t)
	conn := must.Get(amqp.DialConfig(follower.url(), amqp.Config{Dial: func(string, string) (net.Conn, error) { return socket, nil }}))(t)
	expectCounts(t, receiveNumbered(t, must.Get(conn.Channel())(t), "work", 20), nil, nil)
	must.Succeed(t, socket.Close())
	expectCounts(t, follower.prefetchAll("work", 20), int64(1), int64(1))
}

func TestFaultsOfNodesCountWithTheSetting(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "--cluster-count-disconnects").start()
	nodes := c.healthy()
	nodes[0].fillQuorumQueue("work", 20, nil)
	nodes[1].prefetchAll("work", 20)
	for i, victim := range []*node{nodes[1], nodes[0]} {
		victim.kill()
		victim.start()
		count := int64(i + 1)
		expectCounts(t, c.healthy()[0].prefetchAll("work", 20), count, count)
		nodes[2].fillQuorumQueue("fence", 1, nil) // commits the records of these deliveries
	}
}
