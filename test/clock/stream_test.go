//go:build linux

package clock

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
)

// publishAhead stores one message in a new stream while the clock is a year ahead.
func (r *rig) publishAhead(args amqp.Table) {
	r.clock.Set(year)
	ch := r.channel()
	r.declare(ch, "s", args)
	r.publish(ch, "s", 1)
	r.clock.Set(0)
}

func (r *rig) reports(code string) bool {
	var report any
	r.API.Get(r.t, "/api/health/report", &report)
	return strings.Contains(fmt.Sprint(report), code)
}

func TestInteropStreamExpiresAfterFutureMessage(t *testing.T) {
	r := newRig(t)
	r.publishAhead(amqp.Table{"x-queue-type": "stream", "x-max-age": "2s", "x-stream-max-segment-size-bytes": 10_000})
	for range 2 {
		ch := r.channel()
		for range 50 {
			r.publish(ch, "s", 10_000)
		}
		must.Within(t, patience, "only the last segment is left", func() bool {
			var stream struct{ Messages int }
			r.API.Get(r.t, "/api/queues/%2F/s", &stream)
			return stream.Messages == 1
		})
		r.Kill()
		r.start()
	}
}

func TestInteropStreamStartsByTimeAfterFutureMessage(t *testing.T) {
	r := newRig(t)
	r.publishAhead(amqp.Table{"x-queue-type": "stream"})
	// AMQP timestamps are whole seconds, so the messages are an hour apart.
	for hours := range time.Duration(4) {
		r.clock.Set(hours * time.Hour)
		r.publish(r.channel(), "s", 1)
	}
	r.Kill()
	r.start()
	ch := r.channel()
	must.Succeed(t, ch.Qos(10, 0, false))
	deliveries, err := ch.Consume("s", "", false, false, false, false, amqp.Table{"x-stream-offset": time.Now().Add(90 * time.Minute)})
	must.Succeed(t, err)
	if offset := must.Receive(t, deliveries).Headers["x-stream-offset"]; offset != int64(3) {
		t.Errorf("the consumer starts at offset %v, want 3", offset)
	}
}

func TestInteropStreamInTheFutureIsReported(t *testing.T) {
	r := newRig(t)
	r.publishAhead(amqp.Table{"x-queue-type": "stream"})
	if !r.reports("stream-time-in-future") {
		t.Error("the stream is not reported")
	}
	r.publish(r.channel(), "s", 1)
	must.Within(t, patience, "the finding clears", func() bool { return !r.reports("stream-time-in-future") })
}
