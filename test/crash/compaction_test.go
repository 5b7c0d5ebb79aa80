package crash

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
	amqp "github.com/rabbitmq/amqp091-go"
)

// BenchmarkCompaction leaves 400,000 small messages in one queue and passes 1,200 MiB through
// another at up to 40 MiB/s. It reports the journal's peak size relative to its documented bound.
func BenchmarkCompaction(b *testing.B) {
	const (
		idle, idleRecord = 400_000, 192 // messages, and the journal bytes of each
		segment          = 32 << 20
		bound            = 2*idle*idleRecord + 5*segment
	)
	data := b.TempDir()
	conn, err := amqp.Dial(brokertest.Start(b, brokertest.Options{Data: data}).AMQPURL)
	must.Succeed(b, err)
	defer conn.Close()
	ch, err := conn.Channel()
	must.Succeed(b, err)
	publish := func(queue string, n, size int) {
		m := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: make([]byte, size)}
		for range n {
			must.Succeed(b, ch.Publish("", queue, false, false, m))
		}
	}
	for _, name := range []string{"idle", "fast"} {
		_, err := ch.QueueDeclare(name, true, false, false, false, nil)
		must.Succeed(b, err)
	}
	publish("idle", idle, 100)
	deliveries, err := ch.Consume("fast", "", false, false, false, false, nil)
	must.Succeed(b, err)
	pace := time.NewTicker(100 * time.Millisecond)
	defer pace.Stop()
	var peak int64
	b.SetBytes(1200 << 20)
	for b.Loop() {
		for range 300 {
			<-pace.C
			publish("fast", 64, 64<<10)
			for range 64 {
				must.Succeed(b, (<-deliveries).Ack(false))
			}
			peak = max(peak, brokertest.DiskUsed(b, filepath.Join(data, "journal")))
		}
	}
	b.ReportMetric(float64(peak>>20), "peak-MiB")
	b.ReportMetric(float64(peak)/bound, "peak/bound")
}
