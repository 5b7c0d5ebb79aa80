//go:build linux

package pressure

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/firemq/firemq/internal/must"
	fire "github.com/firemq/firemq/sdk/go"
)

// The worker's acks can end the alarm, but each follows the confirm of a result.
func TestWorkerThatPublishesResultsEndsTheAlarm(t *testing.T) {
	mostlyWaits(t)
	b, peak := limited(t)
	ctx, cancel := context.WithTimeout(t.Context(), must.Timeout)
	defer cancel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dial := func(queue string) *fire.Client {
		c, err := fire.Dial(ctx, b.FireURL)
		check(err)
		t.Cleanup(func() { c.Close() })
		_, err = c.DeclareQueue(ctx, queue, fire.QueueOptions{})
		check(err)
		return c
	}
	producer, worker := dial("jobs"), dial("results")
	var sent atomic.Int64
	go func() { // it also refills the queue, so that the alarm returns
		for producer.Publish(ctx, fire.Message{Key: "jobs", Body: make([]byte, largeBody), Transient: true}) == nil {
			sent.Add(1)
		}
	}()
	must.Eventually(t, "the alarm", func() bool { return lastOf(b.Output(), raised, over) })
	jobs, err := worker.Subscribe(ctx, "jobs", fire.SubscribeOptions{Prefetch: 10})
	check(err)
	for range sent.Load() {
		job, err := jobs.Next(ctx)
		check(err)
		check(worker.Publish(ctx, fire.Message{Key: "results", Body: []byte("done"), Transient: true}))
		check(job.Ack())
	}
	stayed(t, peak)
}
