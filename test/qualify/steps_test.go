//go:build linux

package qualify

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"syscall"

	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
)

// step is something that happens in a round. The brokers run before and after it.
type step struct {
	name  string
	count int // in each round
	run   func(*round)
}

var steps = []step{
	{"the operator removes messages", 4, (*round).removeMessages},
	{"the operator undoes a removal", 2, (*round).undo},
	{"the operator undoes a removal in little space", 2, (*round).undoInLittleSpace},
	{"the operator moves or imports messages", 2, (*round).transferMessages},
	{"the operator changes a limit", 1, (*round).changeLimit},
	{"the operator closes the connections", 1, (*round).closeConnections},
	{"the operator deletes a vhost, and restores it", 1, (*round).deleteVHost},
	{"the operator follows the advice of diagnose", 2, (*round).followAdvice},
	{"a rule removes messages", 2, (*round).removeByRule},
	{"a burst passes through dead-letter queues", 1, (*round).burst},
	{"a user with few permissions", 1, (*round).trespass},
	{"a user with a Kafka Deny", 1, (*round).trespassOnTopic},
	{"the memory limit falls below the usage", 1, (*round).lowerMemoryLimit},
	{"a client closes as soon as it has sent", 2, (*round).publishAndClose},
	{"the consumers of a vhost stop", 1, (*round).stopConsumers},
	{"another program fills the disks", 1, func(r *round) { r.fillDisks(0) }},
	{"another program takes most of the disks", 3, func(r *round) { r.fillDisks(150 + r.rng.Int64N(250)) }},
	{"a fault", 4, (*round).injectFault},
}

func (r *round) shuffledSteps() (list []step) {
	for _, s := range steps {
		for range s.count {
			list = append(list, s)
		}
	}
	r.rng.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	return list
}

var crowdedFaults = []fault{
	{name: "kill", inject: kill},
	{name: "power loss", inject: losePower},
	{name: "power loss on all nodes", inject: onAll(losePower)},
	{name: "terminate", inject: terminate},
	{name: "failed writes on all nodes", inject: failAllWrites},
}

// On a full disk, a stop cannot write its last data and may exit with 1, and no write can fail.
var fullDiskFaults = append(crowdedFaults[:3:3], fault{name: "terminate", inject: func(c *campaign, n *node) func() {
	n.up = false
	n.Signal(syscall.SIGTERM)
	if status := n.Wait(c); status > 1 {
		c.Fatalf("%s exited with status %d", n.Name, status)
	}
	return n.start
}})

func (r *round) injectFault() {
	faults := crowdedFaults
	if r.disksFull {
		faults = fullDiskFaults
	}
	heal := pick(r.campaign, faults...).start(r.campaign, r.healthy())
	r.hold(longestFault)
	heal()
	r.restarts += 3 // a failed write takes that many
}

// fillDisks lasts until a step needs space.
func (r *round) fillDisks(freeMiB int64) {
	r.releaseDisks()
	r.note("  %d MiB are free", freeMiB)
	r.beginScarcity()
	r.disksFull = freeMiB == 0
	var releases []func()
	for _, n := range r.members {
		releases = append(releases, n.disk.Fill(r, freeMiB<<20))
	}
	r.freeDisks = sequence(releases...)
	if r.disksFull {
		r.awaitAlarm()
	}
	r.hold(longestFault)
}

func (r *round) releaseDisks() {
	if r.freeDisks != nil {
		r.note("  the disks are freed")
		r.freeDisks()
		r.freeDisks, r.disksFull = nil, false
		r.endScarcity()
	}
}

// pausePublishersOnFilledDisks keeps them from taking the space of the trash, which would rightly evict
// messages that the caller has just counted. The pause also ends when the disks are freed.
func (r *round) pausePublishersOnFilledDisks() (resume func()) {
	if r.freeDisks == nil {
		return func() {}
	}
	r.load.publishers.stop(r)
	resume = sync.OnceFunc(func() { r.load.publishers.resume(r) })
	r.freeDisks = sequence(r.freeDisks, resume)
	return resume
}

// beginScarcity precedes a shortage that no vhost has caused, and that may therefore affect all.
func (r *round) beginScarcity() {
	r.scarce.Store(true)
	r.shortages++
}

func (r *round) awaitAlarm() {
	r.await("an alarm is raised", func() error {
		if status, _ := r.healthy().api().Request("GET", "/api/health/checks/alarms", nil); status != 503 {
			return fmt.Errorf("the health check has the status %d", status)
		}
		return nil
	})
}

