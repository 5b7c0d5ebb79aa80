package mgmt_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/frames/kafka/kafkatest"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/server"
)

func TestStallsOfQueuesWithoutConsumers(t *testing.T) {
	c := start(t)
	deadLettersTo := func(queue string, args object) object {
		args["x-dead-letter-exchange"], args["x-dead-letter-routing-key"] = "", queue
		return args
	}
	for _, name := range []string{"idle", "overflowed", "expired", "delayed"} {
		c.want(201, "PUT", "/queues/%2F/"+name, object{})
	}
	for name, args := range map[string]object{
		"abandoned":          {},
		"abandoned-with-ttl": deadLettersTo("idle", object{"x-message-ttl": 3600_000}),
		"wait":               deadLettersTo("idle", object{"x-message-ttl": 3600_000}),
		"overflowing":        deadLettersTo("overflowed", object{"x-max-length": 0}),
		"expiring":           deadLettersTo("expired", object{"x-message-ttl": 0}),
	} {
		c.want(201, "PUT", "/queues/%2F/"+name, object{"arguments": args})
		c.want(200, "POST", "/exchanges/%2F/amq.default/publish", message(name, "x"))
	}
	delayed := message("delayed", "x")
	delayed["properties"] = object{"headers": object{"x-delay": 3600_000}}
	c.want(200, "POST", "/exchanges/%2F/amq.default/publish", delayed)
	ch := dial(t, c)
	<-must.Get(ch.Consume("abandoned-with-ttl", "", false, false, false, false, nil))(t)
	must.Succeed(t, ch.Close())

	var samples map[string]string
	gauge := func(name, queue string) string { return samples["firemq_queue_"+name+`{vhost="/",queue="`+queue+`"}`] }
	must.Eventually(t, "the dead letters arrive", func() bool {
		samples, _ = scrape(t, c, "/metrics")
		return gauge("messages_ready", "overflowed") == "1" && gauge("messages_ready", "expired") == "1"
	})
	for queue, want := range map[string]string{
		"abandoned": "1", "abandoned-with-ttl": "1", "idle": "", "wait": "", "overflowed": "", "expired": "", "delayed": "",
	} {
		if got := gauge("stalled", queue); got != want {
			t.Errorf("queue %s: stalled is %q, want %q", queue, got, want)
		}
	}

	c.finding("messages-without-consumer", "abandoned")
	c.finding("messages-without-consumer dead letters", "overflowed")
	c.finding("messages-without-consumer dead letters", "expired")
	ch = dial(t, c)
	<-must.Get(ch.Consume("overflowed", "", false, false, false, false, nil))(t)
	must.Succeed(t, ch.Close())
	c.finding("messages-without-consumer", "overflowed") // its consumer has left

	for range 10 {
		c.want(200, "POST", "/queues/%2F/abandoned/get", object{"count": 1, "ackmode": "ack_requeue_true", "encoding": "auto"})
	}
	if f := found(get[api.Report](c, "/health/report?patience=0"), "redelivered-without-end", "abandoned"); f != nil {
		t.Errorf("a message that an operator has inspected is poison: %+v", f)
	}
}

func TestFindingOfKafkaLag(t *testing.T) {
	const code = "kafka-group-lagging"
	c := startKafkaGroups(t, server.Options{})
	if f := found(get[api.Report](c, "/health/report?patience=0"), code, "billing"); f != nil {
		t.Errorf("a small lag is reported: %+v", f)
	}
	c.produceOrder(c.dialKafka(), nil, 1, kafkatest.Unsealed(0, slices.Repeat([]kmsg.Record{{}}, 15_000)...))
	c.finding(code, "billing")
	c.finding(code+" 2", "audit")
	for readable, want := range map[string]bool{"billing": false, "orders": false, "billing|orders": true} {
		user := c.addUser(strings.ReplaceAll(readable, "|", "-"), "management").grant("/", "^$", "^$", "^("+readable+")$")
		if f := found(get[api.Report](user, "/health/report?patience=0"), code, "billing"); (f != nil) != want {
			t.Errorf("a user who may read %s sees %+v", readable, f)
		}
	}
}
