//go:build linux

package qualify

import (
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/firemq/firemq/internal/cluster/status"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const (
	syncDelay = 200 * time.Millisecond
	// slowDisksTime exceeds the 20 s in which a node reports its disk, which precedes any handover.
	slowDisksTime = 25 * time.Second

	slowDiskLog    = "the disk is much slower"
	hungDiskLog    = "the disk does not respond"
	handoverLog    = "handing over leadership"
	stuckTunnelLog = "forwarded clients is stuck"
)

// slowDisk lasts until the cluster reports the node, and another node leads.
func slowDisk(c *campaign, n *node) func() {
	if c.healthy() == n {
		// A process that has seen two slow leaders, in earlier cycles, backs off for minutes.
		terminate(c, n)()
		c.promote(n)
	}
	handedOver := watchLogs(handoverLog, n)
	disconnected := watchLogs(hungDiskLog, n)
	restore := n.DelaySyncs(c, syncDelay)
	// A handover needs the report, so only a node that leads at that time must hand over.
	leads := c.awaitDiskReport(n, true).Leader == n.Name
	c.await("another node leads", func() error {
		view, err := c.others(n)[0].status()
		if err == nil && (view.Leader == n.Name || !view.Serving) {
			return fmt.Errorf("the leader is %q, serving: %t", view.Leader, view.Serving)
		}
		return err
	})
	if leads && !handedOver() {
		c.Fatalf("%s led with a disk that was reported as slow, and lost an election instead of handing over", n.Name)
	}
	if disconnected() {
		c.Fatalf("%s took its slow disk for a hung one", n.Name)
	}
	c.note("  another node leads; handover: %t", handedOver())
	return func() {
		restore()
		c.awaitDiskReport(n, false)
	}
}

func (c *campaign) awaitDiskReport(n *node, slow bool) (view status.Cluster) {
	c.Helper()
	c.await(fmt.Sprintf("disk_slow of %s is %t", n.Name, slow), func() (err error) {
		view, err = c.others(n)[0].status()
		if err == nil && !slices.ContainsFunc(view.Nodes, func(x status.Node) bool { return x.Name == n.Name && x.DiskSlow == slow }) {
			return fmt.Errorf("the nodes are %+v", view.Nodes)
		}
		return err
	})
	c.note("  disk_slow of %s is %t", n.Name, slow)
	return view
}

// slowAllDisks leaves no better leader, so a handover would only disconnect the clients. It cannot
// use onAll, because a paused node makes no fsync that proves the delay.
func slowAllDisks(c *campaign, _ *node) func() {
	reported := watchLogs(slowDiskLog, c.members...)
	handedOver := watchLogs(handoverLog, c.members...)
	var restores []func()
	for _, n := range c.members {
		restores = append(restores, n.DelaySyncs(c, syncDelay))
	}
	before := confirmed(c.load.pinned...)
	for began := time.Now(); time.Since(began) < slowDisksTime; {
		c.load.awaitProgress("the cluster confirms messages on slow disks", c.load.pinned...)
	}
	c.note("  %d confirms on slow disks", confirmed(c.load.pinned...)-before)
	if reported() || handedOver() {
		c.Fatalf("all disks are equally slow, but a node reported its disk (%t) or handed over (%t)", reported(), handedOver())
	}
	return sequence(restores...)
}

// stickTunnel drops the connection that carries the clients of one follower.
func stickTunnel(c *campaign, target *node) func() {
	noticed := watchLogs(stuckTunnelLog, c.members...)
	term := must.Get(c.healthy().status())(c).Term
	restore := c.stickConnections(func(leader *node) []path {
		if target == leader {
			return receivePaths(leader)[:1]
		}
		return []path{{target, leader}}
	})
	if !noticed() {
		if must.Get(c.healthy().status())(c).Term == term {
			c.Fatal("no node has logged a stuck connection for forwarded clients")
		}
		c.note("  an election closed the connection before its timeout")
	}
	return restore
}

// stickAppends drops the connections to both followers, because either one suffices for a commit.
func stickAppends(c *campaign, _ *node) func() { return c.stickConnections(sendPaths) }

// stickConnections drops the connection that carries messages on each path, as a firewall does that
// has lost its entry. It returns once the cluster has recovered, with the drop still in place.
func (c *campaign) stickConnections(paths func(leader *node) []path) (restore func()) {
	var stuck map[path]brokertest.Connection
	c.await("the connections are identified", func() (err error) {
		stuck, err = c.findCarriers(paths(c.healthy()))
		return err
	})
	var restores []func()
	for p, conn := range stuck {
		c.note("  drop the connection from %s:%s to %s", p[0].Name, conn.FromPort, p[1].Name)
		restores = append(restores, conn.Drop(c))
	}
	// A node keeps a working connection, so this also proves that the drop took effect.
	c.await("the stuck connections are closed", func() error {
		for p, conn := range stuck {
			if _, open := p.connections()[conn]; open {
				return fmt.Errorf("%s keeps %v", p[0].Name, conn)
			}
		}
		return nil
	})
	c.note("  the stuck connections are closed")
	c.checkClusterService()
	return sequence(restores...)
}

// findCarriers follows a large message, because all connections between nodes use TLS and one port.
// The paths must have the same sender.
func (c *campaign) findCarriers(paths []path) (map[path]brokertest.Connection, error) {
	before := map[path]map[brokertest.Connection]int{}
	for _, p := range paths {
		before[p] = p.connections()
	}
	body := make([]byte, 1<<20)
	rand.Read(body)
	if err := c.publishConfirmed(paths[0][0], 1, func(int) (string, []byte) { return "bulk", body }); err != nil {
		return nil, err
	}
	carriers := map[path]brokertest.Connection{}
	for _, p := range paths {
		for conn, delivered := range p.connections() {
			if delivered-before[p][conn] >= len(body) {
				carriers[p] = conn
			}
		}
	}
	if len(carriers) < len(paths) { // a confirm waits for only one follower
		return nil, errors.New("the message has not taken every path")
	}
	return carriers, nil
}

func (p path) connections() map[brokertest.Connection]int {
	return brokertest.Connections(p[0].c, p[0].Options.Host, p[1].Options.Host, peerPort)
}

// checkClusterService waits until each member serves clients. Unlike checkService, it does not need
// the downstream broker, which can have a fault of its own.
func (c *campaign) checkClusterService() {
	c.Helper()
	w := c.load
	for _, n := range c.members {
		w.awaitProgress("the cluster confirms messages through "+n.Name, w.pinned[slices.Index(c.hosts, n)])
		n.call("GET", "/healthz?ready", nil)
	}
	sinks := slices.DeleteFunc(slices.Clone(w.live), func(s *sink) bool { return s.downstream })
	w.readAll(w.mark(), c.hosts, nil, sinks...)
	c.note("  every node serves clients")
}

// watchLogs returns a function that reports whether any of the nodes has logged the text since.
func watchLogs(text string, nodes ...*node) (logged func() bool) {
	count := func() (total int) {
		for _, n := range nodes {
			total += strings.Count(n.log(), text)
		}
		return total
	}
	before := count()
	return func() bool { return count() > before }
}
