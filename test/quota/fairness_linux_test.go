package quota

import (
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/quota"
)

// These tests compare counts with a wide margin. Package quota tests the shares on a fake clock.

func TestLargeMessagesDoNotTakeTheWholeRate(t *testing.T) {
	const large, small = 100_000, 1000
	r := start(t, 1)
	r.declare("large", nil)
	r.declare("small", nil)
	r.setLimit(quota.MaxByteRate, 200_000)
	var senders sync.WaitGroup
	defer senders.Wait()
	for to, size := range map[string]int{"large": large, "small": small} {
		c := r.hastyAMQP(r.socket("amqp"), to, false)
		senders.Go(func() { c.send(0, 1_000_000/size, size) })
	}
	must.Eventually(t, "large messages", func() bool { return r.length("large") >= 7 })
	if n := r.length("small"); n*small < 2*large {
		t.Errorf("beside 7 large messages, only %d small ones are stored", n)
	}
	r.setLimit(quota.MaxByteRate, -1)
	must.Eventually(t, "all messages", func() bool { return r.length("large")+r.length("small") == 1010 })
}

func TestSmallPublisherDoesNotWaitForAKafkaBacklog(t *testing.T) {
	r := start(t, 1)
	r.declare("backlog", asStream)
	r.declare("q", nil)
	r.setLimit(quota.MaxRate, 1000)
	c := must.Get(kgo.NewClient(kgo.SeedBrokers(r.Addr("kafka")), kgo.MaxBufferedRecords(100_000), kgo.ManualFlushing()))(t)
	defer c.Close()
	for range 100_000 {
		c.Produce(t.Context(), &kgo.Record{Topic: "backlog", Value: make([]byte, 100)}, nil)
	}
	go c.Flush(t.Context())
	must.Eventually(t, "the first batch", func() bool { return r.length("backlog") > 0 })
	publish, before := r.amqpPublisher("q"), r.length("backlog")
	for range 20 {
		must.Succeed(t, publish(nil))
		if stored := r.length("backlog"); stored > 2*before {
			t.Fatalf("after a batch of %d records, the small publisher waited for %d more", before, stored-before)
		}
	}
}
