package kafka

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/must"
)

// assignment has the replicas of each partition.
type assignment map[int32][]int32

func (c *rawConn) createAssigned(factor int16, a assignment) int16 {
	topic := kmsg.CreateTopicsRequestTopic{Topic: c.s.name, NumPartitions: -1, ReplicationFactor: factor}
	for partition, replicas := range a {
		topic.ReplicaAssignment = append(topic.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: partition, Replicas: replicas})
	}
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = append(request.Topics, topic)
	return call[*kmsg.CreateTopicsResponse](c, request).Topics[0].ErrorCode
}

// addAssigned has an assignment for one new partition.
func (c *rawConn) addAssigned(total int32, replicas ...int32) int16 {
	request := kmsg.NewPtrCreatePartitionsRequest()
	request.Topics = []kmsg.CreatePartitionsRequestTopic{{
		Topic: c.s.name, Count: total, Assignment: []kmsg.CreatePartitionsRequestTopicAssignment{{Replicas: replicas}},
	}}
	return call[*kmsg.CreatePartitionsResponse](c, request).Topics[0].ErrorCode
}

func (c *rawConn) reassign(partition int32, mayChangeFactor bool, replicas ...int32) int16 {
	request := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	request.AllowReplicationFactorChange = mayChangeFactor
	request.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{
		Topic: c.s.name, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Partition: partition, Replicas: replicas}},
	}}
	return call[*kmsg.AlterPartitionAssignmentsResponse](c, request).Topics[0].Partitions[0].ErrorCode
}

func replicaAssignments(s *scene) {
	c := s.dial()
	invalid := kerr.InvalidReplicaAssignment
	s.wantCode("a factor beside an assignment", c.createAssigned(1, assignment{0: {1}}), kerr.InvalidRequest)
	s.wantCode("a gap", c.createAssigned(-1, assignment{0: {1}, 2: {1}}), invalid)
	s.wantCode("CreateTopics", c.createAssigned(-1, assignment{0: {1}, 1: {1}}), nil)
	s.wantCode("too few assignments", c.addAssigned(4, 1), invalid)
	s.wantCode("CreatePartitions", c.addAssigned(3, 1), nil)
	for name, replicas := range map[string][]int32{"no": {}, "an unknown": {7}, "a repeated": {1, 1}} {
		s.wantCode("a topic with "+name+" broker", s.named("other").dial().createAssigned(-1, assignment{0: replicas}), invalid)
		s.wantCode("a partition with "+name+" broker", c.addAssigned(4, replicas...), invalid)
		s.wantCode("a reassignment to "+name+" broker", c.reassign(0, true, replicas...), invalid)
	}
	s.wantCode("the current replicas", c.reassign(2, false, 1), nil)
	s.wantCode("a missing partition", c.reassign(3, true, 1), kerr.UnknownTopicOrPartition)
	s.wantCode("a cancellation", c.reassign(0, true), kerr.NoReassignmentInProgress)
}

// awaitReplicas waits for each partition's numbers of replicas and of in-sync replicas.
func (s *scene) awaitReplicas(want string) {
	s.Helper()
	s.await("replicas", want, func() any {
		var counts [][2]int
		described, _ := s.brokers()
		for _, p := range described.Topics[0].Partitions {
			s.equal("first replica", p.Replicas[0], p.Leader)
			counts = append(counts, [2]int{len(p.Replicas), len(p.ISR)})
		}
		return counts
	})
}

// Terraform's provider uses Sarama.
func TestToolsManageTheReplicationFactor(t *testing.T) {
	t.Parallel()
	nodes := startCluster(t)
	leader := nodes.Leader(t)
	s := newScene(t, leader.Addr("kafka"), "default")
	s.create(1)
	s.awaitBrokers(nodes, 3)
	before, brokers := s.brokers()
	ids := slices.Collect(maps.Keys(brokers))
	config := sarama.NewConfig()
	config.Version = sarama.V2_7_0_0
	admin := must.Get(sarama.NewClusterAdmin([]string{s.addr}, config))(t)
	defer admin.Close()

	s = s.named("managed")
	c := s.dial()
	s.wantCode("unequal partitions", c.createAssigned(-1, assignment{0: ids, 1: ids[:2]}), kerr.InvalidReplicaAssignment)
	must.Succeed(t, admin.CreateTopic(s.name, &sarama.TopicDetail{NumPartitions: 2, ReplicationFactor: 2}, false))
	s.wantCode("a partition with another factor", c.addAssigned(3, ids...), kerr.InvalidReplicaAssignment)
	s.wantCode("CreatePartitions", c.addAssigned(3, ids[:2]...), nil)
	s.wantCode("a forbidden change", c.reassign(0, false, ids...), kerr.InvalidReplicationFactor)
	must.Succeed(t, admin.AlterConfig(sarama.TopicResource, s.name, configMap("retention.ms=3600000"), false))
	s.awaitReplicas("[[2 2] [2 2] [2 2]]")

	must.Succeed(t, admin.AlterPartitionReassignments(s.name, [][]int32{ids[:1], ids}))
	s.awaitReplicas("[[1 1] [3 3] [2 2]]")
	configs := must.Get(s.admin.DescribeTopicConfigs(s.ctx, s.name))(t)[0].Configs
	minimum := slices.IndexFunc(configs, func(c kadm.Config) bool { return c.Key == "min.insync.replicas" })
	s.equal("min.insync.replicas", configs[minimum].MaybeValue(), 1)
	s.equal("exported factors", strings.Count(leader.API.Call(t, "GET", "/api/definitions", nil), "replication.factor"), 3)
	s.produce(0, "kept")

	leader.Kill()
	s = newScene(t, nodes.Without(leader).Leader(t).Addr("kafka"), s.name)
	s.awaitReplicas("[[1 1] [3 2] [2 2]]")
	s.equal("records with one listed replica", values(s.read(0, 0, 1)), "kept")
	s.equal("cluster ID", s.clusterID(), *before.ClusterID)
}
