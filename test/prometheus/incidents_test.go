package prometheus

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

var unscaled = flag.Bool("unscaled", false, "run TestInteropIncidents with the shipped durations, in about 12 minutes")

// incidentAlerts selects all alerts about queues, groups and data.
const incidentAlerts = `ALERTS{alertstate="firing", signal!=""}`

// TestInteropIncidents causes the common incidents at once, kills the leader, and applies the fixes.
func TestInteropIncidents(t *testing.T) {
	t.Parallel()
	// The broker's own timers are not shortened, and it needs 30 seconds to recognize a poison message.
	interval, settled := 2*time.Second, 55
	rules := strings.NewReplacer(warmUp, "firemq_serving_seconds > 50", "for: 3m", "for: 10s", "for: 2m", "for: 10s").Replace(rulesText(t))
	if *unscaled {
		interval, settled, rules = 15*time.Second, 300, rulesText(t)
	}
	c := brokertest.StartCluster(t, brokertest.Options{Listeners: []string{"kafka"}})
	loseMessage(t, c)
	leader := c.Leader(t)
	causeIncidents(t, leader)
	startConsumers(t, leader)
	p := startPrometheusWith(t, rules, interval, c)
	want := []string{
		"FireMQCriticalFinding journal-damaged", "FireMQKafkaGroupLagging billing", "FireMQPoisonMessage poison",
		"FireMQQueueStalled hung", "FireMQQueueStalled paused", "FireMQQueueStalled poison",
	}
	p.awaitIncidents(t, nil, want)
	allFiring := time.Now()
	p.await(t, `count(firemq_health_findings{code="journal-damaged"}) == 3`)
	reports(t, leader, "consumer-stuck", `^Consumer 'hung-worker'`)
	reports(t, leader, "redelivered-without-end", `sequence number \d+ has`)

	leader.Kill()
	leader = c.Leader(t)
	hung := startConsumers(t, leader)
	served := fmt.Sprintf(`firemq_serving_seconds{instance=%q} > %d`, strings.TrimPrefix(leader.HTTPURL, "http://"), settled)
	must.Succeed(t, must.Poll(time.Second, 10*time.Minute, func() error {
		if got := p.incidents(t); !slices.Equal(got, want) {
			t.Fatalf("alerts during the failover: %q", got)
		}
		if why := p.check(expectation{expr: served}); why != "" {
			return fmt.Errorf("%s: %s", served, why)
		}
		return nil
	}))
	t.Logf("all alerts kept firing for %.0f s", time.Since(allFiring).Seconds())
	reports(t, leader, "kafka-group-lagging", `15000, in partition 0 of topic 'events'`)

	go settle(hung)
	leader.API.Call(t, "PUT", "/api/queues/%2F/paused/resume", nil)
	leader.API.Call(t, "PUT", "/api/policies/%2F/poison", map[string]any{"pattern": "^poison$", "definition": map[string]any{"delivery-limit": 3}})
	leader.API.Call(t, "DELETE", "/api/losses", nil)
	(&site{Broker: leader}).commitOffset(t, "billing", "events", 15_000)
	p.awaitIncidents(t, want, nil)

	// A further series would be a false alarm, or an alert whose labels changed with the leader.
	if all := must.Get(p.series("count_over_time(" + incidentAlerts + "[1h])"))(t); len(all) != len(want) {
		t.Errorf("alerts of the whole test: %v", all)
	}
}

// incidents returns the names and objects of the firing alerts, in order.
func (p *prometheus) incidents(t *testing.T) (list []string) {
	t.Helper()
	for _, a := range must.Get(p.series(incidentAlerts))(t) {
		list = append(list, a["alertname"]+" "+a["queue"]+a["group"]+a["code"])
	}
	slices.Sort(list)
	return list
}

