package kafka

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The test uses a raw connection, which never connects to the advertised address.
func TestAdvertisedAddress(t *testing.T) {
	t.Parallel()
	defer reportFailure(t)
	s := newScene(t, startFireMQ(t, "--kafka-advertised=kafka.example:19092").addr, "events")
	c := s.dial()
	broker := call[*kmsg.MetadataResponse](c, &kmsg.MetadataRequest{}).Brokers[0]
	s.equal("broker", fmt.Sprint(broker.Host, ":", broker.Port), "kafka.example:19092")
	found := call[*kmsg.FindCoordinatorResponse](c, &kmsg.FindCoordinatorRequest{CoordinatorKey: s.name})
	s.equal("coordinator", fmt.Sprint(found.Host, ":", found.Port), "kafka.example:19092")
}

func TestTopicsAreStreamsOfTheVhost(t *testing.T) {
	t.Parallel()
	defer reportFailure(t)
	n := startFireMQ(t, "--kafka-vhost=data")
	must(n.api("PUT", "vhosts/data", "{}"))
	must(n.api("PUT", "permissions/data/guest", allPermissions))
	must(n.api("PUT", "stream/super-streams/data/declared", `{"partitions": 3}`))
	must(n.api("PUT", "queues/data/queue", `{"durable": true}`))
	s := newScene(t, n.addr, "single")
	s.create(1)
	s.name = "multiple"
	s.create(2)
	for _, stream := range []string{"single", "multiple-0", "multiple-1"} {
		described := must(n.api("GET", "queues/data/"+stream, ""))
		s.equal(stream+" is a stream", strings.Contains(described, `"type":"stream"`), true)
	}
	must(n.api("GET", "stream/super-streams/data/multiple", ""))
	topics := must(s.admin.ListTopics(s.ctx))
	s.equal("topics", topics.Names(), "[declared multiple single]")
	s.equal("partitions of a super stream", len(topics["declared"].Partitions), 3)
}

func TestUnsupportedFeatures(t *testing.T) {
	t.Parallel()
	defer reportFailure(t)
	s := newScene(t, startFireMQ(t).addr, "events")
	_, err := s.admin.CreateTopic(s.ctx, 1, -1, configMap("cleanup.policy=compact"), s.name)
	s.wantError("create a compacted topic", err, kerr.InvalidConfig)
	s.create(1)
	s.wantError("enable compaction", s.alter(set("cleanup.policy", "compact")), kerr.InvalidConfig)

	// Clients report UNSUPPORTED_VERSION for an API that the broker does not list.
	c := s.dial()
	for _, key := range []kmsg.Key{kmsg.AddPartitionsToTxn, kmsg.EndTxn, kmsg.ShareGroupHeartbeat, kmsg.ShareFetch} {
		_, listed := c.versions[key.Int16()]
		s.equal(key.Name()+" is listed", listed, false)
	}
	request := kmsg.NewPtrInitProducerIDRequest()
	request.TransactionalID = new("transaction")
	err = kerr.ErrorForCode(call[*kmsg.InitProducerIDResponse](c, request).ErrorCode)
	if err == nil || kerr.IsRetriable(err) {
		t.Errorf("transactional producer: got %v, want a permanent error", err)
	}
}
