//go:build linux

package pressure

import (
	"encoding/binary"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/benchstats"
	"github.com/firemq/firemq/internal/must"
	fire "github.com/firemq/firemq/sdk/go"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// startPaging starts a broker with a data directory. It is killed if a blocked client hangs the test.
func startPaging(t testing.TB, limit int) (*brokertest.Broker, func() int64) {
	b := brokertest.Start(t, brokertest.Options{Data: t.TempDir(), Flags: []string{"--memory-limit", fmt.Sprint(limit)}})
	watchdog := time.AfterFunc(patience, b.Kill)
	t.Cleanup(func() { watchdog.Stop() })
	return b, watchRSS(t, b.Pid())
}

func TestTransientBacklogIsPaged(t *testing.T) {
	const limit = memoryLimit / 2
	t.Run("one queue", func(t *testing.T) { pageBacklog(t, limit, sized(2, 10)*limit, 16<<10, 1, false) })
	t.Run("many queues", func(t *testing.T) { pageBacklog(t, limit, 2*limit, 16<<10, 2048, false) })
	t.Run("unacked", func(t *testing.T) { pageBacklog(t, limit, 2*limit, 16<<10, 1, true) })
}

func BenchmarkTransientBacklog(b *testing.B) {
	for _, size := range []int{1 << 10, 16 << 10, 1 << 20} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			for range b.N {
				for unit, value := range pageBacklog(b, memoryLimit, 10*memoryLimit, size, 1, false) {
					b.ReportMetric(value, unit)
				}
			}
		})
	}
}

// pageBacklog publishes total bytes beside a queue with round trips, and drains them in order.
func pageBacklog(t testing.TB, limit, total, size, queues int, unacked bool) map[string]float64 {
	b, peak := startPaging(t, limit)
	ch, holder, side := dialAMQP(t, b.AMQPURL), dialAMQP(t, b.AMQPURL), dialAMQP(t, b.AMQPURL)
	for q := -1; q < queues; q++ {
		_, err := ch.QueueDeclare(fmt.Sprint(q), q == 0, false, false, false, nil)
		must.Succeed(t, err)
	}
	if unacked {
		held, err := holder.Consume("0", "", false, false, false, false, nil)
		must.Succeed(t, err)
		go func() {
			for range held {
			}
		}()
	}
	echoes, err := side.Consume("-1", "", true, false, false, false, nil)
	must.Succeed(t, err)
	var trips []time.Duration
	n, body, start := total/size, make([]byte, size), time.Now()
	for i := range n {
		binary.BigEndian.PutUint64(body, uint64(i))
		must.Succeed(t, ch.Publish("", fmt.Sprint(i%queues), false, false, amqp091.Publishing{Body: body}))
		if i%(n/100) == 0 {
			sent := time.Now()
			must.Succeed(t, side.Publish("", "-1", false, false, amqp091.Publishing{}))
			<-echoes
			trips = append(trips, time.Since(sent))
			if strings.Contains(b.Output(), raised) && brokertest.RaceFactor == 1 {
				t.Fatalf("memory alarm after %d MiB", i*size>>20)
			}
		}
	}
	must.Succeed(t, ch.Qos(100, 0, false))
	filled := time.Now()
	must.Succeed(t, holder.Close())
	for q := range queues {
		deliveries, err := ch.Consume(fmt.Sprint(q), "", false, false, false, false, nil)
		must.Succeed(t, err)
		for i := q; i < n; i += queues {
			d := <-deliveries
			if len(d.Body) != size || binary.BigEndian.Uint64(d.Body) != uint64(i) {
				t.Fatalf("message %d is missing or out of order", i)
			}
			must.Succeed(t, d.Ack(false))
		}
	}
	stayedWithin(t, int64(limit), peak)
	return map[string]float64{
		"in-MiB/s": float64(total>>20) / filled.Sub(start).Seconds(), "out-MiB/s": float64(total>>20) / time.Since(filled).Seconds(),
		"peak/limit": float64(peak()) / float64(limit), "other-queue-median-ms": benchstats.Milliseconds(benchstats.Median(trips)),
	}
}

// Large messages that together exceed the cap on incomplete input take turns.
func TestConcurrentLargeMessages(t *testing.T) {
	for name, c := range map[string]struct{ limit, clients, size int }{
		"AMQP": {400 << 20, 3, 60 << 20}, "FireMQ": {200 << 20, 8, 15 << 20},
	} {
		t.Run(name, func(t *testing.T) {
			b, peak := startPaging(t, brokertest.RaceFactor*c.limit)
			admin, body := dialAMQP(t, b.AMQPURL), make([]byte, c.size)
			_, err := admin.QueueDeclare("q", true, false, false, false, nil)
			must.Succeed(t, err)
			var all sync.WaitGroup
			for range c.clients {
				ch := dialAMQP(t, b.AMQPURL)
				publish := func() error { return ch.Publish("", "q", false, false, amqp091.Publishing{Body: body}) }
				if name == "FireMQ" {
					conn, err := fire.Dial(t.Context(), b.FireURL)
					must.Succeed(t, err)
					defer conn.Close()
					p := conn.NewPublisher(fire.PublisherOptions{})
					publish = func() error { return p.Publish(t.Context(), fire.Message{Key: "q", Body: body}) }
				}
				all.Go(func() {
					for range 2 {
						if err := publish(); err != nil {
							t.Error(err)
						}
					}
				})
			}
			all.Wait()
			must.Within(t, within, "all messages are queued", func() bool {
				if strings.Contains(b.Output(), "code=506") {
					t.Fatal(b.Output())
				}
				q, err := admin.QueueDeclarePassive("q", true, false, false, false, nil)
				return err == nil && q.Messages == 2*c.clients
			})
			stayedWithin(t, int64(c.limit+c.size), peak) // a message is allocated in one piece
		})
	}
}
