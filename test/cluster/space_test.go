//go:build linux

package cluster

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
	"github.com/firemq/firemq/test/internal/rawstream"
)

// mountDisks gives each node a tmpfs. The test must be isolated.
func (c *cluster) mountDisks(mib int) *cluster {
	for _, n := range c.nodes {
		brokertest.Shell(c.t, "mkdir $1; mount -t tmpfs -o size=$2 none $1", n.data, fmt.Sprint(mib, "m"))
		c.t.Cleanup(func() { brokertest.Shell(c.t, "umount -l $1", n.data) })
	}
	return c
}

// setFree resizes the node's tmpfs, which has the effect of a filler file without its memory.
func (n *node) setFree(mib int) {
	n.c.await("the disk of "+n.name+" is resized", func() bool { // fails if the node writes meanwhile
		var fs syscall.Statfs_t
		must.Succeed(n.c.t, syscall.Statfs(n.data, &fs))
		size := int64(fs.Blocks-fs.Bfree)*fs.Frsize + int64(mib)<<20
		return syscall.Mount("none", n.data, "tmpfs", syscall.MS_REMOUNT, fmt.Sprint("size=", size)) == nil
	})
}

// setFree returns when every node has reported its new free space to the leader.
func (c *cluster) setFree(mib int) {
	for _, n := range c.nodes {
		n.setFree(mib)
	}
	c.await("the free space is reported", func() bool {
		for _, x := range c.nodes[0].status().Nodes {
			if x.DiskFree > int64(mib+64)<<20 {
				return false
			}
		}
		return true
	})
}

// awaitRunning is await, but fails at once if a node exits.
func (c *cluster) awaitRunning(what string, done func() bool) {
	c.t.Helper()
	c.await(what, func() bool {
		for _, n := range c.nodes {
			if !n.process.Running() {
				c.t.Fatalf("node %s exited with status %d before %s", n.name, n.process.Wait(c.t), what)
			}
		}
		return done()
	})
}

// logged counts a text in the logs of all nodes.
func (c *cluster) logged(text string) (count int) {
	for _, n := range c.nodes {
		count += strings.Count(n.output(), text)
	}
	return count
}

// declare creates a durable queue, and binds it to amq.fanout if bound is set.
func (n *node) declare(name string, bound bool, args amqp.Table) {
	n.retry(func(ch *amqp.Channel) error {
		_, err := ch.QueueDeclare(name, true, false, false, false, args)
		if err == nil && bound {
			err = ch.QueueBind(name, "", "amq.fanout", false, nil)
		}
		return err
	})
}

func (n *node) length(queue string) (count int) {
	n.retry(func(ch *amqp.Channel) error {
		q, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
		count = q.Messages
		return err
	})
	return count
}

// checkOperable consumes, purges and deletes the queue of a store. Each step needs a commit.
func (n *node) checkOperable(queue string) {
	n.retry(func(ch *amqp.Channel) error {
		_, _, err := ch.Get(queue, true)
		_, purgeErr := ch.QueuePurge(queue, false)
		return errors.Join(err, purgeErr)
	})
	n.retry(func(ch *amqp.Channel) error {
		_, err := ch.QueueDelete(queue, false, false, false)
		return err
	})
}

var (
	quorumQueue = amqp.Table{"x-queue-type": "quorum"}
	streamQueue = amqp.Table{"x-queue-type": "stream"}
)

// forClusterAndStandalone runs a test on both kinds of broker. An election would interrupt the
// publishes that these tests count, so the timeout is long.
func forClusterAndStandalone(t *testing.T, test func(*testing.T, *cluster)) {
	if brokertest.Isolate(t) {
		t.Run("cluster", func(t *testing.T) { test(t, newCluster(t).mountDisks(1500).start()) })
		t.Run("standalone", func(t *testing.T) { test(t, newSingle(t).mountDisks(1500).start()) })
	}
}

