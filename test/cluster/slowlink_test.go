//go:build linux

package cluster

import (
	"context"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"golang.org/x/time/rate"

	"github.com/firemq/firemq/internal/cluster/status"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/tier"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const packetSize = 8 << 10

// throttleInput puts a proxy in front of the peer port of each node, before it starts. All
// connections to a node share its limit, which is off at first.
func (c *cluster) throttleInput() map[*node]*rate.Limiter {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	c.t.Cleanup(func() { cancel(); running.Wait() })
	limits := map[*node]*rate.Limiter{}
	for _, n := range c.nodes {
		listener, err := net.Listen("tcp", n.address(n.peer))
		must.Succeed(c.t, err)
		context.AfterFunc(ctx, func() { listener.Close() })
		target, limit := n.address(c.port()), rate.NewLimiter(rate.Inf, 8*packetSize)
		n.flags, limits[n] = append(n.flags, "--cluster-listen", target), limit
		running.Go(func() {
			for in, err := listener.Accept(); err == nil; in, err = listener.Accept() {
				running.Go(func() { relay(ctx, in, target, limit) })
			}
		})
	}
	return limits
}

func relay(ctx context.Context, in net.Conn, target string, limit *rate.Limiter) {
	defer in.Close()
	out, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	var back sync.WaitGroup
	defer back.Wait()
	defer out.Close()
	defer context.AfterFunc(ctx, func() { in.Close() })()
	back.Go(func() {
		io.Copy(in, out)
		in.Close()
	})
	for packet := make([]byte, packetSize); err == nil; {
		var n int
		if n, err = in.Read(packet); err == nil && limit.WaitN(ctx, n) == nil {
			_, err = out.Write(packet[:n])
		}
	}
}

// Each log entry of the message takes longer to send than an election timeout, and than the timeout
// of a link. The nodes share one disk, so the election timeout must outlast its slowest fsync.
func TestLargeWriteOverSlowLinksDisconnectsNobody(t *testing.T) {
	tier.Load(t)
	t.Parallel()
	c := newCluster(t)
	limits := c.throttleInput()
	nodes := c.start().healthy()
	nodes[0].declare("q", false, quorumQueue)
	for _, limit := range limits {
		limit.SetLimit(125_000)
	}
	must.Succeed(t, withChannel(t.Context(), nodes[1].url(), func(bystander *amqp.Channel) error {
		must.Succeed(t, withChannel(t.Context(), nodes[0].url(), func(ch *amqp.Channel) error { return publish(ch, "q", make([]byte, 3<<19)) }))
		return publish(bystander, "q", nil)
	}))
}

// flood publishes to a stream that keeps little, until stop is called.
func (n *node) flood() (stop func()) {
	n.declare("flood", false, amqp.Table{"x-queue-type": "stream", "x-max-length-bytes": 12 << 20, "x-stream-max-segment-size-bytes": 4 << 20})
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for body := make([]byte, 1<<20); ctx.Err() == nil; {
			withChannel(ctx, n.url(), func(ch *amqp.Channel) (err error) {
				for err == nil {
					err = publish(ch, "flood", body)
				}
				return err
			})
		}
	})
	return func() { cancel(); running.Wait() }
}

func TestSlowFollowerThrottlesOrLagsAsRoot(t *testing.T) {
	if !brokertest.Isolate(t) {
		return
	}
	for name, allowLag := range map[string]bool{"throttle": false, "lag": true} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, "--memory-limit=128MiB").mountDisks(2000)
			if allowLag {
				c.flags = append(c.flags, "--cluster-allow-lag")
			}
			limits := c.throttleInput()
			nodes := c.start().healthy()
			leader, slow := nodes[0], nodes[1]
			limits[slow].SetLimit(5 << 20)
			defer leader.flood()()
			throttling := func(x status.Node) bool { return x.Throttling && x.Name == slow.name }
			if !allowLag {
				c.await("the slow node is named", func() bool { return slices.ContainsFunc(nodes[2].status().Nodes, throttling) })
				return
			}
			c.await("the node has lagged for long", func() bool { return slow.status().SnapshotsInstalled >= 4 })
			if strings.Contains(leader.output(), "throttling publishers") {
				t.Error("publishers were throttled")
			}
		})
	}
}
