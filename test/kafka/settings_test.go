package kafka

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/must"
)

// The test uses a raw connection, which never connects to the advertised address.
func TestAdvertisedAddress(t *testing.T) {
	t.Parallel()
	s := newScene(t, startFireMQ(t, "--kafka-advertised=kafka.example:19092").Addr("kafka"), "events")
	c := s.dial()
	broker := call[*kmsg.MetadataResponse](c, &kmsg.MetadataRequest{}).Brokers[0]
	s.equal("broker", fmt.Sprint(broker.Host, ":", broker.Port), "kafka.example:19092")
	found := call[*kmsg.FindCoordinatorResponse](c, &kmsg.FindCoordinatorRequest{CoordinatorKey: s.name})
	s.equal("coordinator", fmt.Sprint(found.Host, ":", found.Port), "kafka.example:19092")
}

func TestTopicsAreStreamsOfTheVhost(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t, "--kafka-vhost=data")
	n.API.Call(t, "PUT", "/api/vhosts/data", "{}")
	n.API.Call(t, "PUT", "/api/permissions/data/guest", allPermissions)
	n.API.Call(t, "PUT", "/api/stream/super-streams/data/declared", `{"partitions": 3}`)
	n.API.Call(t, "PUT", "/api/queues/data/queue", `{"durable": true}`)
	s := newScene(t, n.Addr("kafka"), "single")
	s.create(1)
	s.name = "multiple"
	s.create(2)
	for _, stream := range []string{"single", "multiple-0", "multiple-1"} {
		described := n.API.Call(t, "GET", "/api/queues/data/"+stream, "")
		s.equal(stream+" is a stream", strings.Contains(described, `"type":"stream"`), true)
	}
	n.API.Call(t, "GET", "/api/stream/super-streams/data/multiple", "")
	topics := must.Get(s.admin.ListTopics(s.ctx))(t)
	s.equal("topics", topics.Names(), "[declared multiple single]")
	s.equal("partitions of a super stream", len(topics["declared"].Partitions), 3)
}

func TestUnsupportedFeatures(t *testing.T) {
	t.Parallel()
	s := newScene(t, startFireMQ(t).Addr("kafka"), "events")
	// Clients report UNSUPPORTED_VERSION for an API that the broker does not list.
	c := s.dial()
	for _, key := range []kmsg.Key{kmsg.ShareGroupHeartbeat, kmsg.ShareFetch} {
		_, listed := c.versions[key.Int16()]
		s.equal(key.Name()+" is listed", listed, false)
	}
}
