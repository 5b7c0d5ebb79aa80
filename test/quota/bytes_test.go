package quota

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/quota"
	"github.com/firemq/firemq/internal/seeded"
	fire "github.com/firemq/firemq/sdk/go"
)

var delayOfADay = amqp.Table{"x-delay": 86_400_000}

// bugs each fill a vhost in another way. They use objects whose names begin with name.
var bugs = []struct {
	name  string
	setUp func(r rig, ch *amqp.Channel, name string) publisher
}{
	{"an unread queue", func(r rig, ch *amqp.Channel, name string) publisher {
		r.declare(name, nil)
		return confirmed(ch, "", name, nil)
	}},
	{"a consumer that never acknowledges", func(r rig, ch *amqp.Channel, name string) publisher {
		r.declare(name, nil)
		must.Get(ch.Consume(name, "", false, false, false, false, nil))(r.t)
		return confirmed(ch, "", name, nil)
	}},
	{"an exchange that holds messages", func(r rig, ch *amqp.Channel, name string) publisher {
		args := amqp.Table{"x-delayed-type": "direct", "x-delayed-routing": "when-due"}
		must.Succeed(r.t, ch.ExchangeDeclare(name, "x-delayed-message", true, false, false, false, args))
		return confirmed(ch, name, "", delayOfADay)
	}},
	{"delayed messages", func(r rig, ch *amqp.Channel, name string) publisher {
		r.declare(name, nil)
		return confirmed(ch, "", name, delayOfADay)
	}},
	{"dead letters without a target", func(r rig, ch *amqp.Channel, name string) publisher {
		r.declare(name, amqp.Table{
			"x-queue-type": "quorum", "x-message-ttl": 0, "x-overflow": "reject-publish",
			"x-dead-letter-exchange": "missing", "x-dead-letter-strategy": "at-least-once",
		})
		return confirmed(ch, "", name, nil)
	}},
	{"large headers", func(r rig, ch *amqp.Channel, name string) publisher {
		r.declare(name, nil)
		p := confirmed(ch, "", name, amqp.Table{"trace": strings.Repeat("x", bodySize)})
		return func([]byte) error { return p(nil) }
	}},
	{"a stream", func(r rig, ch *amqp.Channel, name string) publisher {
		r.declare(name, asStream)
		return confirmed(ch, "", name, nil)
	}},
	{"eight streams with open segments", func(r rig, ch *amqp.Channel, name string) publisher {
		for i := range 8 {
			r.declare(fmt.Sprint(name, "-", i), amqp.Table{"x-queue-type": "stream", "x-max-length-bytes": limit / 100})
		}
		sent := 0
		return func(body []byte) error {
			sent++
			return confirmed(ch, "", fmt.Sprint(name, "-", sent%8), nil)(body)
		}
	}},
}

func TestLimitContainsEachBug(t *testing.T) {
	onOneAndThreeNodes(t, func(t *testing.T, r rig) {
		for _, bug := range bugs {
			r.run(t, bug.name, func(r rig) {
				r.setLimit(quota.MaxBytes, limit)
				conn, ch := r.dial("")
				notices := conn.NotifyBlocked(make(chan amqp.Blocking, 100))
				f := startFlood(bug.setUp(r, ch, "q"), bodySize)
				if notice := must.Receive(r.t, notices); !strings.Contains(notice.Reason, "vhost '/' has reached its limit max-bytes (2000000 bytes)") {
					r.t.Errorf("the client is told %+v", notice)
				}
				r.expectContained(1, bodySize)
				r.setLimit(quota.MaxBytes, 0)
				confirms := r.finish(quota.MaxBytes, f)
				if u := r.usage(); u.Messages != confirms || u.Stored < confirms*bodySize || confirms*bodySize < limit*9/10 {
					r.t.Errorf("%d messages are confirmed, and the vhost has %+v", confirms, u)
				}
			})
		}
	})
}

