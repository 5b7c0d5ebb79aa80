package workqueue

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/benchstats"
	"github.com/firemq/firemq/internal/must"
	fire "github.com/firemq/firemq/sdk/go"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const manyKeys = 10_000

var payload = make([]byte, 256)

func keysInTurn(i int) (string, []byte) { return strconv.Itoa(i % manyKeys), payload }

// BenchmarkBlockedKey reports the p99 from publish to delivery beside 5 million messages of a blocked
// key, over that beside one. The two brokers alternate.
func BenchmarkBlockedKey(b *testing.B) {
	brokers := []*brokertest.Broker{start(b), start(b)}
	for i, n := range []int{1, 5_000_000} {
		declare(b, brokers[i], "q", byCustomer)
		must.Succeed(b, fill(b.Context(), dialFire(b, brokers[i]), "q", n, func(int) (string, []byte) { return "blocked", payload }))
	}
	for _, phase := range []string{"paged", "restarted"} {
		b.Run(phase, func(b *testing.B) {
			var latencies [2][]time.Duration
			for b.Loop() {
				for i, broker := range brokers {
					latencies[i] = append(latencies[i], otherKeyLatencies(b, broker)...)
				}
			}
			alone, beside := benchstats.P99(latencies[0]), benchstats.P99(latencies[1])
			b.ReportMetric(benchstats.Milliseconds(alone), "alone-ms")
			b.ReportMetric(beside.Seconds()/alone.Seconds(), "p99-ratio")
			b.ReportMetric(float64(brokers[1].PeakResident(b)>>20), "peak-MiB")
		})
		for _, broker := range brokers {
			broker.Crash(b)
		}
	}
}

func otherKeyLatencies(b *testing.B, broker *brokertest.Broker) (list []time.Duration) {
	c, ctx := dialFire(b, broker), b.Context()
	defer c.Close()
	sub := must.Get(c.Subscribe(ctx, "q", fire.SubscribeOptions{}))(b)
	must.Get(sub.Next(ctx))(b) // it blocks its key
	for range 1000 {
		begun := time.Now()
		must.Succeed(b, c.Publish(ctx, fire.Message{Key: "q", Body: payload, Headers: arguments{"customer": "other"}}))
		d := must.Get(sub.Next(ctx))(b)
		list = append(list, time.Since(begun))
		must.Succeed(b, d.Ack())
	}
	return list
}

func drain(b *testing.B, c *fire.Client, n int) {
	sub := must.Get(c.Subscribe(b.Context(), "q", fire.SubscribeOptions{Prefetch: 1000}))(b)
	for range n {
		must.Succeed(b, must.Get(sub.Next(b.Context()))(b).Ack())
	}
}

// compareWithPlain alternates between a plain queue and one with groups. measured moves n messages.
func compareWithPlain(b *testing.B, n int, prepare, measured func(*brokertest.Broker)) {
	var took, cpu [2]time.Duration
	rounds := 0
	for b.Loop() {
		rounds++
		for i, args := range []arguments{nil, byCustomer} {
			broker := start(b)
			declare(b, broker, "q", args)
			prepare(broker)
			begun, used := time.Now(), brokertest.Usage(b, broker.Pid()).CPU
			measured(broker)
			took[i] += time.Since(begun)
			cpu[i] += brokertest.Usage(b, broker.Pid()).CPU - used
			broker.Kill()
		}
	}
	b.ReportMetric(float64(n*rounds)/took[1].Seconds(), "msg/s")
	b.ReportMetric(float64(took[0])/float64(took[1]), "rate/plain")
	b.ReportMetric(float64(cpu[1])/float64(cpu[0]), "cpu/plain")
}

// BenchmarkManyKeys publishes and consumes at once.
func BenchmarkManyKeys(b *testing.B) {
	const n = 2_000_000
	compareWithPlain(b, n, func(*brokertest.Broker) {}, func(broker *brokertest.Broker) {
		published, publisher := make(chan error, 1), dialFire(b, broker)
		go func() { published <- fill(b.Context(), publisher, "q", n, keysInTurn) }()
		drain(b, dialFire(b, broker), n)
		must.Succeed(b, <-published)
	})
}

// BenchmarkColdBacklog drains a backlog after a restart. Keys that were published one after the other
// are the worst case, because consecutive deliveries are far apart in the journal.
func BenchmarkColdBacklog(b *testing.B) {
	const n = 2_000_000
	for name, message := range map[string]func(int) (string, []byte){
		"keys in turn":  keysInTurn,
		"key after key": func(i int) (string, []byte) { return strconv.Itoa(i / (n / manyKeys)), payload },
	} {
		b.Run(name, func(b *testing.B) {
			compareWithPlain(b, n, func(broker *brokertest.Broker) {
				must.Succeed(b, fill(b.Context(), dialFire(b, broker), "q", n, message))
				broker.Stop(b)
				broker.Start(b)
			}, func(broker *brokertest.Broker) { drain(b, dialFire(b, broker), n) })
		})
	}
}

