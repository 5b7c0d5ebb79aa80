//go:build linux

package cluster

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/test/internal/brokertest"
	"github.com/firemq/firemq/test/internal/must"
)

var (
	faultCount = flag.Int("faults", 10, "number of faults in TestPartitionsAsRoot and TestDiskFaultsAsRoot")
	faultSeed  = flag.Uint64("seed", 1, "seed for the order and targets of the faults")
)

// fault affects the first of the nodes, and returns what undoes it.
type fault func(nodes []*node) (heal func())

var processFaults = map[string]fault{
	"kill":      func(nodes []*node) func() { nodes[0].kill(); return func() { nodes[0].start() } },
	"terminate": func(nodes []*node) func() { nodes[0].stop(); return func() { nodes[0].start() } },
	"pause": func(nodes []*node) func() {
		nodes[0].signal(syscall.SIGSTOP)
		return func() { nodes[0].signal(syscall.SIGCONT) }
	},
}

func TestFailover(t *testing.T) {
	t.Parallel()
	c := newCluster(t, quickElections).start()
	h := c.record()
	for _, inject := range processFaults {
		heal := inject(c.healthy())
		h.progress()
		heal()
	}
	nodes := c.healthy()
	for _, n := range slices.Backward(nodes) { // the followers first, and only they return
		n.kill()
	}
	nodes[1].start()
	nodes[2].start()
	h.progress()
	h.verify(nodes[1])
}

func TestMinorityPromisesNothing(t *testing.T) {
	t.Parallel()
	c := newCluster(t).start()
	nodes := c.healthy()
	nodes[0].store("full", 10)
	persistent := amqp.Publishing{DeliveryMode: amqp.Persistent}
	promises := map[string]func(*amqp.Channel) error{
		"confirm":            func(ch *amqp.Channel) error { return publish(ch, "full", nil) },
		"unroutable confirm": func(ch *amqp.Channel) error { return publish(ch, "nowhere", nil) },
		"commit": func(ch *amqp.Channel) error {
			return errors.Join(ch.Tx(), ch.Publish("", "full", false, false, persistent), ch.TxCommit())
		},
		"declare": func(ch *amqp.Channel) error { return ch.ExchangeDeclare("x", "topic", true, false, false, false, nil) },
		"get": func(ch *amqp.Channel) error {
			ch.Publish("", "empty", false, false, persistent)
			_, _, err := ch.Get("empty", true)
			return err
		},
	}
	nodes[0].retry(func(ch *amqp.Channel) error {
		ch.QueueDeclare("empty", true, false, false, false, nil)
		ch.Publish("", "empty", false, false, persistent)
		_, ok, err := ch.Get("empty", true)
		if err == nil && !ok {
			t.Error("a get missed the preceding publish")
		}
		return err
	})
	var connected, finished sync.WaitGroup
	alone := make(chan struct{})
	for name, promise := range promises {
		connected.Add(1)
		ready := sync.OnceFunc(connected.Done)
		finished.Go(func() {
			defer ready()
			withChannel(t.Context(), nodes[0].url(), func(ch *amqp.Channel) error {
				ready()
				if <-alone; promise(ch) == nil {
					t.Errorf("%s succeeded without a majority", name)
				}
				return nil
			})
		})
	}
	connected.Wait()
	nodes[1].kill()
	nodes[2].kill()
	close(alone)
	if code := nodes[0].api("PUT", "/vhosts/new", "{}", nil); code/100 == 2 {
		t.Errorf("creating a vhost without a majority: status %d", code)
	}
	finished.Wait()
	c.await("the node reports that it has no leader", func() bool {
		s := nodes[0].status()
		return s.Leader == "" && !s.Serving && len(s.Nodes) == 3
	})
}

func TestFrozenEntryNodeReleasesItsDeliveries(t *testing.T) {
	t.Parallel()
	c := newCluster(t, quickElections, "--heartbeat=1h").start()
	nodes := c.healthy()
	nodes[0].store("held", 100)
	get := func(ch *amqp.Channel) error {
		if _, ok, _ := ch.Get("held", false); !ok {
			return amqp.ErrClosed
		}
		return nil
	}
	nodes[1].retry(func(ch *amqp.Channel) (err error) {
		if err = get(ch); err == nil {
			nodes[1].signal(syscall.SIGSTOP)
			nodes[0].retry(get)
			nodes[1].kill()
		}
		return err
	})
}

// isolate runs the calling test again in private network and mount namespaces, and reports whether
// this is that run.
func isolate(t *testing.T) bool {
	if os.Getenv("CLUSTER_TEST_ISOLATED") != "" {
		shell(t, "ip link set lo up")
		return true
	}
	if out, err := exec.Command("unshare", "--net", "--mount", "ip", "link", "add", "type", "veth").CombinedOutput(); err != nil {
		t.Skipf("needs root, unshare and iproute2: %v: %s", err, out)
	}
	t.Parallel()
	cmd := exec.Command("unshare", "--net", "--mount", os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$",
		fmt.Sprint("-faults=", *faultCount), fmt.Sprint("-seed=", *faultSeed))
	cmd.Env = append(os.Environ(), "CLUSTER_TEST_ISOLATED=1", "FIREMQ_BIN="+brokertest.Binary(t))
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	must.Succeed(t, err)
	if bytes.Contains(out, []byte("--- SKIP")) {
		t.SkipNow()
	}
	return false
}

