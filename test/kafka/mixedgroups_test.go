package kafka

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
)

// classicMember is a cooperative member of the classic protocol.
type classicMember struct {
	*kmsg.JoinGroupRequest
	conn       *rawConn
	generation int32
	partitions []int32
	userData   []byte // that it adds to its assignment as the leader
}

func (s *scene) classicMember(instance *string) *classicMember {
	c := s.dial()
	m := &classicMember{JoinGroupRequest: c.joinRequest(10 * timeout), conn: c}
	m.InstanceID = instance
	return m
}

// rejoin joins and syncs. As the leader, the member assigns itself these partitions.
func (m *classicMember) rejoin(partitions ...int32) int16 {
	s := m.conn.s
	subscription := kmsg.ConsumerMemberMetadata{
		Version: 1, Topics: []string{s.name},
		OwnedPartitions: []kmsg.ConsumerMemberMetadataOwnedPartition{{Topic: s.name, Partitions: m.partitions}},
	}
	m.Protocols[0].Metadata = subscription.AppendTo(nil)
	joined := call[*kmsg.JoinGroupResponse](m.conn, m.JoinGroupRequest)
	m.MemberID = joined.MemberID
	if joined.ErrorCode == kerr.MemberIDRequired.Code {
		joined = call[*kmsg.JoinGroupResponse](m.conn, m.JoinGroupRequest)
	}
	if joined.ErrorCode != 0 {
		return joined.ErrorCode
	}
	m.generation = joined.Generation
	assignment := kmsg.ConsumerMemberAssignment{
		Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: s.name, Partitions: partitions}}, UserData: m.userData,
	}
	synced := call[*kmsg.SyncGroupResponse](m.conn, &kmsg.SyncGroupRequest{
		Group: s.name, MemberID: m.MemberID, InstanceID: m.InstanceID, Generation: m.generation,
		ProtocolType: joined.ProtocolType, Protocol: joined.Protocol,
		GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberID: m.MemberID, MemberAssignment: assignment.AppendTo(nil)}},
	})
	if synced.ErrorCode == 0 {
		must.Succeed(s, assignment.ReadFrom(synced.MemberAssignment))
		m.partitions = nil
		for _, t := range assignment.Topics {
			m.partitions = append(m.partitions, t.Partitions...)
		}
	}
	return synced.ErrorCode
}

func (m *classicMember) beat() int16 { return m.conn.heartbeat(m.MemberID, m.generation, m.InstanceID) }

// startCustomGroup starts a classic group that cannot change its protocol.
func (s *scene) startCustomGroup() *classicMember {
	m := s.classicMember(nil)
	m.Protocols = slices.Insert(m.Protocols, 0, kmsg.JoinGroupRequestProtocol{Name: "custom"})
	m.userData = []byte("tasks")
	s.wantCode("join", m.rejoin(0), nil)
	return m
}

func (s *scene) hasType(protocol string) bool {
	_, listed := must.Get(s.admin.ListGroupsByType(s.ctx, []string{protocol}))(s)[s.name]
	return listed
}

// startMixedGroup gives one of two partitions to a member of each protocol.
func (s *scene) startMixedGroup() (*classicMember, *rawMember) {
	s.create(2)
	classic, modern := s.classicMember(nil), s.member("modern", nil)
	s.wantCode("join", classic.rejoin(0, 1), nil)
	first := classic.generation
	modern.awaitPartitions(0)
	s.await("heartbeats", []int16{0, kerr.RebalanceInProgress.Code}, func() any { return []int16{modern.beat(), classic.beat()} })
	s.equal("first round", []any{classic.rejoin(), classic.generation, len(classic.partitions)}, []any{0, first, 1})
	s.equal("the other member during the revocation", []any{modern.beat(), modern.partitions()}, "[0 []]")
	kept := classic.partitions[0]
	s.wantCode("commit during the revocation", classic.conn.commit(classic.MemberID, first, 1-kept, ""), nil)
	s.equal("second round", []any{classic.rejoin(), classic.generation, classic.beat()}, []any{0, modern.MemberEpoch, 0})
	s.equal("the other member", []any{modern.beat(), modern.partitions()}, []any{0, []int32{1 - kept}})
	s.wantCode("late commit", classic.conn.commit(classic.MemberID, first, 1-kept, ""), kerr.IllegalGeneration)
	return classic, modern
}