func (r *round) endScarcity() {
	r.healthy().call("GET", "/api/health/checks/alarms", nil)
	r.checkIsolation()
	r.scarce.Store(false)
}

func (r *round) changeLimit() {
	pick(r.campaign, r.noisy...).setLimit("max-bytes", pick(r.campaign, 1, 2, 4, 8)<<20)
}

func (r *round) closeConnections() {
	r.healthy().call("DELETE", "/api/connections/username/"+user, nil)
}

// stopConsumers lets the vhost fill, so that its consumers start in a full one.
func (r *round) stopConsumers() {
	r.releaseDisks()
	t := pick(r.campaign, r.noisy...)
	t.consumers.stop(r)
	filler := t.newLaneWithoutConsumer(false)
	filler.source.padding = fmt.Sprintf("%*s", maxPadding, "x")
	t.declare(filler.entry, nil)
	t.startLane(filler, publishAMQP)
	r.await("the vhost is full", func() error {
		var usage struct{ Limits []struct{ Name, Reached any } }
		err := r.healthy().api().TryGet(t.path("usage", ""), &usage)
		for _, l := range usage.Limits {
			if l.Name == "max-bytes" && l.Reached == true {
				return nil
			}
		}
		return errors.Join(err, fmt.Errorf("its limits are %v", usage.Limits))
	})
	r.await("report: diagnose names the full vhost", func() error { return t.expectFinding("vhost-limit-reached") })
	t.resumeConsumers()
	t.consumers.run(filler.name, t.nodes, consumeAMQP(filler.entry, filler.sink))
}

// burst sends more than the broker's timers and publishers can dead-letter at one time.
func (r *round) burst() {
	r.releaseDisks()
	l := r.archival.newLane()
	for range 1 + r.rng.IntN(2) {
		if s := pick(r.campaign, orderedStages...); r.has(s.feature) {
			l.addStage(s)
		}
	}
	l.bind(loadExchange, l.entry, l.source.routingKey())
	l.publishWithinLimit(l.source.take(pick(r.campaign, 2000, 6000, 12000)))
	r.load.readAll(nil, nil, nil, l.sink)
}

// lowerMemoryLimit raises the memory alarm on one node for a while, and so shrinks the trash's index.
func (r *round) lowerMemoryLimit() {
	r.releaseDisks()
	n := r.healthy()
	setLimit := func(limit string) {
		r.rabbitTool(n, "rabbitmqctl", "set_vm_memory_high_watermark", "absolute", limit)
	}
	r.beginScarcity()
	setLimit("8MiB")
	r.awaitAlarm()
	r.hold(longestFault)
	setLimit(fmt.Sprint(r.memoryLimit))
	r.endScarcity()
}

// publishAndClose sends more than the vhost's rate allows, without confirms. No fault follows until all
// messages have arrived, so the clean close promises as much as a confirm.
func (r *round) publishAndClose() {
	if !r.has("clients that close") {
		return
	}
	r.releaseDisks()
	l := r.metered.newLane()
	l.bind(loadExchange, l.entry, l.source.routingKey())
	messages := l.source.take(400)
	overMQTT := mqttSession{id: l.name, pinger: noPings{}}.use(func(ctx context.Context, c *paho.Client, _ bool) error {
		for _, m := range messages {
			if _, err := c.Publish(ctx, &paho.Publish{Topic: "load/" + l.name, Payload: m.body()}); err != nil {
				return err
			}
		}
		return c.Disconnect(&paho.Disconnect{})
	})
	overAMQP := onChannel(func(_ context.Context, ch *amqp.Channel) error { return sendAMQP(ch, messages) })
	ctx, cancel := context.WithTimeout(r.Context(), *patience)
	err := pick(r.campaign, overMQTT, overAMQP)(ctx, pick(r.campaign, l.nodes...))
	cancel()
	must.Succeed(r, err)
	confirm(messages...)
	r.load.readAll(nil, nil, nil, l.sink)
}

// noPings replaces a pinger whose first ping is due at once. A client that closes with an unread
// response resets its connection itself.
type noPings struct{ paho.Pinger }

func (noPings) Run(context.Context, net.Conn, uint16) error { return nil }
func (noPings) PacketSent()                                 {}
func (noPings) PacketReceived()                             {}
func (noPings) PingResp()                                   {}
