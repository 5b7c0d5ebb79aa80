package mgmt_test

import (
	"testing"

	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/server"
)

func TestTopicSettingsAndGroups(t *testing.T) {
	c := startKafkaGroups(t, server.Options{})
	c.responds("GET /kafka/groups/%2F?topic=orders", nil, 200, `"name":"audit"`)
	if groups := get[[]object](c, "/kafka/groups/%2F?topic=other"); len(groups) != 0 {
		t.Errorf("another topic has the groups %v", groups)
	}

	const topic, partition = "/stream/super-streams/%2F/orders/topic-settings", "/queues/%2F/orders-0/topic-settings"
	c.want(201, "PUT", "/policies/%2F/short", object{"pattern": "^orders-0$", "definition": object{"max-age": "1h"}})
	got := get[api.TopicSettings](c, topic).Variants
	if len(got) != 2 || got[0].Settings["retention.ms"] != "3600000" || got[1].Settings["retention.ms"] != "-1" {
		t.Errorf("got %+v, want the policy's retention for one partition", got)
	}
	c.want(201, "PUT", "/queues/%2F/latest", object{"durable": true, "arguments": object{"x-queue-type": "stream", "x-cleanup-policy": "compact", "x-max-age": "1h"}})
	compacted := get[api.TopicSettings](c, "/queues/%2F/latest/topic-settings").Variants[0].Settings
	if compacted["retention.ms"] != "" || compacted["delete.retention.ms"] != "86400000" {
		t.Errorf("got %v, want compaction without retention", compacted)
	}

	app := c.addUser("app", "management").grant("/", ".*", ".*", ".*")
	app.want(200, "GET", partition, nil)
	c.want(200, "POST", "/kafka/acls/%2F", denial("app", "describe_configs", "topic", "orders"))
	app.want(401, "GET", topic, nil)
	app.want(401, "GET", partition, nil)
}
