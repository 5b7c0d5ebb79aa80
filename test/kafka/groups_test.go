package kafka

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/firemq/firemq/internal/must"
)

func (s *scene) join(options ...kgo.Opt) *kgo.Client {
	return s.client(append(options, kgo.ConsumerGroup(s.name), kgo.ConsumeTopics(s.name))...)
}

func (s *scene) group() kadm.DescribedGroup {
	return must.Get(s.admin.DescribeGroups(s.ctx, s.name))(s)[s.name]
}

// awaitStable waits until the members own the given numbers of partitions, in ascending order.
func (s *scene) awaitStable(counts ...int) {
	s.Helper()
	s.await("state and assignment sizes", []any{"Stable", counts}, func() any {
		g := s.group()
		var got []int
		for _, m := range g.Members {
			count := 0
			assignment, ok := m.Assigned.AsConsumer()
			if ok && len(assignment.Topics) > 0 {
				count = len(assignment.Topics[0].Partitions)
			}
			got = append(got, count)
		}
		slices.Sort(got)
		return []any{g.State, got}
	})
}

func eagerRebalance(s *scene) { rebalance(s, kgo.RangeBalancer(), 4) }

func cooperativeRebalance(s *scene) { rebalance(s, kgo.CooperativeStickyBalancer(), 2) }

// rebalance adds a second member, for which the first must give up wantRevoked of 4 partitions.
func rebalance(s *scene, balancer kgo.GroupBalancer, wantRevoked int) {
	produce := func(word string) {
		for partition := range int32(4) {
			s.produce(partition, word)
		}
	}
	s.create(4)
	produce("a")
	var revoked atomic.Int64
	first := s.join(kgo.Balancers(balancer),
		kgo.OnPartitionsRevoked(func(_ context.Context, _ *kgo.Client, lost map[string][]int32) {
			revoked.Add(int64(len(lost[s.name])))
		}))
	s.equal("only member", values(s.poll(first, 4)), "a a a a")
	must.Succeed(s, first.CommitUncommittedOffsets(s.ctx))

	second := s.join(kgo.Balancers(balancer))
	s.awaitStable(2, 2)
	s.equal("protocol", s.group().Protocol, balancer.ProtocolName())
	s.equal("revoked partitions", revoked.Load(), wantRevoked)
	produce("b")
	for _, member := range []*kgo.Client{first, second} {
		s.equal("one of two members", values(s.poll(member, 2)), "b b")
		must.Succeed(s, member.CommitUncommittedOffsets(s.ctx))
	}

	first.Close()
	s.awaitStable(4)
	produce("c")
	s.equal("remaining member", values(s.poll(second, 4)), "c c c c")
}

func staticMembership(s *scene) {
	join := func(instance string) *kgo.Client {
		return s.join(kgo.InstanceID(instance), kgo.SessionTimeout(2*timeout))
	}
	generation := func(c *kgo.Client) any {
		_, generation := c.GroupMetadata()
		return generation
	}
	s.create(2)
	leader := join("leader")
	s.awaitStable(2)
	follower := join("follower")
	s.awaitStable(1, 1)
	s.produce(0, "a")
	s.produce(1, "a")
	owned := s.poll(follower, 1)[0].Partition
	oldID, _ := follower.GroupMetadata()
	before := generation(follower)

	follower.Close()
	follower = join("follower")
	s.produce(owned, "b")
	s.equal("partition after a restart", s.poll(follower, 1)[0].Partition, owned)
	s.equal("generation after a restart", generation(follower), before)
	s.wantCode("heartbeat of the replaced member",
		s.dial().heartbeat(oldID, before.(int32), new("follower")), kerr.FencedInstanceID)

	leader.Close()
	must.Succeed(s, must.Get(s.admin.LeaveGroup(s.ctx, kadm.LeaveGroup(s.name).InstanceIDs("leader")))(s).Error())
	s.awaitStable(2)
}

// A member that neither leaves nor sends heartbeats loses its partitions.
func sessionTimeout(s *scene) {
	const shortestAllowed = 6 * time.Second
	s.create(1)
	s.commit(0) // keeps the group after its last member
	c := s.dial()
	member := c.joinAndSync(shortestAllowed)
	s.await("state", "Empty", func() any { return s.group().State })
	s.wantCode("heartbeat", c.heartbeat(member.MemberID, member.Generation, nil), kerr.UnknownMemberID)
}

func commits(s *scene) {
	s.create(2)
	s.produce(0, "a b c d")
	first := s.join(kgo.DisableAutoCommit())
	must.Succeed(s, first.CommitRecords(s.ctx, s.poll(first, 4)[1]))
	first.Close()
	second := s.join(kgo.DisableAutoCommit())
	s.equal("values after the commit", values(s.poll(second, 2)), "c d")
	second.Close()

	// A commit may move backwards or past the end.
	var offsets kadm.Offsets
	offsets.Add(kadm.Offset{Topic: s.name, Partition: 0, At: 1, LeaderEpoch: -1, Metadata: "note"})
	offsets.Add(kadm.Offset{Topic: s.name, Partition: 1, At: 99, LeaderEpoch: -1})
	must.Succeed(s, s.admin.CommitAllOffsets(s.ctx, s.name, offsets))
	s.equal("committed offsets", s.committed(s.name), "map[0:1 1:99]")
	s.equal("metadata", must.Get(s.admin.FetchOffsets(s.ctx, s.name))(s)[s.name][0].Metadata, "note")
	s.equal("offsets of an unknown group", s.committed(s.name+".unknown"), "map[]")

	deleted := must.Get(s.admin.DeleteOffsets(s.ctx, s.name, kadm.TopicsSet{s.name: {1: {}}}))(s)
	must.Succeed(s, deleted[s.name][1])
	s.equal("offsets after a deletion", s.committed(s.name), "map[0:1]")
}

func groupAdmin(s *scene) {
	listed := func(states ...string) bool {
		return slices.Contains(must.Get(s.admin.ListGroups(s.ctx, states...))(s).Groups(), s.name)
	}
	deleteGroup := func() error { return must.Get(s.admin.DeleteGroups(s.ctx, s.name))(s)[s.name].Err }
	s.create(1)
	s.produce(0, "a b c")
	member := s.join(kgo.ClientID("billing"), kgo.DisableAutoCommit())
	must.Succeed(s, member.CommitRecords(s.ctx, s.poll(member, 3)[0]))
	s.awaitStable(1)

	g := s.group()
	s.equal("protocol type and client", []any{g.ProtocolType, g.Members[0].ClientID}, "[consumer billing]")
	s.equal("client host", strings.TrimPrefix(g.Members[0].ClientHost, "/"), "127.0.0.1")
	s.equal("lag", must.Get(s.admin.Lag(s.ctx, s.name))(s)[s.name].Lag.Total(), 2)
	s.equal("listed in any state, Stable and Empty",
		[]bool{listed(), listed("Stable"), listed("Empty")}, "[true true false]")
	s.wantError("delete a group with a member", deleteGroup(), kerr.NonEmptyGroup)
	inUse := must.Get(s.admin.DeleteOffsets(s.ctx, s.name, kadm.TopicsSet{s.name: {0: {}}}))(s)
	s.wantError("delete a member's offset", inUse[s.name][0], kerr.GroupSubscribedToTopic)

	member.Close()
	s.await("listed as Empty", true, func() any { return listed("Empty") })
	must.Succeed(s, deleteGroup())
	s.equal("listed after deletion", listed(), false)
	s.equal("offsets after deletion", s.committed(s.name), "map[]")
	s.wantError("delete an unknown group", deleteGroup(), kerr.GroupIDNotFound)
}
