package kafka

import (
	"slices"
	"time"

	"github.com/firemq/firemq/internal/must"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// rawMember is a member of the consumer protocol. It sends all fields, and accepts each assignment at once.
type rawMember struct {
	kmsg.ConsumerGroupHeartbeatRequest
	conn     *rawConn
	interval int32
}

func (s *scene) member(id string, instance *string) *rawMember {
	return &rawMember{conn: s.dial(), ConsumerGroupHeartbeatRequest: kmsg.ConsumerGroupHeartbeatRequest{
		Group: s.name, MemberID: id, InstanceID: instance, RebalanceTimeoutMillis: int32(timeout.Milliseconds()),
		SubscribedTopicNames: []string{s.name}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
	}}
}

func (m *rawMember) beat() int16 {
	r := call[*kmsg.ConsumerGroupHeartbeatResponse](m.conn, &m.ConsumerGroupHeartbeatRequest)
	if r.ErrorCode == 0 {
		m.MemberEpoch, m.interval = r.MemberEpoch, r.HeartbeatIntervalMillis
	}
	if r.Assignment != nil {
		m.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		for _, t := range r.Assignment.Topics {
			m.Topics = append(m.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic(t))
		}
	}
	return r.ErrorCode
}

func (m *rawMember) leave() {
	m.MemberEpoch = -1
	m.conn.s.wantCode("leave", m.beat(), nil)
}

func (m *rawMember) partitions() (all []int32) {
	for _, t := range m.Topics {
		all = append(all, t.Partitions...)
	}
	slices.Sort(all)
	return all
}

func (m *rawMember) awaitPartitions(count int) {
	m.conn.s.Helper()
	m.conn.s.await("error and partitions of "+m.MemberID, []int{0, count}, func() any { return []int{int(m.beat()), len(m.partitions())} })
}

func (s *scene) consumerGroup() kadm.DescribedConsumerGroup {
	return must.Get(s.admin.DescribeConsumerGroups(s.ctx, s.name))(s)[s.name]
}

func (s *scene) configureGroup(name, value string) int16 {
	return call[*kmsg.IncrementalAlterConfigsResponse](s.dial(), &kmsg.IncrementalAlterConfigsRequest{
		Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: s.name,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}},
		}},
	}).Resources[0].ErrorCode
}

func consumerRebalance(s *scene) {
	s.create(4)
	a, b := s.member("a", nil), s.member("b", nil)
	a.awaitPartitions(4)
	first := a.MemberEpoch
	b.awaitPartitions(0)
	a.awaitPartitions(2)
	b.beat()
	s.equal("state, epoch and the new member's partitions before the confirmation",
		[]any{s.consumerGroup().State, a.MemberEpoch, b.partitions()}, []any{"Reconciling", first, "[]"})
	missed := *a
	a.beat()
	s.equal("error and epoch after a lost response", []any{missed.beat(), missed.MemberEpoch}, []any{0, a.MemberEpoch})
	b.awaitPartitions(2)
	s.equal("partitions", slices.Sorted(slices.Values(append(a.partitions(), b.partitions()...))), "[0 1 2 3]")
	g := s.consumerGroup()
	s.equal("state, assignor and members", []any{g.State, g.AssignorName, len(g.Members)}, "[Stable uniform 2]")
	s.wantCode("commit of a revoked partition", a.conn.commit("a", first, b.partitions()[0], ""), kerr.StaleMemberEpoch)
	s.wantCode("commit", a.conn.commit("a", a.MemberEpoch, a.partitions()[0], ""), nil)

	b.leave()
	must.Succeed(s, must.Get(s.admin.UpdatePartitions(s.ctx, 5, s.name))(s).Error())
	a.awaitPartitions(5)
	must.Get(s.admin.DeleteTopic(s.ctx, s.name))(s)
	a.awaitPartitions(0)
}

