//go:build linux

package cluster

import (
	"os"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
)

// startWithTunnel lets node a lead, and returns the connection that carries the clients of node b.
func (c *cluster) startWithTunnel() (*peerProxy, *proxiedConn) {
	leader := c.nodes[0]
	proxy := leader.proxyPeers()
	c.start()
	leader.takeLead()
	leader.store("large", 4<<20)(c.nodes[1])
	return proxy, proxy.busiest()
}

func TestStuckTunnelIsReplaced(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"both directions", "to the leader", "from the leader"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t)
			proxy, tunnel := c.startWithTunnel()
			leader, follower := c.nodes[0], c.nodes[1]
			leader.fillQuorumQueue("work", 10, nil)
			// No heartbeat timeout must release the messages first.
			consumer := must.Get(amqp.DialConfig(follower.url(), amqp.Config{Heartbeat: time.Hour}))(t)
			defer consumer.CloseDeadline(time.Now())
			receiveNumbered(t, must.Get(consumer.Channel())(t), "work", 10)
			idle := c.nodes[2].connect()

			proxy.refusing.Store(name == "both directions")
			tunnel.toNode.dropping.Store(name != "from the leader")
			tunnel.fromNode.dropping.Store(name != "to the leader")
			expectCounts(t, leader.prefetchAll("work", 10), nil, nil)
			if proxy.refusing.Load() {
				follower.logs("forwarded clients is stuck")
				leader.awaitFinding("cluster-node-not-forwarding", "warning", follower)
				if follower.ready() {
					t.Error("the follower is ready without a connection for its clients")
				}
				proxy.refusing.Store(false)
			}
			c.await("the follower is ready before any client connects", follower.ready)
			follower.connect().isOpen()
			idle.isOpen()
		})
	}
}

// The message takes longer to reach the leader than a tunnel may be silent.
func TestSlowTunnelIsKept(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	limits := c.throttleInput()
	nodes := c.start().healthy()
	publisher := nodes[1].connect()
	limits[nodes[0]].SetLimit(125_000)
	must.Succeed(t, publish(publisher.Channel, "unroutable", make([]byte, 2<<20)))
	publisher.isOpen()
}

// Node b's tunnel gets stuck. Node c's is idle for longer, and must last although one end sends no keepalives.
func TestPreviousReleaseSharesTunnels(t *testing.T) {
	previous := os.Getenv("FIREMQ_PREVIOUS_BIN")
	if previous == "" {
		t.Skip("FIREMQ_PREVIOUS_BIN is not set; run make test-previous")
	}
	t.Parallel()
	for name, older := range map[string]int{"leader": 0, "follower": 2} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t)
			c.nodes[older].binary = previous
			_, tunnel := c.startWithTunnel()
			idle := c.nodes[2].connect()
			stuck := c.nodes[1].connect()
			tunnel.toNode.dropping.Store(true)
			tunnel.fromNode.dropping.Store(true)
			must.Receive(t, stuck.closed)
			c.nodes[1].logs("forwarded clients is stuck")
			c.await("the follower is ready", c.nodes[1].ready)
			c.nodes[1].connect().isOpen()
			idle.isOpen()
		})
	}
}