func TestEachProtocolWaitsAndResumes(t *testing.T) {
	onOneAndThreeNodes(t, func(t *testing.T, r rig) {
		for _, p := range protocols {
			for _, name := range []string{quota.MaxBytes, quota.PrefixBytes + "team"} {
				r.run(t, p.name+" at "+name, func(r rig) {
					const large = 3 * readSize
					r.setLimit(name, limit)
					r.declare("team-a", p.args)
					r.declare("other", p.args)
					first := startFlood(p.connect(r, "team-a"), large)
					r.awaitBlocked(1)
					second := startFlood(p.connect(r, "team-a"), bodySize)
					r.awaitBlocked(2)
					if name != quota.MaxBytes {
						must.Succeed(r.t, p.connect(r, "other")([]byte("outside the prefix")))
					}
					r.expectContained(2, large)
					if confirms := r.finish(name, first, second); int64(r.length("team-a")) != confirms {
						r.t.Errorf("%d messages are confirmed, and %d are stored", confirms, r.length("team-a"))
					}
				})
			}
		}
	})
}

// Large messages take turns within a quarter of the memory limit, which the blocked ones exceed.
func TestBlockedUploadsLeaveMemoryToTheNeighbour(t *testing.T) {
	r := start(t, 1, "--memory-limit", "128MiB")
	r.declare("q", nil)
	r.setLimit(quota.MaxBytes, 0)
	var floods []*flood
	for range 5 {
		floods = append(floods, startFlood(r.mqttPublisher("q", 1, 600), 8<<20), startFlood(r.amqpPublisher("q"), 8<<20))
	}
	r.awaitBlocked(len(floods))
	r.expectContained(0, 0)
	if confirms := r.finish(quota.MaxBytes, floods...); confirms != int64(len(floods)) {
		t.Errorf("%d messages are confirmed", confirms)
	}
}

func TestMessagesAtAFullPrefixLeaveMemoryToTheNeighbour(t *testing.T) {
	const publishers, waiting = 20, 2 // the memory limit, and an eighth of it
	r := start(t, 1, "--memory-limit", "128MiB")
	r.declare("q", nil)
	r.setLimit(quota.PrefixBytes+"q", 0)
	results := make(chan error, publishers)
	body := make([]byte, 8<<20)
	for range publishers {
		publish := r.amqpPublisher("q")
		go func() { results <- publish(body) }()
	}
	for range publishers - waiting {
		if must.Receive(t, results) == nil {
			t.Fatal("a message is confirmed")
		}
	}
	r.expectContained(0, 0)
	r.setLimit(quota.PrefixBytes+"q", -1)
	for range waiting {
		must.Succeed(t, must.Receive(t, results))
	}
}

func (r rig) amqpWorker(ch *amqp.Channel, result publisher) {
	must.Succeed(r.t, ch.Qos(10, 0, false))
	jobs := must.Get(ch.Consume("jobs", "", false, false, false, false, nil))(r.t)
	go func() {
		for job := range jobs {
			if result(job.Body) != nil || job.Ack(false) != nil {
				return
			}
		}
	}()
}

// workers wait for the confirm of each result before they acknowledge its job.
var workers = map[string]func(r rig){
	"one connection": func(r rig) {
		_, ch := r.dial("")
		r.amqpWorker(ch, confirmed(ch, "", "results", nil))
	},
	"two connections": func(r rig) {
		_, ch := r.dial("")
		r.amqpWorker(ch, r.amqpPublisher("results"))
	},
	"AMQP 1.0": func(r rig) {
		s, ctx := r.amqp10Session(), r.t.Context()
		result := r.amqp10Publisher(s, "results")
		jobs := must.Get(s.NewReceiver(ctx, "/queues/jobs", nil))(r.t)
		go func() {
			for {
				job, err := jobs.Receive(ctx, nil)
				if err != nil || result(job.GetData()) != nil || jobs.AcceptMessage(ctx, job) != nil {
					return
				}
			}
		}()
	},
	"FMQ1": func(r rig) {
		sdk := r.sdk()
		result := r.sdkPublisher(sdk, "results")
		jobs := must.Get(sdk.Subscribe(r.t.Context(), "jobs", fire.SubscribeOptions{Prefetch: 10}))(r.t)
		go jobs.Handle(r.t.Context(), func(job *fire.Delivery) error { return cmp.Or(result(job.Body), job.Ack()) })
	},
}