func consumerErrors(s *scene) {
	s.create(1)
	s.commit(0)
	joined := s.member("joined", nil)
	joined.awaitPartitions(1)
	for name, c := range map[string]struct {
		change func(*rawMember)
		want   error
	}{
		"no member ID":       {func(m *rawMember) { m.MemberID = "" }, kerr.InvalidRequest},
		"no subscription":    {func(m *rawMember) { m.SubscribedTopicNames = nil }, kerr.InvalidRequest},
		"pause without name": {func(m *rawMember) { m.MemberEpoch = -2 }, kerr.InvalidRequest},
		"unknown assignor":   {func(m *rawMember) { m.ServerAssignor = new("sticky") }, kerr.UnsupportedAssignor},
		"invalid pattern":    {func(m *rawMember) { m.SubscribedTopicRegex = new("(") }, kerr.InvalidRegularExpression},
		"unknown member":     {func(m *rawMember) { m.MemberEpoch = 1 }, kerr.UnknownMemberID},
		"future epoch":       {func(m *rawMember) { m.MemberID, m.MemberEpoch = "joined", 99 }, kerr.FencedMemberEpoch},
	} {
		m := s.member("m", nil)
		c.change(m)
		s.wantCode(name, m.beat(), c.want)
	}
	s.wantCode("commit of a tool", joined.conn.commit("", -1, 0, ""), kerr.UnknownMemberID)
	s.wantError("delete the group", must.Get(s.admin.DeleteGroups(s.ctx, s.name))(s)[s.name].Err, kerr.NonEmptyGroup)
	s.wantError("delete an offset", must.Get(s.admin.DeleteOffsets(s.ctx, s.name, kadm.TopicsSet{s.name: {0: {}}}))(s)[s.name][0], kerr.GroupSubscribedToTopic)
	s.wantError("describe an unknown group", s.named("unknown").consumerGroup().Err, kerr.GroupIDNotFound)
	x := s.epochTransactor("a", time.Minute)
	s.wantCode("transactional commit with a future epoch", x.sendOffset(1, "joined", 99), kerr.IllegalGeneration)
}

func consumerStatic(s *scene) {
	s.create(1)
	old, successor, other := s.member("old", new("static")), s.member("successor", new("static")), s.member("other", nil)
	old.awaitPartitions(1)
	s.wantCode("a second process", successor.beat(), kerr.UnreleasedInstanceID)
	epoch := old.MemberEpoch
	old.MemberEpoch = -2
	s.wantCode("stop", old.beat(), nil)
	s.equal("error, epoch and partitions after the restart", []any{successor.beat(), successor.MemberEpoch, successor.partitions()}, []any{0, epoch, "[0]"})
	old.MemberEpoch = epoch
	s.wantCode("the replaced member", old.beat(), kerr.FencedInstanceID)
	other.awaitPartitions(0)
	must.Succeed(s, must.Get(s.admin.LeaveGroup(s.ctx, kadm.LeaveGroup(s.name).InstanceIDs("static")))(s).Error())
	other.awaitPartitions(1)
}

func consumerPattern(s *scene) {
	s.named("a").create(1)
	s.named("a.longer").create(4)
	m := s.member("m", nil)
	m.SubscribedTopicNames, m.SubscribedTopicRegex = []string{}, new(s.name+`\.(a|ab)`)
	m.awaitPartitions(1)
	s.named("ab").create(2)
	m.awaitPartitions(3)
}

func consumerConversion(s *scene) {
	s.create(1)
	for _, protocol := range []string{"classic", "consumer", "classic"} {
		s.produce(0, protocol)
		options := []kgo.Opt{kgo.DisableAutoCommit(), kgo.Balancers(kgo.RangeBalancer())}
		if protocol == "consumer" {
			options = append(options, kgo.ServerSideBalancer())
		}
		member := s.join(options...)
		records := s.poll(member, 1)
		s.equal("values after the committed offset", values(records), protocol)
		must.Succeed(s, member.CommitRecords(s.ctx, records...))
		s.equal("listed as "+protocol, s.hasType(protocol), true)
		member.Close()
	}
}

func consumerSettings(s *scene) {
	s.wantCode("unknown setting", s.configureGroup("consumer.colour", "1"), kerr.InvalidConfig)
	s.wantCode("short timeout", s.configureGroup("consumer.session.timeout.ms", "1000"), kerr.InvalidConfig)
	s.wantCode("heartbeat interval", s.configureGroup("consumer.heartbeat.interval.ms", "7000"), nil)
	m := s.member("m", nil)
	s.await("error and interval", "[0 7000]", func() any { return []any{m.beat(), m.interval} })
}
