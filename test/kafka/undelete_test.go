package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestDeletedTopicReturnsFromABackup(t *testing.T) {
	t.Parallel()
	testUndelete(t, startFireMQ(t), func(n *brokertest.Broker) *brokertest.Broker { return restoreBackup(t, n) })
}

func TestDeletedTopicReturnsAfterFailovers(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	testUndelete(t, c.Leader(t), func(leader *brokertest.Broker) *brokertest.Broker {
		leader.Kill()
		c.Without(leader).Leader(t)
		leader.Start(t)
		return c.Leader(t)
	})
}

// testUndelete deletes a topic and then its vhost. replace moves the data to another broker.
func testUndelete(t *testing.T, n *brokertest.Broker, replace func(*brokertest.Broker) *brokertest.Broker) {
	must.Eventually(t, "the trash", func() bool { // a new cluster first raises its version
		var trash struct{ Enabled bool }
		n.API.Get(t, "/api/trash", &trash)
		return trash.Enabled
	})
	s := newScene(t, n.Addr("kafka"), "events")
	s.create(2)
	s.produce(0, "a b c")
	s.commit(1)
	id := must.Get(s.admin.ListTopics(s.ctx, s.name))(s)[s.name].ID
	second := s.read(0, 1, 2)[0]
	wantRestored := func() {
		t.Helper()
		s = newScene(t, n.Addr("kafka"), s.name)
		topic := must.Get(s.admin.ListTopics(s.ctx, s.name))(s)[s.name]
		s.equal("ID and partitions", []any{topic.ID, len(topic.Partitions)}, []any{id, 2})
		member := s.join(kgo.DisableAutoCommit())
		defer member.Close()
		records := s.poll(member, 2)
		s.equal("the group's records", []any{values(records), records[0].Offset, records[0].Timestamp}, []any{"b c", 1, second.Timestamp})
	}

	must.Get(s.admin.DeleteTopic(s.ctx, s.name))(s)
	s.wantCode("a fetch", s.dial().fetch(fetchRequest(s.name, 0, 0)).ErrorCode, kerr.UnknownTopicOrPartition)
	s.equal("offsets of the deleted topic", len(s.committed(s.name)), 0)
	n = replace(n)
	n.API.Call(t, "POST", "/api/trash/%2F/restore", `{"source": "events"}`)
	wantRestored()

	n.API.Call(t, "DELETE", "/api/vhosts/%2F", nil)
	n = replace(n)
	n.API.Call(t, "POST", "/api/trash/%2F/restore-vhost", `{}`)
	wantRestored()
	s.produce(1, "d")
}
