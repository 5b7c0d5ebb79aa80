//go:build linux

package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/test/internal/brokertest"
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

// connectHosts gives each node a host of its own. The test must be isolated.
func (c *cluster) connectHosts() {
	for i, host := range brokertest.NewHosts(c.t, "a", "b", "c") {
		c.nodes[i].host, c.nodes[i].prefix = host.IP, host.Prefix
	}
}

func TestGuestIsLocalToTheEntryNodeAsRoot(t *testing.T) {
	if !brokertest.Isolate(t) {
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