func TestDeadLettersWaitForDiskSpaceAsRoot(t *testing.T) {
	forClusterAndStandalone(t, func(t *testing.T, c *cluster) {
		const count = 1200
		n := c.nodes[0]
		n.declare("source", false, amqp.Table{"x-dead-letter-exchange": "amq.fanout"})
		n.declare("dead", true, quorumQueue)
		n.declare("archive", true, streamQueue)
		n.store("before", 100)
		n.store("after", 100)
		must.Succeed(t, withChannel(t.Context(), n.url(), func(ch *amqp.Channel) (err error) {
			for i := 0; i < count && err == nil; i++ {
				err = publish(ch, "source", append(fmt.Appendf(nil, "%4d", i), make([]byte, 256<<10)...))
			}
			return err
		}))
		c.setFree(200)
		n.api("PUT", "/policies/%2F/short", `{"pattern": "^source$", "definition": {"max-length": 1}}`, nil)
		c.awaitRunning("dead letters wait", func() bool { return c.logged("cannot forward dead letter") > 0 })
		n.checkOperable("before")

		for _, n := range c.nodes {
			n.kill()
		}
		c.start()
		n.checkOperable("after")
		if got := n.length("dead"); got >= count-1 {
			t.Fatalf("all %d dead letters fit, so the test proves nothing", got)
		}
		for _, n := range c.nodes {
			n.setFree(1500)
		}
		next := 0
		must.Succeed(t, withChannel(t.Context(), n.url(), func(ch *amqp.Channel) error {
			c.awaitRunning("all dead letters arrive", func() bool {
				for d, ok, _ := ch.Get("dead", true); ok; d, ok, _ = ch.Get("dead", true) {
					var number int
					fmt.Sscan(string(d.Body[:4]), &number)
					if number > next { // the kill can repeat a dead letter
						t.Fatalf("got dead letter %d, want %d", number, next)
					}
					next = max(next, number+1)
				}
				return next == count-1
			})
			return nil
		}))
		c.await("the stream has them too", func() bool { return n.length("archive") >= count-1 })
		if c.logged("journal stalled") > 0 {
			t.Error("the journal stalled")
		}
	})
}

// The oldest segments are full of live messages, so a purge frees space only through compaction.
func TestPurgeFreesAFullDiskAsRoot(t *testing.T) {
	forClusterAndStandalone(t, func(t *testing.T, c *cluster) {
		n := c.nodes[0]
		fill := func(queue string, mib int) {
			n.declare(queue, false, nil)
			must.Succeed(t, withChannel(t.Context(), n.url(), func(ch *amqp.Channel) (err error) {
				for i := 0; i < mib && err == nil; i++ {
					err = publish(ch, queue, make([]byte, 1<<20))
				}
				return err
			}))
		}
		fill("kept", 40)
		fill("purged", 200)
		if len(c.nodes) > 1 {
			c.setFree(128) // all of it is headroom
		} else {
			c.setFree(8)
		}
		c.await("the alarm begins", func() bool { return c.logged("disk alarm:") > 0 })
		n.checkOperable("purged")
		n.store("next", 10<<20)(n)
		if got := n.length("kept"); got != 40 {
			t.Errorf("%d of 40 messages are left", got)
		}
	})
}

func TestWideFanoutBlocksOnlyItsPublisherAsRoot(t *testing.T) {
	forClusterAndStandalone(t, func(t *testing.T, c *cluster) {
		const streams = 20
		n := c.nodes[0]
		for i := range streams {
			n.declare(fmt.Sprint("s", i), true, streamQueue)
		}
		c.setFree(200)
		conn, err := amqp.Dial(n.url())
		must.Succeed(t, err)
		defer conn.CloseDeadline(time.Now())
		blocked := conn.NotifyBlocked(make(chan amqp.Blocking, 100))
		ch, err := conn.Channel()
		must.Succeed(t, errors.Join(err, ch.Confirm(false)))
		confirm, err := ch.PublishWithDeferredConfirm("amq.fanout", "", false, false, amqp.Publishing{Body: make([]byte, 16<<20)})
		must.Succeed(t, err)
		c.awaitRunning("the publisher is blocked", func() bool { return len(blocked) > 0 })
		if c.logged("journal stalled") > 0 {
			t.Fatal("the journal stalled")
		}
		n.store("other", 1000)(n)
		n.checkOperable("other")
		for i := range streams - 1 {
			n.api("DELETE", fmt.Sprint("/queues/%2F/s", i+1), "", nil)
		}
		if !acknowledged(ch, confirm) || n.length("s0") != 1 {
			t.Error("the message was not stored after its fan-out had shrunk")
		}
		c.awaitRunning("the publisher is unblocked", func() bool { return len(blocked) > 1 })
	})
}

