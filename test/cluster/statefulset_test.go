//go:build linux

package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// statefulSet is a cluster whose nodes are the pods mq-0, mq-1 and so on. It needs isolate.
type statefulSet struct {
	*cluster
	hosts string // stands in for the cluster's DNS
}

func newStatefulSet(t *testing.T) *statefulSet {
	s := &statefulSet{cluster: newCluster(t, quickElections, "--cluster-peers=", "--cluster-service=peers.shop")}
	s.nodes = nil
	s.hosts = filepath.Join(s.dir, "hosts")
	s.publishAddresses()
	brokertest.Shell(t, `echo "hosts: files" >"$1.conf"; mount --bind "$1.conf" /etc/nsswitch.conf; mount --bind "$1" /etc/hosts`, s.hosts)
	return s
}

func (s *statefulSet) publishAddresses() {
	var text strings.Builder
	for _, n := range s.nodes {
		fmt.Fprintf(&text, "%s %s.peers.shop\n", n.host, n.name)
	}
	must.Succeed(s.t, os.WriteFile(s.hosts, []byte(text.String()), 0o644))
}

// scale adds pods without starting them, and returns them.
func (s *statefulSet) scale(replicas int) []*node {
	before := len(s.nodes)
	for i := before; i < replicas; i++ {
		n := s.newNode(fmt.Sprint("mq-", i))
		n.host = fmt.Sprint("127.0.1.", i+1)
		n.peer = 25672
		s.nodes = append(s.nodes, n)
	}
	s.publishAddresses()
	return s.nodes[before:]
}

func startPods(size int, pods ...*node) {
	for _, n := range pods {
		n.start(fmt.Sprint("--cluster-size=", size))
	}
}

// The running pods keep the size with which they were started, as they do under RabbitMQ's operator.
func TestPodsJoinByThemselvesAsRoot(t *testing.T) {
	if !brokertest.Isolate(t) {
		return
	}
	s := newStatefulSet(t)
	startPods(1, s.scale(1)...)
	s.healthy()
	h := s.record()
	startPods(3, s.scale(3)...)
	s.healthy()
	h.progress()

	// The fifth pod has an outdated size, and so another list than the fourth.
	added := s.scale(5)
	startPods(5, added[0])
	startPods(3, added[1])
	leader := s.healthy()[0]
	h.progress()
	if report := fetch(leader.address(leader.http), "/api/health/report"); report == "" || strings.Contains(report, "peer-list") {
		t.Errorf("the health report is %q", report)
	}

	s.nodes[0].kill()
	s.nodes[1].kill()
	h.verify(s.nodes[4])
}

// The members cannot claim the first pod, because its name still resolves to its old address. Its size
// says that it is alone, so only its own question to the next pods can prevent a second cluster.
func TestFirstPodRejoinsWithoutItsVolumeAsRoot(t *testing.T) {
	if !brokertest.Isolate(t) {
		return
	}
	s := newStatefulSet(t)
	startPods(1, s.scale(3)...)
	first := s.nodes[0]
	id := s.healthy()[0].status().ID
	stored := first.store("q", 100)

	first.wipe()
	first.host = "127.0.2.1"
	startPods(1, first)
	first.logs("whose majority must admit this node")
	s.publishAddresses()
	s.healthy()
	if got := first.status().ID; got != id {
		t.Fatalf("the first pod is in cluster %s, want %s", got, id)
	}
	s.nodes[1].kill()
	stored(first)
}

func TestPodsWithDifferentSizesFoundOneClusterAsRoot(t *testing.T) {
	if !brokertest.Isolate(t) {
		return
	}
	s := newStatefulSet(t)
	pods := s.scale(3)
	startPods(3, pods[1:]...)
	startPods(2, pods[0])
	pods[0].logs("give all pods the same cluster size")
	if slices.ContainsFunc(pods, func(n *node) bool { return n.status().ID != "" }) {
		t.Fatal("a pod has founded a cluster")
	}
	pods[0].stop()
	startPods(3, pods[0])
	s.healthy()
}

func TestStandaloneFirstPodIsConvertedAsRoot(t *testing.T) {
	if !brokertest.Isolate(t) {
		return
	}
	s := newStatefulSet(t)
	first := s.scale(1)[0]
	first.start(append([]string{"--cluster-service="}, standalone...)...)
	stored := first.store("q", 100)
	first.stop()

	startPods(1, first)
	first.logs("1 queue, 1 message recovered") // only the banner of a standalone broker says so
	first.stop()

	s.scale(3)
	startPods(3, s.nodes...)
	s.healthy()
	first.kill()
	stored(s.nodes[2])
}