// awaitIncidents allows the promised five minutes, and logs when each alert starts or ends.
func (p *prometheus) awaitIncidents(t *testing.T, before, want []string) {
	t.Helper()
	began := time.Now()
	p.await(t, "up")
	must.Succeed(t, must.Poll(time.Second, 5*time.Minute-time.Since(began), func() error {
		now := p.incidents(t)
		for _, alert := range slices.Concat(before, now) {
			if firing := slices.Contains(now, alert); firing != slices.Contains(before, alert) {
				t.Logf("%3.0f s: %s: firing=%t", time.Since(began).Seconds(), alert, firing)
			}
		}
		before = now
		if !slices.Equal(now, want) {
			return fmt.Errorf("alerts %q, want %q", now, want)
		}
		return nil
	}))
}

// store publishes persistent messages and waits for their confirms.
func store(t *testing.T, ch *amqp.Channel, queue string, bodies ...string) {
	t.Helper()
	must.Succeed(t, ch.Confirm(false))
	for _, body := range bodies {
		message := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte(body)}
		if !must.Get(ch.PublishWithDeferredConfirm("", queue, false, false, message))(t).Wait() {
			t.Fatalf("queue %s refused a message", queue)
		}
	}
}

// loseMessage damages a confirmed message on every node, and restarts the cluster.
func loseMessage(t *testing.T, c brokertest.Cluster) {
	t.Helper()
	leader, body := c.Leader(t), strings.Repeat("doomed", 1000)
	ch := channel(t, dial(t, leader.AMQPURL))
	declare(t, ch, "healthy", "quorum")
	store(t, ch, "healthy", body, "intact")
	// The indexes in the API can trail a confirm, but a majority has the entry on its disks.
	var last uint64
	for _, node := range c {
		state := brokertest.ReadRaftState(t, node.Options.Data)
		last = max(last, state.Index)
		for _, entry := range state.Entries(t) {
			last = max(last, entry.Index)
		}
	}
	for _, node := range c {
		must.Within(t, limit, "the Raft log would not restore the message", func() bool {
			return brokertest.ReadRaftState(t, node.Options.Data).Index >= last
		})
	}
	for _, node := range c {
		node.Kill()
	}
	for _, node := range c {
		for _, name := range must.Get(filepath.Glob(filepath.Join(node.Options.Data, "*", "files", "*.seg")))(t) {
			content := must.Get(os.ReadFile(name))(t)
			if at := bytes.Index(content, []byte(body)); at >= 0 {
				content[at] ^= 1
				must.Succeed(t, os.WriteFile(name, content, 0o600))
			}
		}
	}
	c.Start(t)
}

// causeIncidents also leaves a dead letter, which must raise no alert.
func causeIncidents(t *testing.T, leader *brokertest.Broker) {
	t.Helper()
	ch := channel(t, dial(t, leader.AMQPURL))
	declare(t, ch, "events", "stream")
	must.Succeed(t, fill(ch, "", "events", 15_000))
	declare(t, ch, "dead", "classic")
	for _, queue := range []string{"hung", "paused", "poison"} {
		must.Get(ch.QueueDeclare(queue, true, false, false, false, amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}))(t)
		store(t, ch, queue, "rejected", queue, "waiting")
		first, _, err := ch.Get(queue, false)
		must.Succeed(t, err)
		must.Succeed(t, first.Reject(false))
	}
	leader.API.Call(t, "PUT", "/api/queues/%2F/paused/pause", nil)
	(&site{Broker: leader}).commitOffset(t, "billing", "events", 0)
}

// startConsumers returns the deliveries of the consumer that hangs. All end with their connection.
func startConsumers(t *testing.T, leader *brokertest.Broker) <-chan amqp.Delivery {
	t.Helper()
	ch := channel(t, dial(t, leader.AMQPURL))
	must.Succeed(t, ch.Qos(1, 0, false))
	consume := func(queue string) <-chan amqp.Delivery {
		return must.Get(ch.Consume(queue, queue+"-worker", false, false, false, false, nil))(t)
	}
	for _, queue := range []string{"healthy", "paused", "poison"} {
		go settle(consume(queue))
	}
	return consume("hung")
}

// settle handles ten messages per second. An error also closes deliveries.
func settle(deliveries <-chan amqp.Delivery) {
	pace := time.Tick(100 * time.Millisecond)
	for d := range deliveries {
		<-pace
		if string(d.Body) == "poison" {
			d.Nack(false, true)
		} else {
			d.Ack(false)
		}
	}
}
