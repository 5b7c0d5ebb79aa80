//go:build linux

package cluster

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// startFromFiles runs the node as rabbitmq-server, with the files of prepareFiles.
func (n *node) startFromFiles(args ...string) {
	cmd := exec.Command(brokertest.Binary(n.c.t), args...)
	cmd.Args[0], cmd.Dir = "rabbitmq-server", n.data
	cmd.Env = []string{"SYS_PREFIX=" + n.data, "HOME=" + n.data, "FIREMQ_FIRE=off"} // port 5673 may be taken
	n.spawn(cmd)
}

// prepareFiles gives each node its own host, and the same node list and cookie.
func (c *cluster) prepareFiles() {
	shared := fmt.Sprintf("default_user = app\ndefault_pass = app\nlog.console.level = error\n"+
		"distribution.listener.port_range.min = %d\n", c.port())
	for i, n := range c.nodes {
		n.host = fmt.Sprint("127.0.0.", i+1)
		n.name = n.host
		shared += fmt.Sprintf("cluster_formation.classic_config.nodes.%d = rabbit@%s\n", i+1, n.host)
	}
	for _, n := range c.nodes {
		must.Succeed(c.t, os.MkdirAll(filepath.Join(n.data, "etc", "rabbitmq"), 0o700))
		own := fmt.Sprintf("listeners.tcp.1 = %s\nmanagement.tcp.ip = %s\nmanagement.tcp.port = %d\n", n.address(n.amqp), n.host, n.http)
		for name, text := range map[string]string{
			"etc/rabbitmq/rabbitmq.conf": shared + own, "etc/rabbitmq/rabbitmq-env.conf": "NODENAME=rabbit@" + n.host,
			".erlang.cookie": strings.Repeat("C", 32),
		} {
			must.Succeed(c.t, os.WriteFile(filepath.Join(n.data, name), []byte(text), 0o600))
		}
	}
}

// The first node has run standalone with the same files, as earlier releases did.
func TestRabbitMQNodeListFormsACluster(t *testing.T) {
	t.Parallel()
	c := newCluster(t, quickElections)
	c.prepareFiles()
	first := c.nodes[0]
	first.startFromFiles("--ignore-rabbitmq-keys", "cluster_formation")
	checkOld := first.store("old", 100)
	first.logs("nodes.1 is ignored") // despite the log level
	first.stop()

	data := filepath.Join(first.data, "firemq-data")
	before := listing(data)
	first.startFromFiles()
	first.exits(2, "firemq cluster init")
	if after := listing(data); after != before {
		t.Fatalf("the refused start changed the data:\n%s\n%s", before, after)
	}
	c.firemq("cluster", "init", "--data", data)

	for _, n := range c.nodes {
		n.startFromFiles()
	}
	nodes := c.healthy()
	checkNew := nodes[1].store("new", 100)
	nodes[0].kill()
	checkOld(nodes[2])
	checkNew(nodes[2])
}
