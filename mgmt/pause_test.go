package mgmt_test

import (
	"testing"

	"github.com/firemq/firemq/mgmt"
	"github.com/firemq/firemq/mgmt/api"
)

func TestQueueIsPausedAndResumed(t *testing.T) {
	c := start(t)
	c.want(201, "PUT", "/queues/%2F/q", object{"durable": true})
	c.want(201, "PUT", "/queues/%2F/s", object{"durable": true, "arguments": object{"x-queue-type": "stream"}})
	c.addUser("reader", "management").grant("/", "^$", ".*", ".*").responds("PUT /queues/%2F/q/pause", nil, 401)
	c.responds("PUT /queues/%2F/missing/pause", nil, 404)
	c.responds("PUT /queues/%2F/s/pause", nil, 400, "stream")
	c.responds("PUT /queues/%2F/q/pause", nil, 204)
	c.publishWith("amq.default", "q", object{})
	c.responds("GET /queues/%2F/q", nil, 200, `"state":"paused"`)
	if samples, _ := scrape(t, c, "/metrics"); samples["firemq_paused_queues"] != "1" {
		t.Errorf("firemq_paused_queues is %q", samples["firemq_paused_queues"])
	}
	mgmt.CheckFinding(t, get[api.Report](c, "/health/report"), "queue-paused", "q")
	c.responds("POST /queues/%2F/q/get", object{"count": 1, "ackmode": "ack_requeue_false", "encoding": "auto"}, 200, `"payload":"q"`)
	c.responds("PUT /queues/%2F/q/resume", nil, 204)
	c.responds("GET /queues/%2F/q", nil, 200, `"state":"running"`)
}
