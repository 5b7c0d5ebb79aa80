package scale

import (
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
)

// waitingKinds are the ways in which a message can wait. The first is the baseline of the ratios.
var waitingKinds = []string{"delayed", "held", "classic-retry", "quorum-retry"}

// makeWait lets n messages for the queue "scale" wait. Retries are requeued in groups of the given size.
// With a group of n, all messages have the same due time, which is the result.
func (r *bench) makeWait(kind string, n, group int, delay time.Duration) (due time.Time) {
	ch := r.channel(r.dial())
	args := amqp.Table{"x-delayed-retry-type": "all", "x-delayed-retry-min": delay.Milliseconds()}
	if kind == "quorum-retry" {
		args["x-queue-type"] = "quorum"
	}
	must.Get(ch.QueueDeclare("scale", true, false, false, false, args))(r)
	if kind == "classic-retry" || kind == "quorum-retry" {
		r.fill(ch, "scale", n, amqp.Persistent, "")
		r.requeue(n, group)
		return time.Now().Add(delay)
	}
	args = amqp.Table{"x-delayed-type": "fanout"}
	if kind == "held" {
		args["x-delayed-routing"] = "when-due"
	}
	must.Succeed(r, ch.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, args))
	must.Succeed(r, ch.QueueBind("scale", "", "later", false, nil))
	due = time.Now().Add(delay)
	headers := amqp.Table{"x-delay": delay.Milliseconds()}
	if group == n {
		headers = amqp.Table{"x-delay-until": due.UnixMilli()}
	}
	r.fillWith(ch, "later", "", n, amqp.Publishing{DeliveryMode: amqp.Persistent, Headers: headers})
	return due
}

func (r *bench) requeue(n, group int) {
	ch := r.channel(r.dial())
	if group < n {
		must.Succeed(r, ch.Qos(2*group, 0, false))
	}
	deliveries := must.Get(ch.Consume("scale", "", false, false, false, false, nil))(r)
	for i := 1; i <= n; i++ {
		if d := <-deliveries; i%group == 0 {
			must.Succeed(r, d.Nack(true, true))
		}
	}
	must.Succeed(r, ch.Close())
}

// indexBytes is the memory of all queue entries, as the broker counts it.
func (r *bench) indexBytes() float64 {
	var overview struct{ Node string }
	r.broker.API.Get(r, "/api/overview", &overview)
	var node struct {
		Memory struct {
			Index float64 `json:"msg_index"`
		}
	}
	r.broker.API.Get(r, "/api/nodes/"+overview.Node+"/memory", &node)
	return node.Memory.Index
}

// Ten million messages that wait for an hour, also across a crash.
func BenchmarkWaiting(b *testing.B) {
	const n = 10_000_000
	var baseline float64
	for _, kind := range waitingKinds {
		b.Run(kind, func(b *testing.B) {
			for b.Loop() {
				r := startWithoutProbe(b)
				before := r.memory()
				r.makeWait(kind, n, 100, time.Hour)
				each := (r.memory() - before) / n
				b.ReportMetric(each, "B/message")
				b.ReportMetric(r.indexBytes()/n, "index-B/message")
				if kind == waitingKinds[0] {
					baseline = each
				}
				if baseline > 0 {
					b.ReportMetric(each/baseline, "of-delayed")
				}
				began := time.Now()
				r.broker.Crash(b)
				b.ReportMetric(time.Since(began).Seconds(), "restart-s")
				b.ReportMetric((r.memory()-before)/n, "B/message-restarted")
				if ready := r.ready(r.channel(r.dial()), "scale"); ready != 0 {
					b.Errorf("%d messages are ready after the crash", ready)
				}
			}
		})
	}
}

// A million messages that are due at the same time.
func BenchmarkDueTogether(b *testing.B) {
	const n = 1_000_000
	for _, kind := range waitingKinds {
		b.Run(kind, func(b *testing.B) {
			for b.Loop() {
				r := start(b)
				ch := r.channel(r.dial())
				due := r.makeWait(kind, n, n, 15*time.Second)
				<-time.After(time.Until(due) - 2*time.Second) // the broker is a process with a real clock
				if r.ready(ch, "scale") != 0 {
					b.Fatal("messages were due before the measurement")
				}
				r.step("due", func() {
					r.until("all are ready", func() bool { return r.ready(ch, "scale") == n })
				})
			}
		})
	}
}