// The disk limit is off, so only the lack of credit makes the writers wait. Without fsync the journal
// preallocates nothing, which keeps the free space constant.
func TestEveryProtocolWaitsForDiskSpaceAsRoot(t *testing.T) {
	if !brokertest.Isolate(t) {
		return
	}
	c := newSingle(t).mountDisks(500)
	n, stomp, fire := c.nodes[0], c.port(), c.port()
	n.listenForAll()
	n.start("--disk-free-limit=0", "--fsync=false", "--stomp", n.address(stomp), "--fire", n.address(fire))
	n.declare("q", true, quorumQueue)
	n.declare("events", false, streamQueue)
	n.retry(func(ch *amqp.Channel) error { return ch.QueueBind("q", "once", "amq.topic", false, nil) })
	n.setFree(4)
	c.await("an HTTP publish is refused", func() bool {
		const body = `{"routing_key": "events", "payload": "", "payload_encoding": "string", "properties": {}}`
		return n.api("POST", "/exchanges/%2F/amq.default/publish", body, nil) == http.StatusServiceUnavailable
	})
	before := n.length("events")
	ledger := rawstream.Ledger{Stream: "events"}
	writers := map[string]func() error{
		"AMQP": func() error {
			return withChannel(t.Context(), n.url(), func(ch *amqp.Channel) error { return publish(ch, "q", nil) })
		},
		"AMQP transaction": func() error {
			return withChannel(t.Context(), n.url(), func(ch *amqp.Channel) error {
				return errors.Join(ch.Tx(), ch.Publish("", "q", false, false, amqp.Publishing{}), ch.TxCommit())
			})
		},
		"AMQP 1.0": func() error { return n.sendAMQP10("/queues/q") },
		"FireMQ protocol": func() error {
			return n.command(brokertest.Binary(t), "pub", "--url", "fire://app:app@"+n.address(fire), "amq.fanout", "key", "body").Run()
		},
		"STOMP transaction": func() error {
			return exchange(n.address(stomp), "CONNECT\nlogin:app\npasscode:app\n\n\x00BEGIN\ntransaction:t\n\n\x00"+
				"SEND\ndestination:/amq/queue/q\ntransaction:t\n\n\x00COMMIT\ntransaction:t\nreceipt:done\n\n\x00", "receipt-id:done")
		},
		"MQTT QoS 2":    func() error { return exchange(n.address(n.mqtt), mqttConnect+mqttPublish(0x34, "once"), mqttReceived) },
		"MQTT retained": func() error { return n.retain("kept") },
		"stream protocol": func() error {
			return ledger.Append(rawstream.Dial(n.address(n.stream), "app"), func() bool { return ledger.Confirmed == 0 })
		},
	}
	results := make(chan error, len(writers))
	for name, write := range writers {
		go func() {
			if err := write(); err != nil {
				results <- fmt.Errorf("%s: %w", name, err)
			} else {
				results <- nil
			}
		}()
	}
	c.await("all writers are blocked", func() bool {
		return len(results) > 0 || c.logged("no space left for a publish") >= len(writers)
	})
	if len(results) > 0 {
		t.Fatalf("a writer finished without disk space: %v", <-results)
	}
	n.setFree(500)
	for range writers {
		must.Succeed(t, <-results)
	}
	if queued, streamed := n.length("q"), n.length("events")-before; queued != 6 || streamed != int(ledger.Confirmed) {
		t.Errorf("%d messages are in the queue and %d in the stream", queued, streamed)
	}
	must.Succeed(t, n.checkRetained([]string{"kept"}))
}

func (n *node) sendAMQP10(address string) error {
	ctx := n.c.t.Context()
	conn, err := amqp10.Dial(ctx, n.url(), nil)
	if err != nil {
		return err
	}
	defer conn.Close()
	session, err := conn.NewSession(ctx, nil)
	if err != nil {
		return err
	}
	sender, err := session.NewSender(ctx, address, nil)
	if err != nil {
		return err
	}
	return sender.Send(ctx, amqp10.NewMessage([]byte("body")), nil)
}

// exchange sends raw bytes and reads until the response has contained each wanted text.
func exchange(address, request string, wanted ...string) error {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(patience))
	_, err = io.WriteString(conn, request)
	response, buffer := "", make([]byte, 64<<10)
	for _, text := range wanted {
		for !strings.Contains(response, text) {
			if err != nil {
				return fmt.Errorf("no %q in the response: %w", text, err)
			}
			var n int
			n, err = conn.Read(buffer)
			response += string(buffer[:n])
		}
	}
	return nil
}

func TestDiskAlarmIsLocalToItsNode(t *testing.T) {
	t.Parallel()
	c := newCluster(t).start()
	nodes := c.healthy()
	leader, low := nodes[0], nodes[1]
	leader.declare("q", false, nil)
	low.stop()
	low.start("--disk-free-limit=1000000GB")
	c.await("publishers are blocked", func() bool {
		const body = `{"routing_key": "q", "payload": "", "payload_encoding": "string", "properties": {}}`
		var refusal struct{ Reason string }
		leader.api("POST", "/exchanges/%2F/amq.default/publish", body, &refusal)
		return strings.Contains(refusal.Reason, "publishing is blocked")
	})
	for _, n := range c.healthy() {
		local := n.api("GET", "/health/checks/local-alarms", "", nil) == http.StatusServiceUnavailable
		if local != (n == low) {
			t.Errorf("node %s has a local alarm: %t", n.name, local)
		}
		var check struct{ Alarms []struct{ Node string } }
		n.api("GET", "/health/checks/alarms", "", &check)
		if len(check.Alarms) != 1 || !strings.HasSuffix(check.Alarms[0].Node, "@"+low.name) {
			t.Errorf("node %s reports the cluster's alarms as %+v", n.name, check.Alarms)
		}
	}
	var list []struct {
		Name  string
		Alarm bool `json:"disk_free_alarm"`
	}
	leader.api("GET", "/nodes", "", &list)
	for _, x := range list {
		if len(list) != len(nodes) || x.Alarm != strings.HasSuffix(x.Name, "@"+low.name) {
			t.Errorf("/api/nodes has %+v", list)
		}
	}
}