func shell(t testing.TB, script string, args ...string) {
	t.Helper()
	if out, err := exec.Command("sh", append([]string{"-ec", script, "sh"}, args...)...).CombinedOutput(); err != nil {
		t.Fatalf("%s %v: %v: %s", script, args, err, out)
	}
}

// connectHosts gives each node a network namespace with a routed link to the test's namespace.
func (c *cluster) connectHosts() {
	shell(c.t, "mount -t tmpfs none /run; echo 1 >/proc/sys/net/ipv4/ip_forward")
	for i, n := range c.nodes {
		subnet := fmt.Sprint("10.0.", i)
		n.host, n.prefix = subnet+".2", []string{"ip", "netns", "exec", n.name}
		shell(c.t, `ip netns add $1; ip link add to-$1 type veth peer name eth0 netns $1
			ip address add $2.1/24 dev to-$1; ip link set to-$1 up
			ip -n $1 address add $2.2/24 dev eth0; ip -n $1 link set eth0 up; ip -n $1 link set lo up
			ip -n $1 route add default via $2.1`, n.name, subnet)
	}
}

// drop makes the router silently discard packets. Each path is a sender and a receiver, as indexes.
// With dialing, only the connections that the sender opens are affected.
func drop(dialing bool, paths ...[2]int) fault {
	return func(nodes []*node) func() {
		change := func(verb string) {
			for _, path := range paths {
				from, to, port := nodes[path[0]], nodes[path[1]], ""
				if dialing {
					port = fmt.Sprint("dport ", to.peer)
				}
				shell(to.c.t, "ip rule $1 from $2 to $3 $4 blackhole", verb, from.host, to.host, port)
			}
		}
		change("add")
		return func() { change("del") }
	}
}

func TestPartitionsAsRoot(t *testing.T) {
	if !isolate(t) {
		return
	}
	c := newCluster(t, quickElections)
	c.connectHosts()
	h := c.start().record()
	type path = [2]int
	faults := map[string]fault{
		"isolated":       drop(false, path{0, 1}, path{0, 2}, path{1, 0}, path{2, 0}),
		"cannot send":    drop(false, path{0, 1}, path{0, 2}),
		"cannot receive": drop(false, path{1, 0}, path{2, 0}),
		"cannot accept":  drop(true, path{1, 0}, path{2, 0}),
		"one link":       drop(false, path{0, 1}),
	}
	maps.Copy(faults, processFaults)
	names, rng, counts := slices.Sorted(maps.Keys(faults)), rand.New(rand.NewPCG(*faultSeed, 0)), map[string]int{}
	for i := range *faultCount {
		if i%len(names) == 0 {
			rng.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
		}
		name, nodes := names[i%len(names)], c.healthy()
		if counts[name]++; rng.IntN(5) == 0 {
			slices.Reverse(nodes) // a follower
		}
		h.progress()
		heal := faults[name](nodes)
		// Confirms continue when a follower fails, so the fault also has a minimum duration.
		until := time.Now().Add(time.Duration(rng.IntN(1500)) * time.Millisecond)
		for h.progress(); time.Now().Before(until); {
			h.progress()
		}
		heal()
	}
	h.verify(c.healthy()[0])
	t.Log(counts)
}

func TestGuestIsLocalToTheEntryNodeAsRoot(t *testing.T) {
	if !isolate(t) {
		return
	}
	c := newCluster(t, quickElections, "--amqp=5672", "--http=15672")
	c.connectHosts()
	for _, n := range c.nodes {
		n.amqp, n.http = 5672, 15672
	}
	follower := c.start().healthy()[1]
	c.await("guest exists", func() bool {
		follower.api("PUT", "/users/guest", `{"password":"guest","tags":"administrator"}`, nil)
		return follower.api("PUT", "/permissions/%2F/guest", `{"configure":".*","write":".*","read":".*"}`, nil)/100 == 2
	})
	for _, args := range []string{"pub --url amqp://guest:guest@%s amq.topic key body", "ctl --url http://guest:guest@%s:15672 list queues"} {
		run := func(host string) ([]byte, error) {
			return follower.command(append([]string{brokertest.Binary(t)}, strings.Fields(fmt.Sprintf(args, host))...)...).CombinedOutput()
		}
		c.await("guest can use the loopback address", func() bool { _, err := run("127.0.0.1"); return err == nil })
		if out, err := run(follower.host); err == nil {
			t.Errorf("%s: guest was accepted from a remote address: %s", args, out)
		}
	}
}