func TestWorkersContinueInAFullVHost(t *testing.T) {
	onOneAndThreeNodes(t, func(t *testing.T, r rig) {
		for name, startWorker := range workers {
			r.run(t, name, func(r rig) {
				const jobs, jobSize = 100, 50_000 // more than the reserve
				for _, name := range []string{"unread", "jobs", "results"} {
					r.declare(name, nil)
				}
				must.Succeed(r.t, r.amqpPublisher("unread")(make([]byte, limit)))
				submit := r.amqpPublisher("jobs")
				for range jobs {
					must.Succeed(r.t, submit(make([]byte, jobSize)))
				}
				r.setLimit(quota.MaxBytes, limit)
				f := startFlood(r.amqpPublisher("unread"), bodySize)
				r.awaitBlocked(1)
				_, ch := r.dial("")
				results := must.Get(ch.Consume("results", "", true, false, false, false, nil))(r.t)
				startWorker(r)
				for range jobs {
					if result := must.Receive(r.t, results); len(result.Body) != jobSize {
						r.t.Fatal("the consumer has ended")
					}
				}
				// The flood gets a loan only if the workers stall, as they can on a busy machine.
				if confirms := f.confirms.Load(); confirms*bodySize > quota.Reserve(limit)/2 {
					r.t.Errorf("the flood has added %d messages", confirms)
				}
			})
		}
	})
}

// Each round adds random bugs and protocols until they are blocked, and may end with a crash.
func TestSimulationOfAFullVHost(t *testing.T) {
	seeded.Each(t, 1, 2, func(t *testing.T, seed uint64) {
		random := rand.New(rand.NewPCG(seed, 0))
		r := start(t, 1+2*int(seed%2))
		var confirms int64
		for round := range 5 {
			t.Run(fmt.Sprint("round ", round), func(t *testing.T) {
				r := rig{r.Broker, t, r.cluster}
				confirms += r.fillAtRandom(random, fmt.Sprint("round", round), confirms)
			})
			switch {
			case t.Failed():
				return
			case random.IntN(3) == 0:
			case r.cluster == nil:
				r.Crash(t)
			default:
				r.cluster.Leader(t).Crash(t)
				r.cluster.Leader(t)
			}
		}
	})
}

func (r rig) fillAtRandom(random *rand.Rand, prefix string, earlier int64) (confirms int64) {
	const pairs, maxSize = 3, 2 * readSize
	if u := r.usage(); u.Messages != earlier {
		r.t.Fatalf("%d messages are confirmed, and the vhost has %+v", earlier, u)
	}
	allowed := r.usage().Stored + limit
	r.setLimit(quota.MaxBytes, int(allowed))
	var floods []*flood
	for i := range pairs {
		_, ch := r.dial("")
		bug, p := bugs[random.IntN(len(bugs))], protocols[random.IntN(len(protocols))]
		name := fmt.Sprint(prefix, "-", i)
		r.declare(name, p.args)
		for _, publish := range []publisher{bug.setUp(r, ch, name+"-bug"), p.connect(r, name)} {
			floods = append(floods, startFlood(publish, bodySize+random.IntN(maxSize-bodySize)))
		}
	}
	r.awaitBlocked(len(floods))
	_, neighbour := r.dial("payments")
	must.Succeed(r.t, confirmed(neighbour, "", "invoices", nil)(make([]byte, maxSize)))
	must.Eventually(r.t, "an enforced sum that equals the recount", func() bool {
		u := r.usage()
		return u.Limits[0].Used == u.Stored
	})
	if excess := r.usage().Stored - allowed; excess > quota.Reserve(allowed)+2*int64(len(floods))*maxSize {
		r.t.Errorf("the vhost exceeds its limit by %d bytes", excess)
	}
	confirms = r.finish(quota.MaxBytes, floods...)
	r.setLimit(quota.MaxBytes, int(allowed))
	return confirms
}
