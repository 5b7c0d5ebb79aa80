package mgmt_test

import (
	"fmt"
	"strings"
	"testing"
)

func (c *client) importQueues(prefix string, n int, arguments object) {
	c.t.Helper()
	queues := make([]object, n)
	for i := range queues {
		queues[i] = object{"vhost": "/", "name": fmt.Sprint(prefix, i), "durable": true, "arguments": arguments}
	}
	c.want(204, "POST", "/definitions", object{"queues": queues})
}

func TestLargeExportCanBeImported(t *testing.T) {
	from, to := start(t), start(t)
	for _, prefix := range []string{"a", "b"} {
		from.importQueues(prefix, 700, object{"x-note": strings.Repeat("n", 16_000)})
	}
	export := from.want(200, "GET", "/definitions", nil).body
	if len(export) <= 20<<20 {
		t.Fatalf("the export has only %d bytes", len(export))
	}
	to.want(204, "POST", "/definitions", export)
	if n := to.s.Broker().Objects().Queues; n != 1400 {
		t.Errorf("%d queues were imported", n)
	}
}

func TestMetricsListOnlyTheLongestOfManyQueues(t *testing.T) {
	c := start(t)
	c.importQueues("q", 10_050, object{})
	c.want(200, "POST", "/exchanges/%2F/amq.default/publish", message("q9999", "x")) // last by name
	for path, want := range map[string]int{"//metrics": 10_000, "//metrics/per-object": 10_050} {
		body := c.want(200, "GET", path, nil).body
		if n := strings.Count(body, "\nfiremq_queue_consumers{"); n != want {
			t.Errorf("%s lists %d queues, want %d", path, n, want)
		}
		for _, line := range []string{
			`firemq_queue_messages_ready{vhost="/",queue="q9999"} 1`,
			fmt.Sprint("firemq_metrics_queues_omitted ", 10_050-want),
		} {
			if !strings.Contains(body, line+"\n") {
				t.Errorf("%s lacks %s", path, line)
			}
		}
	}
}

func TestQueuesAreSortedByTheShownValues(t *testing.T) {
	c := start(t)
	c.importQueues("classic", 3, object{})
	c.importQueues("quorum", 2, object{"x-queue-type": "quorum"})
	for _, queue := range []string{"classic1", "classic1", "classic2", "classic2", "classic2", "quorum0"} {
		c.want(200, "POST", "/exchanges/%2F/amq.default/publish", message(queue, "x"))
	}
	for field, want := range map[string]string{
		"name": "quorum1", "vhost": "classic0", "type": "quorum0", "messages": "classic2", "messages_ready": "classic2",
		"message_stats.publish": "classic2", "message_bytes": "classic2",
	} {
		body := c.want(200, "GET", "/queues?page=1&page_size=1&columns=name&sort_reverse=true&sort="+field, nil).body
		if !strings.Contains(body, want) {
			t.Errorf("by %s: got %s, want %s", field, body, want)
		}
	}
}
