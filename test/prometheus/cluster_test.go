package prometheus

import (
	"context"
	"io"
	"net"
	"strings"
	"sync"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"golang.org/x/time/rate"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const packetSize = 8 << 10

// slowLink relays connections to target. The returned limit applies to the data that target receives.
func slowLink(t *testing.T, target string) (address string, limiter *rate.Limiter) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must.Succeed(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	t.Cleanup(func() {
		cancel()
		listener.Close()
		running.Wait()
	})
	limiter = rate.NewLimiter(rate.Inf, 8*packetSize)
	relay := func(in net.Conn) {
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
		for packet := make([]byte, packetSize); ; {
			n, err := in.Read(packet)
			if err != nil || limiter.WaitN(ctx, n) != nil {
				return
			}
			out.Write(packet[:n]) // after a failure the other direction closes in
		}
	}
	running.Go(func() {
		for {
			in, err := listener.Accept()
			if err != nil {
				return
			}
			running.Go(func() { relay(in) })
		}
	})
	return listener.Addr().String(), limiter
}

func TestAlertsNameTheNodeThatThrottlesTheCluster(t *testing.T) {
	t.Parallel()
	c := brokertest.NewCluster(t, brokertest.Options{})
	var peers []string
	links := map[*brokertest.Broker]*rate.Limiter{}
	for _, node := range c {
		address, limiter := slowLink(t, node.Addr("cluster-listen"))
		peers = append(peers, node.Name+"="+address)
		links[node] = limiter
	}
	for _, node := range c {
		node.Options.Flags = append(node.Options.Flags, "--cluster-peers", strings.Join(peers, ","))
	}
	c.Start(t)
	p := startPrometheus(t, c...)
	p.await(t, `sum(firemq_cluster_has_leader) == 3 and min(firemq_cluster_reachable_voters) == 3`)
	leader := c.Leader(t)
	followers := c.Without(leader)
	member := `member="` + followers[0].Name + `"`

	// With both followers behind slow links, the commit of a large message takes minutes.
	ch := channel(t, dial(t, leader.AMQPURL))
	declare(t, ch, "q", "quorum")
	for _, node := range followers {
		links[node].SetLimit(125_000)
	}
	must.Succeed(t, ch.Publish("", "q", false, false, amqp.Publishing{Body: make([]byte, 8<<20)}))
	p.fires(t, "FireMQClusterMemberDelaysCommits", member, `Node `+followers[0].Name+` delays commits and confirms by \S+s`)
	reports(t, leader, "cluster-node-delays-commits", `^A commit waited \d+ seconds? for it`)
	for _, node := range followers {
		links[node].SetLimit(rate.Inf)
	}

	setLimit(t, followers[0], "firemq@"+followers[0].Name, "disk_free", "1000000GB")
	p.fires(t, "FireMQClusterMemberBlocksPublishers", member, `Node `+followers[0].Name+` is low on disk space, .*`)
	reports(t, leader, "cluster-disk-alarm", ``)
	wrong, err := p.series(`ALERTS{alertname="FireMQClusterMemberBlocksPublishers", member!="` + followers[0].Name + `"}`)
	if err != nil || len(wrong) > 0 {
		t.Errorf("alerts for nodes with enough space: %v, %v", wrong, err)
	}
}
