//go:build linux

package qualify

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/firemq/firemq/internal/cluster/status"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const (
	peerPort = 25672
	roomyMiB = 2000 // a state trails the log only while 1 GiB is free
	domain   = ".mq.test"
	user     = "app" // and its password
)

// node is a broker with a host and a disk of its own. Clients may call Addr, url and api at any time.
type node struct {
	*brokertest.Broker
	c       *campaign
	disk    *brokertest.Disk
	up      bool   // the campaign expects the process to run
	earlier string // the output of the processes before the latest
	vhost   string // of its clients; empty for the default; see inVHost
	guest   string // the user of its clients, if not the default; see as
}

// inVHost returns a copy of the node for clients of another vhost. The campaign does not control it.
func (n *node) inVHost(name string) *node {
	if name == "/" {
		return n
	}
	return &node{Broker: n.Broker, c: n.c, vhost: name}
}

// as returns a copy of the node for the clients of another user, whose password is its name.
func (n *node) as(guest string) *node {
	return &node{Broker: n.Broker, c: n.c, vhost: n.vhost, guest: guest}
}

func (n *node) user() string { return cmp.Or(n.guest, user) }

// createHosts prepares three members, a spare host for membership changes, and the standalone brokers.
func (c *campaign) createHosts(binary string, diskMiB int) {
	names := []string{"a", "b", "c", "d", "downstream", "restored", "small"}
	var nodes []*node
	addresses := map[string]string{}
	for i, host := range brokertest.NewHosts(c, names...) {
		size := diskMiB
		if names[i] == "small" {
			size = smallDiskMiB
		}
		n := &node{c: c, disk: brokertest.NewDisk(c, size)}
		n.Broker = brokertest.New(c, brokertest.Options{
			Binary: binary, Data: filepath.Join(n.disk.Dir, "data"), Host: host, KeepPorts: true,
			Listeners: []string{"mqtt", "stomp", "stream", "kafka"},
		})
		n.Name = names[i]
		addresses[n.Name+domain] = host.IP
		c.Cleanup(n.kill)
		nodes = append(nodes, n)
	}
	c.dns = brokertest.NewDNS(c, brokertest.RouterIP, addresses)
	c.hosts = nodes[:4]
	c.members = slices.Clone(nodes[:3])
	c.downstream = nodes[4]
	c.restored = nodes[5]
	c.small = nodes[6]
	// A backup contains the shovel, whose copies would hide a loss downstream.
	brokertest.Drop(c, c.restored.Options.Host, c.downstream.Options.Host, 0)
	c.secret = filepath.Join(c.TempDir(), "secret")
	must.Succeed(c, os.WriteFile(c.secret, []byte(rand.Text()+rand.Text()), 0o600))
}

func (c *campaign) startBrokers() {
	for _, n := range c.members {
		n.start()
	}
	c.downstream.start()
	c.healthy()
}

// startOverWith replaces the brokers with new ones of another binary, on empty disks and an empty bucket.
func (c *campaign) startOverWith(binary string) {
	for _, n := range c.allNodes() {
		n.wipe()
		n.Options.Binary = binary
	}
	c.discard(c.bucket)
	c.startBucket()
	c.startBrokers()
}

func (c *campaign) allNodes() []*node {
	return append(slices.Clone(c.hosts), c.downstream, c.restored, c.small)
}

func (n *node) clustered() bool { return slices.Contains(n.c.hosts, n) }

// alternatives returns the other hosts that a client of this node may use.
func (n *node) alternatives() []*node {
	if !n.clustered() {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(n.c.hosts), func(host *node) bool { return host == n })
}

func (n *node) peerAddress() string { return fmt.Sprint(n.Name, domain, ":", peerPort) }

// url returns the URL of a listener, with the login.
func (n *node) url(scheme, flag string) string {
	return strings.TrimSuffix(scheme+"://"+n.user()+":"+n.user()+"@"+n.Addr(flag)+"/"+n.vhost, "/")
}

func (n *node) api() brokertest.API {
	api := brokertest.NewAPI("http://"+n.Addr("http")).As(user, user)
	api.Timeout = 10 * time.Second // the node may be paused
	return api
}

func (n *node) start() {
	n.c.Helper()
	flags := []string{"--default-user", user, "--default-pass", user, "--log-level=info,amqp=error"}
	if n.clustered() {
		var peers []string
		for _, member := range n.c.members {
			peers = append(peers, member.Name+"="+member.peerAddress())
		}
		flags = append(flags, "--node-name", n.Name, "--cluster-listen", fmt.Sprint(n.Options.Host.IP, ":", peerPort),
			"--cluster-peers", strings.Join(peers, ","), "--cluster-secret-file", n.c.secret)
	}
	if n.Options.Binary == brokertest.Binary(n.c) { // the data can be that of the previous release
		flags = append(flags, "--trash-keep=24h")
	}
	n.Options.Flags = append(flags, n.c.flags...)
	log := n.log()
	n.Start(n.c)
	n.earlier = log
	n.up = true
	n.c.note("  %s started", n.Name)
}