// BenchmarkDeliveryRate reports the rate of a backlog over its limit, from the first delivery to the last.
func BenchmarkDeliveryRate(b *testing.B) {
	for _, rate := range []float64{0.1, 10, 1000, 50_000} {
		b.Run(fmt.Sprint(rate), func(b *testing.B) {
			broker, n := start(b), max(int(10*rate), 2)
			declare(b, broker, "q", arguments{"x-delivery-rate": rate})
			c := dialFire(b, broker)
			must.Succeed(b, fill(b.Context(), c, "q", b.N*n+1, keysInTurn))
			sub := must.Get(c.Subscribe(b.Context(), "q", fire.SubscribeOptions{Prefetch: 1000}))(b)
			must.Succeed(b, must.Get(sub.Next(b.Context()))(b).Ack())
			b.ResetTimer()
			for range b.N * n {
				must.Succeed(b, must.Get(sub.Next(b.Context()))(b).Ack())
			}
			b.ReportMetric(float64(b.N*n)/b.Elapsed().Seconds()/rate, "rate/limit")
		})
	}
}

// BenchmarkSlowKeys compares groups with RabbitMQ's consistent hash exchange, which has a queue for each
// worker. Of 1,000 keys, 10 take 200 ms and the others 1 ms. It reports the wait of the others.
func BenchmarkSlowKeys(b *testing.B) {
	const workers = 16
	rabbit := brokertest.StartRabbitMQ(b, brokertest.RabbitMQOptions{Plugins: "rabbitmq_consistent_hash_exchange"})
	broker := start(b)
	var publishers [2]*amqp.Channel
	waits := make(chan time.Duration, 100_000)
	for i, url := range []string{broker.AMQPURL, rabbit.AMQPURL} {
		ch := dialAMQP(b, url)
		publishers[i] = ch
		must.Succeed(b, ch.ExchangeDeclare("jobs", []string{"fanout", "x-consistent-hash"}[i], true, false, false, false, nil))
		for worker := range workers {
			queue, args := "q", amqp.Table{"x-group-by": "routing-key"}
			if url == rabbit.AMQPURL {
				queue, args = fmt.Sprint("q", worker), nil
			}
			must.Get(ch.QueueDeclare(queue, true, false, false, false, args))(b)
			must.Succeed(b, ch.QueueBind(queue, "1", "jobs", false, nil))
			startWorker(b, dialAMQP(b, url), queue, waits)
		}
	}
	var all [2][]time.Duration
	for b.Loop() {
		for i, ch := range publishers {
			for range publishJobs(b.Context(), b, ch) {
				all[i] = append(all[i], must.Receive(b, waits))
			}
		}
	}
	for i, name := range []string{"firemq", "rabbitmq"} {
		b.ReportMetric(benchstats.Milliseconds(benchstats.P99(all[i])), name+"-p99-ms")
		b.ReportMetric(benchstats.Milliseconds(benchstats.Median(all[i])), name+"-p50-ms")
	}
}

const slowKeyLength = 1 // the keys 0 to 9

// publishJobs sends 1,000 messages per second for 10 seconds, and returns the number of fast ones.
func publishJobs(ctx context.Context, b *testing.B, ch *amqp.Channel) (fast int) {
	random, begun := rand.New(rand.NewPCG(1, 0)), time.Now()
	for i := range 10_000 {
		time.Sleep(time.Until(begun.Add(time.Duration(i) * time.Millisecond))) // the offered load
		key := strconv.Itoa(random.IntN(1000))
		body := binary.BigEndian.AppendUint64(nil, uint64(time.Now().UnixNano()))
		must.Succeed(b, ch.PublishWithContext(ctx, "jobs", key, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: body}))
		if len(key) != slowKeyLength {
			fast++
		}
	}
	return fast
}

func startWorker(b *testing.B, ch *amqp.Channel, queue string, waits chan<- time.Duration) {
	must.Succeed(b, ch.Qos(1, 0, false))
	deliveries := must.Get(ch.Consume(queue, "", false, false, false, false, nil))(b)
	go func() {
		for d := range deliveries {
			work := 200 * time.Millisecond
			if len(d.RoutingKey) != slowKeyLength {
				work = time.Millisecond
				waits <- time.Since(time.Unix(0, int64(binary.BigEndian.Uint64(d.Body))))
			}
			time.Sleep(work) // the job
			d.Ack(false)
		}
	}()
}
