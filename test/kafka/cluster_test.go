package kafka

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/firemq/firemq/internal/must"
)

func TestFailover(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	c.Leader(t)
	writers := newWriters(t, c[0].Addr("kafka"), c[1].Addr("kafka"), c[2].Addr("kafka"))
	for round := range *kills {
		leader := c.Leader(t)
		survive(writers, round, leader.Kill, func() {
			// The old leader stays down until all clients have recovered, including its own.
			for _, w := range writers {
				w.await("buffered records", 0, func() any { return w.producer.BufferedProduceRecords() })
			}
			leader.Start(t)
		})
	}
	c.Leader(t)
	verify(writers)
}

func TestRetryAfterFailover(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	leader := c.Leader(t)
	s := newScene(t, leader.Addr("kafka"), "events")
	s.create(1)
	retryAcross(s, leader.Kill, func() { s.addr = c.Without(leader).Leader(t).Addr("kafka") })
}

// The HTTP API of a follower changes groups, and the changes survive the leader.
func TestGroupActionsThroughFollower(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	leader := c.Leader(t)
	follower := c.Without(leader)[0]
	s := newScene(t, follower.Addr("kafka"), "events")
	s.create(1)
	s.produce(0, "a")
	for _, group := range []string{"kept", "deleted"} {
		must.Succeed(t, s.admin.CommitAllOffsets(s.ctx, group, kadm.Offsets{s.name: {0: {At: 1}}}))
	}
	follower.API.Call(t, "POST", "/api/kafka/groups/%2F/kept/reset-offsets", `{"to": "earliest"}`)
	follower.API.Call(t, "DELETE", "/api/kafka/groups/%2F/deleted", nil)
	leader.Kill()
	for _, entry := range []string{"POST /kafka/groups/{vhost}/{name}/reset-offsets", "earliest", "DELETE /kafka/groups/{vhost}/{name}"} {
		if !strings.Contains(leader.Output(), entry) {
			t.Errorf("the audit log lacks %q", entry)
		}
	}
	groups := c.Without(leader).Leader(t).API.Call(t, "GET", "/api/kafka/groups?columns=name,partitions.committed_offset", nil)
	s.equal("groups after the failover", strings.TrimSpace(groups), `[{"name":"kept","partitions":[{"committed_offset":0}]}]`)
}

// A member keeps consuming from its committed offset while the old leader stays down.
func TestGroupAfterFailover(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	leader := c.Leader(t)
	s := newScene(t, c.Without(leader)[0].Addr("kafka"), "events")
	s.create(1)
	s.produce(0, "a")
	member := s.join(append(quickRetries, kgo.AutoCommitInterval(time.Second))...)
	must.Succeed(t, member.CommitRecords(s.ctx, s.poll(member, 1)...))
	leader.Kill()
	s.produce(0, "b", quickRetries...)
	s.admin = kadm.NewClient(s.client()) // the connections of the first were relayed to the old leader
	s.await("offsets that the member commits automatically", "map[0:2]", func() any {
		// Poll errors are expected, because the member loses its coordinator.
		ctx, cancel := context.WithTimeout(s.ctx, 100*time.Millisecond)
		defer cancel()
		for _, r := range member.PollFetches(ctx).Records() {
			s.equal("value after the failover", string(r.Value), "b")
		}
		return s.committed(s.name)
	})
}