func mixedGroup(s *scene) {
	classic, modern := s.startMixedGroup()
	g := call[*kmsg.ConsumerGroupDescribeResponse](classic.conn, &kmsg.ConsumerGroupDescribeRequest{Groups: []string{s.name}}).Groups[0]
	types := map[string]int8{}
	for _, m := range g.Members {
		types[m.MemberID] = m.MemberType
	}
	s.equal("types of the members", types, map[string]int8{classic.MemberID: 0, "modern": 1})
	s.equal("state and type", []any{g.State, s.hasType("consumer")}, "[Stable true]")
	s.wantCode("classic heartbeat of the other member", classic.conn.heartbeat("modern", modern.MemberEpoch, nil), kerr.UnknownMemberID)
	s.wantCode("sync with another generation", classic.conn.sync(classic.MemberID, 99), kerr.IllegalGeneration)
	other := s.classicMember(nil)
	other.Protocols[0].Name = "roundrobin"
	s.wantCode("no common assignor", other.rejoin(), kerr.InconsistentGroupProtocol)
	other = s.classicMember(nil)
	other.ProtocolType = "connect"
	s.wantCode("other protocol type", other.rejoin(), kerr.InconsistentGroupProtocol)

	modern.leave()
	s.await("errors, type and the member's own assignment", "[0 0 true [1]]", func() any {
		return []any{classic.rejoin(1), classic.beat(), s.hasType("classic"), classic.partitions}
	})
}

func mixedStatic(s *scene) {
	s.create(1)
	classic, modern, other := s.classicMember(new("static")), s.member("modern", new("static")), s.member("other", nil)
	s.wantCode("join", classic.rejoin(0), nil)
	s.equal("restart with the consumer protocol", []any{modern.beat(), modern.partitions()}, "[0 [0]]")
	s.wantCode("the replaced member", classic.beat(), kerr.FencedInstanceID)
	other.awaitPartitions(0)
	classic = s.classicMember(new("static"))
	s.await("restart with the classic protocol", "[0 [0]]", func() any { return []any{classic.rejoin(), classic.partitions} })
	s.wantCode("the replaced member", modern.beat(), kerr.FencedInstanceID)
	must.Succeed(s, must.Get(s.admin.LeaveGroup(s.ctx, kadm.LeaveGroup(s.name).InstanceIDs("static")))(s).Error())
	other.awaitPartitions(1)
}

func mixedRefusals(s *scene) {
	s.create(1)
	worker := s.named("connect").classicMember(nil)
	worker.ProtocolType = "connect"
	s.wantCode("join", worker.rejoin(), nil)
	for _, classic := range []*classicMember{worker, s.startCustomGroup()} {
		m := classic.conn.s.member("m", nil)
		// FireMQ gives other clients the code with which they fall back to the classic protocol.
		call[*kmsg.ApiVersionsResponse](m.conn, &kmsg.ApiVersionsRequest{ClientSoftwareName: "apache-kafka-java", ClientSoftwareVersion: "4"})
		s.wantCode("joining "+m.Group, m.beat(), kerr.GroupIDNotFound)
		s.wantCode("the classic member", classic.beat(), nil)
	}
}

func TestMixedGroupForOperators(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	s := newScene(t, n.Addr("kafka"), "events")
	classic, _ := s.startMixedGroup()
	s.awaitStable(1, 1)
	var view api.KafkaGroup
	n.API.Get(t, "/api/kafka/groups/%2F/events", &view)
	own := classic.partitions[0]
	s.equal("type, state and owners", []string{view.Type, view.State, view.Partitions[own].Owner.ID, view.Partitions[1-own].Owner.ID},
		[]string{"consumer", "Stable", classic.MemberID, "modern"})

	streams := s.classicMember(nil)
	streams.Protocols[0].Name = "stream"
	s.wantCode("join", streams.rejoin(), kerr.InconsistentGroupProtocol)
	n.AwaitLog(t, "cannot assign the tasks of Kafka Streams")
}
