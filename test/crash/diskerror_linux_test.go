package crash

import (
	"flag"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

var errorMessages = flag.Int("error-messages", 50, "messages in each commit that TestFailedWrite lets fail")

// A device fails one write of a commit, and the broker exits. It starts again without a reboot, so
// the page cache has a commit that the disk lacks. It then confirms more messages, and the power fails.

func TestFailedWriteAsRoot(t *testing.T)           { failWrites(t, 1) }
func TestFailedWriteOnAllNodesAsRoot(t *testing.T) { failWrites(t, 3) }

func failWrites(t *testing.T, nodes int) {
	if !brokertest.Isolate(t) {
		return
	}
	for _, scenario := range []struct {
		name string
		run  func(*faultyHosts)
	}{
		{"dead letters", (*faultyHosts).rejectMessages},
		{"deduplicated retry", (*faultyHosts).retryPublishes},
		{"transaction", (*faultyHosts).commitTransaction},
	} {
		t.Run(scenario.name, func(t *testing.T) { scenario.run(newFaultyHosts(t, nodes)) })
	}
}

// faultyHosts is a broker or a cluster, with ext4 on a faulty device for each node.
type faultyHosts struct {
	t       *testing.T
	nodes   brokertest.Cluster
	disks   []*brokertest.Disk
	devices []*brokertest.FaultyDevice
	bodies  []string
}

func newFaultyHosts(t *testing.T, nodes int) *faultyHosts {
	h := &faultyHosts{t: t}
	for range nodes {
		disk := brokertest.NewDisk(t, 600)
		h.disks = append(h.disks, disk)
		h.devices = append(h.devices, disk.UseFaultyDevice(t))
	}
	if nodes == 1 {
		h.nodes = brokertest.Cluster{brokertest.New(t, brokertest.Options{})}
	} else {
		h.nodes = brokertest.NewCluster(t, brokertest.Options{})
	}
	for i, node := range h.nodes {
		node.Options.Data = filepath.Join(h.disks[i].Dir, "data")
	}
	// failDuring also sends part of a body as JSON, so the bodies have no character that JSON escapes.
	for i := range *errorMessages {
		h.bodies = append(h.bodies, strings.Repeat(fmt.Sprintf("[body %05d]", i), 100))
	}
	h.start()
	return h
}

func (h *faultyHosts) start() {
	for _, node := range h.nodes {
		node.Start(h.t)
	}
}

func (h *faultyHosts) leader() *brokertest.Broker {
	if len(h.nodes) == 1 {
		return h.nodes[0]
	}
	return h.nodes.Leader(h.t)
}

func (h *faultyHosts) channel() *amqp.Channel {
	_, ch := dial(h.t, h.leader().AMQPURL)
	return ch
}

func (h *faultyHosts) declare(queue string, arguments amqp.Table) {
	must.Get(h.channel().QueueDeclare(queue, true, false, false, false, arguments))(h.t)
}

// send publishes each body with a key of its own, and ignores errors.
func (h *faultyHosts) send(ch *amqp.Channel, queue string) (confirms []*amqp.DeferredConfirmation) {
	for i, body := range h.bodies {
		confirm, err := ch.PublishWithDeferredConfirm("", queue, false, false, amqp.Publishing{
			DeliveryMode: amqp.Persistent, Body: []byte(body), Headers: amqp.Table{"x-deduplication-header": fmt.Sprint(i)},
		})
		if err != nil {
			break
		}
		confirms = append(confirms, confirm)
	}
	return confirms
}

func (h *faultyHosts) store(queue string) {
	ch := h.channel()
	must.Succeed(h.t, ch.Confirm(false))
	confirms := h.send(ch, queue)
	if len(confirms) != len(h.bodies) || slices.ContainsFunc(confirms, func(c *amqp.DeferredConfirmation) bool { return !c.Wait() }) {
		h.t.Fatalf("%s has not confirmed all messages", queue)
	}
}

// failDuring lets each device fail the next write of the middle body, which action causes. It starts
// the nodes again as they exit.
func (h *faultyHosts) failDuring(action func()) {
	if len(h.nodes) > 1 { // otherwise the checkpoint of earlier messages could be the write that fails
		brokertest.Shell(h.t, "for disk; do sync -f $disk; done", h.disks[0].Dir, h.disks[1].Dir, h.disks[2].Dir)
	}
	marker := h.bodies[len(h.bodies)/2][:24]
	for _, device := range h.devices {
		device.FailWrite(marker)
	}
	action()
	waiting := slices.Clone(h.nodes)
	must.Eventually(h.t, "each node stops after its disk error", func() bool {
		waiting = slices.DeleteFunc(waiting, func(node *brokertest.Broker) bool {
			if node.Running() {
				return false
			}
			node.Fails(h.t, time.Second)
			mentions(h.t, node.Output(), "input/output error")
			node.Start(h.t)
			return true
		})
		// The leader can exit before it has sent the commit, and a follower then needs another one.
		if len(waiting) > 0 && len(waiting) < len(h.nodes) && slices.ContainsFunc(h.devices, (*brokertest.FaultyDevice).Armed) {
			waiting[0].API.Request("PUT", "/api/global-parameters/marker", map[string]string{"value": marker})
		}
		return len(waiting) == 0
	})
}

// losePower first stores other messages, whose commits follow the one that failed.
func (h *faultyHosts) losePower() {
	h.declare("later", nil)
	h.store("later")
	for _, node := range h.nodes {
		node.Kill()
	}
	for _, disk := range h.disks {
		disk.CutPower(h.t)
	}
	h.start()
	for _, node := range h.nodes {
		if log := node.Output(); strings.Contains(log, "damage") {
			h.t.Fatalf("a healthy disk has damage:\n%s", log)
		}
	}
	h.expect("later", h.bodies)
	report := h.leader().API.Call(h.t, "GET", "/api/health/report", nil)
	if strings.Contains(report, "damaged") || strings.Contains(report, "corrupt") {
		h.t.Errorf("the health report has a loss: %s", report)
	}
}

// take returns the bodies in a queue, and leaves them there unacknowledged.
func (h *faultyHosts) take(ch *amqp.Channel, queue string) (bodies []string, lastTag uint64) {
	for {
		d, ok, err := ch.Get(queue, false)
		must.Succeed(h.t, err)
		if !ok {
			return bodies, lastTag
		}
		bodies = append(bodies, string(d.Body))
		lastTag = d.DeliveryTag
	}
}

func (h *faultyHosts) content(queue string) []string {
	ch := h.channel()
	defer ch.Close()
	bodies, _ := h.take(ch, queue)
	return bodies
}

func (h *faultyHosts) expect(queue string, want []string) {
	h.t.Helper()
	if got := h.content(queue); !slices.Equal(got, want) {
		h.t.Errorf("%s has %d messages, want %d in their order", queue, len(got), len(want))
	}
}

// The originals were synced before the error, so a move that is taken for committed would lose them.
func (h *faultyHosts) rejectMessages() {
	h.declare("dst", nil)
	h.declare("src", amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dst"})
	h.store("src")
	ch := h.channel()
	_, lastTag := h.take(ch, "src")
	h.failDuring(func() { must.Succeed(h.t, ch.Nack(lastTag, true, false)) })
	h.losePower()
	found := slices.Concat(h.content("dst"), h.content("src"))
	slices.Sort(found)
	if found = slices.Compact(found); !slices.Equal(found, h.bodies) {
		h.t.Errorf("%d of %d confirmed messages are left", len(found), len(h.bodies))
	}
}

// The retry is confirmed as a duplicate of the message in the failed commit.
func (h *faultyHosts) retryPublishes() {
	h.declare("unique", amqp.Table{"x-message-deduplication": true})
	ch := h.channel()
	must.Succeed(h.t, ch.Confirm(false))
	h.failDuring(func() { h.send(ch, "unique") })
	h.store("unique")
	h.losePower()
	h.expect("unique", h.bodies)
}

// The transaction was not confirmed, so it may be lost. If the start shows it, it must stay.
func (h *faultyHosts) commitTransaction() {
	h.declare("first", nil)
	h.declare("second", nil)
	ch := h.channel()
	must.Succeed(h.t, ch.Tx())
	h.send(ch, "first")
	h.send(ch, "second")
	h.failDuring(func() {
		if ch.TxCommit() == nil {
			h.t.Fatal("the transaction was confirmed without its fsync")
		}
	})
	shown := h.content("first")
	if len(shown) > 0 {
		shown = h.bodies
	}
	h.expect("second", shown)
	h.losePower()
	h.expect("first", shown)
	h.expect("second", shown)
}
