//go:build linux

package cluster

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/benchstats"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/tier"
)

// limitPackets routes the connections that n dials through a proxy, before n starts. While the result is
// true, a connection stops forwarding for good at its first large write, as with a wrong MTU.
func (n *node) limitPackets() *atomic.Bool {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	n.c.t.Cleanup(func() {
		cancel()
		running.Wait()
	})
	limited := new(atomic.Bool)
	forward := func(in net.Conn, target string) {
		defer in.Close()
		out, err := net.Dial("tcp", target)
		if err != nil {
			return
		}
		defer out.Close()
		defer context.AfterFunc(ctx, func() { in.Close() })()
		running.Go(func() {
			io.Copy(in, out)
			in.Close()
		})
		for packet := make([]byte, 64<<10); err == nil; {
			var size int
			size, err = in.Read(packet)
			if hasLargeWrite(packet[:size]) && limited.Load() {
				io.Copy(io.Discard, in)
				return
			}
			out.Write(packet[:size])
		}
	}
	var peers []string
	for _, peer := range n.c.nodes {
		listener, err := net.Listen("tcp", n.address(0))
		must.Succeed(n.c.t, err)
		context.AfterFunc(ctx, func() { listener.Close() })
		running.Go(func() {
			for in, err := listener.Accept(); err == nil; in, err = listener.Accept() {
				running.Go(func() { forward(in, peer.address(peer.peer)) })
			}
		})
		address := listener.Addr().String()
		if peer == n {
			address = n.address(n.peer)
		}
		peers = append(peers, peer.name+"="+address)
	}
	n.flags = append(n.flags, "--cluster-peers", strings.Join(peers, ","))
	return limited
}

// hasLargeWrite checks the sizes of the TLS records too. A proxy that was delayed reads many reports
// at once, and must not cut off the heartbeats for that.
func hasLargeWrite(read []byte) bool {
	const recordHeader, largeRecord, largeWrite = 5, 4000, 8000
	for at := 0; len(read) > largeWrite && at+recordHeader <= len(read); {
		size := int(binary.BigEndian.Uint16(read[at+3:]))
		if size > largeRecord {
			return true
		}
		at += recordHeader + size
	}
	return false
}

// startWithLimitedLeader returns a client of a leader whose packets are limited from now on.
func startWithLimitedLeader(t *testing.T) (*cluster, client, *atomic.Bool) {
	c := newCluster(t)
	limited := c.nodes[0].limitPackets()
	if nodes := c.start().healthy(); nodes[0] != c.nodes[0] {
		nodes[0].run("cluster", "transfer", c.nodes[0].name)
	}
	c.nodes[0].declare("q", false, quorumQueue)
	publisher := c.nodes[0].connect()
	limited.Store(true)
	return c, publisher, limited
}

func publishLarge(publisher client) <-chan error {
	result := make(chan error, 1)
	go func() { result <- publish(publisher.Channel, "q", make([]byte, 20_000)) }()
	return result
}

func TestLeaderThatCannotReplicateStepsDown(t *testing.T) {
	t.Parallel()
	c, publisher, _ := startWithLimitedLeader(t)
	if err := must.Receive(t, publishLarge(publisher)); err == nil {
		t.Fatal("the message passed the limit")
	}
	c.nodes[0].logs("giving up leadership")
	c.nodes[1].store("next", 20_000)(c.nodes[2])
}

func TestStuckPeerConnectionIsReplaced(t *testing.T) {
	t.Parallel()
	c, publisher, limited := startWithLimitedLeader(t)
	result := publishLarge(publisher)
	c.await("the commit waits", func() bool { return c.nodes[0].status().Nodes[1].CommitDelayMillis > 0 })
	limited.Store(false)
	must.Succeed(t, must.Receive(t, result))
	publisher.isOpen()
}

// Signals stand for an overload: whichever node leads gets no CPU time for more than an election timeout.
func TestStarvedLeadersCauseNoElectionLoop(t *testing.T) {
	tier.Load(t)
	t.Parallel()
	const pauses = 5
	c := newCluster(t, quickElections).start()
	c.healthy()
	before := c.brokerStarts()
	for range pauses {
		leader := c.healthy()[0]
		leader.signal(syscall.SIGSTOP)
		<-time.After(1200 * time.Millisecond) // the length of the fault
		leader.signal(syscall.SIGCONT)
		c.await("the cluster has a leader", func() bool { return leader.status().Serving })
		leader.store("q", 10)
	}
	if elections := c.brokerStarts() - before; elections > pauses/2 {
		t.Errorf("%d pauses caused %d elections", pauses, elections)
	}
}

// connectSilently returns the socket of a client that has logged in, and will not answer a close.
func (n *node) connectSilently() net.Conn {
	socket, err := net.Dial("tcp", n.address(n.amqp))
	must.Succeed(n.c.t, err)
	n.c.t.Cleanup(func() { socket.Close() })
	client, proxy := net.Pipe()
	var copying sync.WaitGroup
	copying.Go(func() { io.Copy(socket, proxy) })
	copying.Go(func() { io.Copy(proxy, socket) })
	_, err = amqp.Open(client, amqp.Config{SASL: []amqp.Authentication{&amqp.PlainAuth{Username: "app", Password: "app"}}, Vhost: "/"})
	must.Succeed(n.c.t, err)
	socket.SetReadDeadline(time.Now())
	proxy.Close()
	copying.Wait()
	must.Succeed(n.c.t, socket.SetReadDeadline(time.Time{}))
	return socket
}

// BenchmarkHandover reports the median and the longest pause of confirms, beside clients that do not
// answer the broker's close.
func BenchmarkHandover(b *testing.B) {
	c := newCluster(b, quickElections).start()
	c.nodes[0].declare("q", false, amqp.Table{"x-queue-type": "quorum", "x-max-length": 1000})
	for _, kind := range []string{"transfer", "sigterm", "kill"} {
		var gaps []time.Duration
		for range 9 {
			nodes := c.healthy()
			nodes[0].connectSilently()
			nodes[1].connectSilently()
			gaps = append(gaps, nodes[2].longestPause(func() {
				switch kind {
				case "transfer":
					nodes[0].run("cluster", "transfer")
				case "sigterm":
					nodes[0].stop()
				default:
					nodes[0].kill()
				}
			}))
			if kind != "transfer" {
				nodes[0].start()
			}
		}
		b.ReportMetric(benchstats.Median(gaps).Seconds(), kind+"-median-s")
		b.ReportMetric(slices.Max(gaps).Seconds(), kind+"-max-s")
	}
}

// longestPause publishes with a client that reconnects at once, until a confirm follows the fault.
func (n *node) longestPause(fault func()) (longest time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	var publishing sync.WaitGroup
	var confirms, connections atomic.Int64
	publishing.Go(func() {
		for last := time.Now(); ctx.Err() == nil; {
			withChannel(ctx, n.url(), func(ch *amqp.Channel) (err error) {
				connections.Add(1)
				for err == nil {
					err = publish(ch, "q", nil)
					if err == nil {
						longest, last = max(longest, time.Since(last)), time.Now()
						confirms.Add(1)
					}
				}
				return err
			})
		}
	})
	n.c.await("the publisher runs", func() bool { return confirms.Load() > 0 })
	fault()
	n.c.await("the publisher reconnects", func() bool { return connections.Load() > 1 })
	before := confirms.Load()
	n.c.await("confirms resume", func() bool { return confirms.Load() > before })
	cancel()
	publishing.Wait()
	return longest
}
