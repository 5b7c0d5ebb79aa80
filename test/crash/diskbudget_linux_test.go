package crash

import (
	"fmt"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
	amqp "github.com/rabbitmq/amqp091-go"
)

// BenchmarkFillDisk reports the share of a disk that confirmed bodies take when publishers stay blocked.
func BenchmarkFillDisk(b *testing.B) {
	const blockedFor = 10 * time.Second // compaction ends a temporary alarm sooner
	for _, c := range []struct{ disk, body int }{{600, 1}, {600, 11}, {600, 16}, {6000, 16}} {
		b.Run(fmt.Sprintf("disk=%dMiB/body=%dMiB", c.disk, c.body), func(b *testing.B) {
			broker := brokertest.Start(b, brokertest.Options{Data: smallDisk(b, fmt.Sprint(c.disk, "m")) + "/data"})
			defer broker.Kill()
			ch := must.Get(must.Get(amqp.Dial(broker.AMQPURL))(b).Channel())(b)
			must.Get(ch.QueueDeclare("q", true, false, false, false, nil))(b)
			must.Succeed(b, ch.Confirm(false))
			m := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: make([]byte, c.body<<20)}
			blocked := time.AfterFunc(blockedFor, broker.Kill)
			defer blocked.Stop()
			stored := 0
			for {
				confirm, err := ch.PublishWithDeferredConfirm("", "q", false, false, m)
				if err != nil || !confirm.Wait() {
					break
				}
				stored += c.body
				blocked.Reset(blockedFor)
			}
			b.ReportMetric(100*float64(stored)/float64(c.disk), "percent-of-disk")
		})
	}
}
