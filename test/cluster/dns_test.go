//go:build linux

package cluster

import (
	"fmt"
	"testing"
	"time"

	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestClusterFormsWithSlowDNSAndFailsOverWithoutAsRoot(t *testing.T) {
	if !brokertest.Isolate(t) {
		return
	}
	c := newCluster(t, quickElections)
	const peers = "--cluster-peers=a=a.mq.test:%d,b=b.mq.test:%d,c=c.mq.test:%d"
	c.flags = append(c.flags, fmt.Sprintf(peers, c.nodes[0].peer, c.nodes[1].peer, c.nodes[2].peer))
	dns := brokertest.NewDNS(t, "127.0.0.1", map[string]string{"a.mq.test": "127.0.0.1", "b.mq.test": "127.0.0.1", "c.mq.test": "127.0.0.1"})
	dns.Delay(1500 * time.Millisecond)
	nodes := c.start().healthy()
	check := nodes[0].store("before", 100)

	dns.Delay(time.Hour)
	nodes[0].kill()
	nodes[1].store("after", 100)(nodes[2])
	nodes[0].start()
	c.healthy()
	check(nodes[0])
}
