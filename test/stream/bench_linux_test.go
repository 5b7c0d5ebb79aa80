package stream

import (
	"testing"
	"time"

	amqp10 "github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/message"
	client "github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const batchSize = 500

// write publishes confirmed batches, with at most 20 of them unconfirmed.
func write(b *testing.B, env *client.Environment, stream string, count, size int) {
	p, err := env.NewProducer(stream, client.NewProducerOptions().SetConfirmationTimeOut(time.Minute))
	must.Succeed(b, err)
	defer p.Close()
	window, done, confirms := make(chan bool, 20), make(chan bool), p.NotifyPublishConfirmation()
	go func() {
		defer close(done)
		for n := 0; n < count; {
			for _, c := range <-confirms {
				if n++; n%batchSize == 0 {
					<-window
				}
				if !c.IsConfirmed() {
					b.Error(c.GetError())
				}
			}
		}
	}()
	body := make([]byte, size)
	for range count / batchSize {
		batch := make([]message.StreamMessage, batchSize)
		for i := range batch {
			batch[i] = amqp10.NewMessage(body)
		}
		window <- true
		must.Succeed(b, p.BatchSend(batch))
	}
	<-done
}

func replay(b *testing.B, env *client.Environment, stream string, count int) {
	done := make(chan bool)
	c, err := env.NewConsumer(stream, func(client.ConsumerContext, *amqp10.Message) {
		if count--; count == 0 {
			close(done)
		}
	}, from(at.First()))
	must.Succeed(b, err)
	<-done
	must.Succeed(b, c.Close())
}

// cpu returns the user and system time of a process in microseconds.
func cpu(b *testing.B, pid int) float64 {
	return float64(brokertest.Usage(b, pid).CPU.Microseconds())
}

// BenchmarkMemory reports the peak anonymous memory while 10 GB are written, and while they are
// replayed after kill -9.
func BenchmarkMemory(b *testing.B) {
	const count, size = 10_000_000, 1000
	data := b.TempDir()
	g := startFireMQ(b, data)
	peak := func(unit string, run func(*client.Environment)) {
		stop, result := make(chan struct{}), make(chan float64, 1)
		go func() { result <- peakMemory(g.pid, stop) }()
		env := g.connect(b)
		run(env)
		env.Close()
		close(stop)
		b.ReportMetric(<-result, unit)
	}
	peak("write-MiB", func(env *client.Environment) {
		must.Succeed(b, env.DeclareStream("s", client.NewStreamOptions()))
		write(b, env, "s", count, size)
	})
	g.fire.Kill()
	began := time.Now()
	g = startFireMQ(b, data)
	b.ReportMetric(float64(time.Since(began).Milliseconds()), "restart-ms")
	peak("replay-MiB", func(env *client.Environment) { replay(b, env, "s", count) })
}
