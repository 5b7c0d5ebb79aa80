package mgmt_test

import (
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/tier"
	"github.com/firemq/firemq/mgmt/api"
)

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
	must.Eventually(t, "the purge removes the dead letters", func() bool { // a purge does not see a dead letter in the middle of a retry
		c.want(204, "DELETE", "/queues/%2F/q/contents", nil)
		samples, _ := scrape(t, c, "/metrics")
		return samples[`firemq_messages_removed_total{reason="purged"}`] == "1"
	})
}

func TestRetainedCursorSurvivesRetries(t *testing.T) {
	tier.System(t)
	const total = 1100 // retries move messages only if they exceed one batch of 1,024
	c := start(t)
	c.want(201, "PUT", "/queues/%2F/q", object{"durable": true, "arguments": object{
		"x-queue-type": "quorum", "x-overflow": "reject-publish", "x-message-ttl": 0,
		"x-dead-letter-exchange": "missing", "x-dead-letter-strategy": "at-least-once",
	}})
	for range total {
		c.want(200, "POST", "/exchanges/%2F/amq.default/publish", message("q", "m"))
	}
	// page returns n messages that end with the sequence number last, if that is not 0. It polls
	// because a page omits dead letters in the middle of a retry.
	page := func(query string, n int, last uint64) (b api.Browse) {
		must.Eventually(t, "the page is complete", func() bool {
			b = get[api.Browse](c, "/queues/%2F/q/messages?state=retained&"+query)
			return len(b.Messages) == n && (last == 0 || b.Messages[n-1].Sequence == last)
		})
		return b
	}
	first := page("count=1000", 1000, 0)
	all := append(first.Messages, page("count=1000&cursor="+first.Cursor, total-1000, 0).Messages...)
	cursor := func() string { return page("count=100", 100, all[99].Sequence).Cursor }
	before := cursor()
	must.Eventually(t, "the cursor changes", func() bool { return cursor() != before }) // a retry has moved the message
	rest := page("count=1000&cursor="+before, total-100, all[total-1].Sequence)
	if rest.More || rest.Messages[0].Sequence != all[100].Sequence {
		t.Errorf("second page starts at %d, want %d; more: %t", rest.Messages[0].Sequence, all[100].Sequence, rest.More)
	}
}

func TestGroupingNeedsReadPermissionAndReadyMessages(t *testing.T) {
	c := start(t)
	c.want(201, "PUT", "/queues/%2F/dead", object{})
	const path = "/queues/%2F/dead/dead-letters"
	c.responds("GET "+path, nil, 200, `"groups":[]`)
	c.responds("GET "+path+"?state=unacked", nil, 400, "only ready messages")
	c.addUser("blind", "administrator").grant("/", ".*", ".*", "^$").want(401, "GET", path, nil)
}