func (n *node) kill() {
	n.up = false
	n.Kill()
}

func (n *node) stop() {
	n.c.Helper()
	n.up = false
	n.Stop(n.c)
}

func (n *node) wipe() {
	n.kill()
	must.Succeed(n.c, os.RemoveAll(n.Options.Data))
}

func (n *node) log() string {
	if n.Process == nil {
		return ""
	}
	return n.earlier + n.Output()
}

// firemq runs a command until it succeeds, because a busy machine can cause an election at any time.
func (c *campaign) firemq(args ...string) {
	c.Helper()
	c.runUntilSuccess(nil, args)
}

// rabbitTool is firemq for one of RabbitMQ's tools, which uses the node's admin socket.
func (c *campaign) rabbitTool(n *node, args ...string) {
	c.Helper()
	c.runUntilSuccess([]string{"FIREMQ_DATA=" + n.Options.Data}, args)
}

func (c *campaign) runUntilSuccess(env, args []string) {
	c.Helper()
	c.await("firemq "+strings.Join(args, " ")+" succeeds", func() error {
		result := brokertest.Run(c, "", env, args...)
		if result.Code != 0 {
			return fmt.Errorf("exit status %d: %s", result.Code, result.Stderr)
		}
		return nil
	})
}

// call sends an idempotent request to the API until it succeeds. A missing object counts as deleted.
func (n *node) call(method, path string, body any) {
	n.c.Helper()
	n.c.await(n.Name+" accepts "+method+" "+path, func() error { return n.request(method, path, body) })
}

func (n *node) request(method, path string, body any) error {
	code, text := n.api().Request(method, path, body)
	if code/100 == 2 || code == 404 && method == "DELETE" {
		return nil
	}
	err := fmt.Errorf("%s %s: status %d: %s", method, path, code, text)
	if code/100 == 4 {
		return fmt.Errorf("%w: %w", errBlamed, err)
	}
	return err
}

// errBlamed marks a response that tells a client not to repeat a request, although it was valid.
var errBlamed = errors.New("the broker blames the request")

func (n *node) status() (view status.Cluster, err error) {
	err = n.api().TryGet("/api/cluster", &view)
	return view, err
}

// healthy waits until all members vote, have intact data and follow one leader, which it returns.
// A standalone member is its own leader.
func (c *campaign) healthy() (leader *node) {
	c.Helper()
	if n := c.members[0]; !n.clustered() {
		n.call("GET", "/api/overview", nil)
		return n
	}
	c.await("the cluster is healthy", func() error {
		leader = nil
		var first status.Cluster
		for i, n := range c.members {
			view, err := n.status()
			if err != nil {
				return err
			}
			if i == 0 {
				first = view
			}
			for _, member := range view.Nodes {
				if !member.Healthy() || member.Damaged > 0 || member.Drained {
					return fmt.Errorf("%s reports %+v", n.Name, member)
				}
			}
			if !view.Serving || view.Leader != first.Leader || len(view.Nodes) != len(c.members) {
				return fmt.Errorf("%s reports %d nodes and the leader %q, serving: %t", n.Name, len(view.Nodes), view.Leader, view.Serving)
			}
			if view.Leader == n.Name {
				leader = n
			}
		}
		if leader == nil {
			return fmt.Errorf("the leader %s is not a member", first.Leader)
		}
		return nil
	})
	return leader
}

func (c *campaign) promote(n *node) {
	for c.healthy() != n {
		c.firemq("cluster", "transfer", n.Name, "--url", n.url("http", "http"))
	}
}

// others returns the members except n.
func (c *campaign) others(n *node) []*node {
	return slices.DeleteFunc(slices.Clone(c.members), func(member *node) bool { return member == n })
}

// automaticVersion is the cluster version after an upgrade of nodes with --trash-keep.
const automaticVersion = 10

// upgrade replaces the binary of one broker after the other, under load. While the releases are
// mixed, each of them leads and is killed.
func (c *campaign) upgrade() {
	last := c.members[len(c.members)-1]
	for _, n := range c.allNodes() {
		n.Options.Binary = brokertest.Binary(c)
		if !n.up {
			continue
		}
		c.note("upgrade %s", n.Name)
		n.stop()
		n.start()
		if !n.clustered() || n == last {
			continue
		}
		for _, leader := range []*node{n, last} {
			c.promote(leader)
			c.awaitConfirms()
			c.note("kill the leader %s", leader.Name)
			leader.kill()
			c.awaitConfirms()
			leader.start()
		}
		c.promote(last) // its stop is then a handover from the previous release
	}
	c.await("the cluster version has risen", func() error {
		view, err := c.members[0].status()
		if err == nil && view.Version != automaticVersion {
			return fmt.Errorf("the version is %d", view.Version)
		}
		return err
	})
	c.checkService()
}
