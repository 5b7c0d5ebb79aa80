package prometheus

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"golang.org/x/time/rate"

	"github.com/firemq/firemq/test/internal/brokertest"
)

const packetSize = 8 << 10

// slowLink relays connections to target. The returned limit applies to the data that target receives.
func slowLink(t *testing.T, target string) (address string, limiter *rate.Limiter) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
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
	secret := filepath.Join(t.TempDir(), "secret")
	must(t, os.WriteFile(secret, []byte(strings.Repeat("0123456789abcdef", 4)), 0o600))
	names, listen := []string{"a", "b", "c"}, freeAddresses(t, 3)
	var peers []string
	links, nodes := map[string]*rate.Limiter{}, map[string]*brokertest.Broker{}
	for i, name := range names {
		address, limiter := slowLink(t, listen[i])
		peers, links[name] = append(peers, name+"="+address), limiter
	}
	for i, name := range names {
		nodes[name] = brokertest.Start(t, brokertest.Options{Data: t.TempDir(), Flags: []string{
			"--node-name", name, "--cluster-listen", listen[i], "--cluster-peers", strings.Join(peers, ","),
			"--cluster-secret-file", secret, "--cluster-election-timeout", "3s",
		}})
		t.Cleanup(nodes[name].Kill) // a clean stop would first hand over the leadership
	}
	p := startPrometheus(t, nodes["a"], nodes["b"], nodes["c"])
	p.await(t, `sum(firemq_cluster_has_leader) == 3 and min(firemq_cluster_reachable_voters) == 3`)
	var view struct{ Leader string }
	must(t, json.Unmarshal(callAPI(t, nodes["a"], "GET", "/cluster", nil), &view))
	leader := nodes[view.Leader]
	var followers []string
	for _, name := range names {
		if name != view.Leader {
			followers = append(followers, name)
		}
	}
	member := `member="` + followers[0] + `"`

	// With both followers behind slow links, the commit of a large message takes minutes.
	ch := channel(t, dial(t, leader.AMQPURL))
	declare(t, ch, "q", "quorum")
	for _, name := range followers {
		links[name].SetLimit(125_000)
	}
	must(t, ch.Publish("", "q", false, false, amqp.Publishing{Body: make([]byte, 8<<20)}))
	p.fires(t, "FireMQClusterMemberDelaysCommits", member, `Node `+followers[0]+` delays commits and confirms by \S+s`)
	reports(t, leader, "cluster-node-delays-commits", `^A commit waited \d+ seconds? for it`)
	for _, name := range followers {
		links[name].SetLimit(rate.Inf)
	}

	setLimit(t, nodes[followers[0]], "firemq@"+followers[0], "disk_free", "1000000GB")
	p.fires(t, "FireMQClusterMemberBlocksPublishers", member, `Node `+followers[0]+` is low on disk space, .*`)
	reports(t, leader, "cluster-disk-alarm", ``)
	wrong, err := p.series(`ALERTS{alertname="FireMQClusterMemberBlocksPublishers", member!="` + followers[0] + `"}`)
	if err != nil || len(wrong) > 0 {
		t.Errorf("alerts for nodes with enough space: %v, %v", wrong, err)
	}
}
