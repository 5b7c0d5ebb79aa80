package mgmt_test

import "testing"

func TestRetainedDeadLettersAreReported(t *testing.T) {
	c := startOn(t, t.TempDir())
	c.want(201, "PUT", "/queues/%2F/q", object{"durable": true, "arguments": object{
		"x-queue-type": "quorum", "x-overflow": "reject-publish", "x-message-ttl": 0,
		"x-dead-letter-exchange": "missing", "x-dead-letter-strategy": "at-least-once",
	}})
	c.want(200, "POST", "/exchanges/%2F/amq.default/publish",
		object{"routing_key": "q", "payload": "m", "payload_encoding": "string", "properties": object{}})
	c.finding("dead-letters-retained", "q")
	if q := get[object](c, "/queues/%2F/q"); q["messages"] != 1.0 || q["messages_dlx"] != 1.0 || q["messages_ready"] != 0.0 {
		t.Errorf("queue: %v", q)
	}
	waitFor(t, func() bool { // a purge does not see a dead letter in the middle of a retry
		c.want(204, "DELETE", "/queues/%2F/q/contents", nil)
		samples, _ := scrape(t, c, "/metrics")
		return samples[`firemq_messages_removed_total{reason="purged"}`] == "1"
	})
}
