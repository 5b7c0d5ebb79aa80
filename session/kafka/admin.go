package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/acl"
	wire "github.com/firemq/firemq/internal/frames/kafka"
)

// describeCluster needs no permission, because Metadata has the same facts.
func (s *Session) describeCluster(r *kmsg.DescribeClusterRequest) {
	const firstWithEndpoint, brokerEndpoint, controllerEndpoint = 1, 1, 2
	result := kmsg.NewPtrDescribeClusterResponse()
	if r.Version >= firstWithEndpoint && r.EndpointType != brokerEndpoint {
		e := wire.Errorf(wire.UnsupportedEndpointType, "FireMQ has no separate controllers; use --bootstrap-server")
		if r.EndpointType == controllerEndpoint {
			e.Code = wire.MismatchedEndpointType
		}
		result.ErrorCode, result.ErrorMessage = s.refused(e).Fields()
		s.respond(result)
		return
	}
	view := s.view()
	result.ClusterID, result.ControllerID = s.b.KafkaClusterID(), view.leader().NodeID
	for _, b := range view.brokers {
		result.Brokers = append(result.Brokers, kmsg.DescribeClusterResponseBroker{NodeID: b.NodeID, Host: b.Host, Port: b.Port})
	}
	if r.IncludeClusterAuthorizedOperations {
		result.ClusterAuthorizedOperations = s.clusterOperations()
	}
	s.respond(result)
}

// quorumTopic is the name under which Kafka's tools ask for the replicated log.
const quorumTopic = "__cluster_metadata"

// describeQuorum reports the cluster's Raft log. A standalone broker is the only voter of an empty log.
func (s *Session) describeQuorum(r *kmsg.DescribeQuorumRequest) {
	result := new(kmsg.DescribeQuorumResponse)
	e := s.checkCluster(acl.Describe, monitoringTag, "describe the quorum")
	if e == nil && (len(r.Topics) != 1 || r.Topics[0].Topic != quorumTopic || len(r.Topics[0].Partitions) != 1 || r.Topics[0].Partitions[0].Partition != 0) {
		e = wire.Errorf(wire.UnknownTopicOrPartition, "only partition 0 of %s has a quorum", quorumTopic)
	}
	if e != nil {
		result.ErrorCode, result.ErrorMessage = e.Fields()
		s.respond(result)
		return
	}
	view := s.view()
	leader := view.members[0]
	log := kmsg.DescribeQuorumResponseTopicPartition{LeaderID: view.replicas[0], LeaderEpoch: int32(leader.Term), HighWatermark: int64(leader.Committed)}
	for i, m := range view.members {
		replica := kmsg.NewDescribeQuorumResponseTopicPartitionReplicaState()
		replica.ReplicaID, replica.LogEndOffset = view.replicas[i], int64(m.LogEnd)
		if m.Learner {
			log.Observers = append(log.Observers, replica)
		} else {
			log.CurrentVoters = append(log.CurrentVoters, replica)
		}
	}
	result.Topics = []kmsg.DescribeQuorumResponseTopic{{Topic: quorumTopic, Partitions: []kmsg.DescribeQuorumResponseTopicPartition{log}}}
	s.respond(result)
}

// logDir names the only log directory. Its path on the host is not for every client to see.
const logDir = "streams"

// describeLogDirs reports the partitions that the user may see. Every node stores all of them.
func (s *Session) describeLogDirs(r *kmsg.DescribeLogDirsRequest) {
	if e := s.checkCluster(acl.Describe, anyTag, "describe log directories"); e != nil {
		s.respond(&kmsg.DescribeLogDirsResponse{ErrorCode: e.Code})
		return
	}
	s.listTopics(r.Topics == nil, func(all []*broker.KafkaTopic) {
		for _, t := range all {
			r.Topics = append(r.Topics, kmsg.DescribeLogDirsRequestTopic{Topic: t.Name})
		}
		dir := kmsg.NewDescribeLogDirsResponseDir() // with an unknown capacity
		dir.Dir = logDir
		items := 0
		enter := func(t *kmsg.DescribeLogDirsRequestTopic) []int32 {
			if all == nil {
				return t.Partitions
			}
			indexes := make([]int32, len(all[0].Partitions))
			for i := range indexes {
				indexes[i] = int32(i)
			}
			all = all[1:]
			return indexes
		}
		seen := map[*broker.Queue]bool{}
		walkPartitions(s, r.Topics, 2*lookupCost, enter, func(t *kmsg.DescribeLogDirsRequestTopic, index *int32, _ int) {
			q, e := s.partition(t.Topic, *index, acl.Describe)
			if e != nil || seen[q] { // Kafka also omits unknown partitions
				return
			}
			seen[q] = true
			if len(dir.Topics) == 0 || dir.Topics[len(dir.Topics)-1].Topic != t.Topic {
				dir.Topics = append(dir.Topics, kmsg.DescribeLogDirsResponseDirTopic{Topic: t.Topic})
			}
			last := &dir.Topics[len(dir.Topics)-1]
			last.Partitions = append(last.Partitions, kmsg.DescribeLogDirsResponseDirTopicPartition{Partition: *index, Size: q.Stream().LocalBytes()})
			items++
		}, func() {
			s.respondBuilt(items, &kmsg.DescribeLogDirsResponse{Dirs: []kmsg.DescribeLogDirsResponseDir{dir}}, nil)
		})
	})
}

// electLeaders never changes a leader: the cluster's leader is the first replica of every partition,
// which makes it the preferred one. For all partitions, Kafka lists only those that need an election.
func (s *Session) electLeaders(r *kmsg.ElectLeadersRequest) {
	result, items := new(kmsg.ElectLeadersResponse), 0
	denied := s.checkCluster(acl.Alter, administratorTag, "elect leaders")
	result.ErrorCode, _ = denied.Fields()
	var results []kmsg.ElectLeadersResponseTopicPartition // of the current topic
	enter := func(t *kmsg.ElectLeadersRequestTopic) []int32 {
		results = make([]kmsg.ElectLeadersResponseTopicPartition, len(t.Partitions))
		result.Topics = append(result.Topics, kmsg.ElectLeadersResponseTopic{Topic: t.Topic, Partitions: results})
		items += 1 + len(results)
		return t.Partitions
	}
	walkPartitions(s, r.Topics, lookupCost, enter, func(t *kmsg.ElectLeadersRequestTopic, index *int32, i int) {
		e := denied
		if e == nil {
			_, _, e = s.administeredPartition(t.Topic, *index, acl.Describe)
		}
		results[i] = kmsg.ElectLeadersResponseTopicPartition{Partition: *index, ErrorCode: wire.ElectionNotNeeded}
		if e != nil && e != errOffsetsTopic {
			results[i].ErrorCode = e.Code
		}
	}, func() { s.respondBuilt(items, result, nil) })
}

// administeredPartition is partition for a request that Kafka admits with Alter on the cluster. Without
// that ACL, the user needs op on the topic.
func (s *Session) administeredPartition(name string, index int32, op acl.Operation) (t *broker.KafkaTopic, q *broker.Queue, e *wire.Error) {
	if !s.allowedOnCluster(acl.Alter) {
		return s.requestedPartition(wire.Topic{Name: name}, index, op)
	}
	t, e = s.existingTopic(name)
	if e == nil {
		q, e = s.existingPartition(t, index)
	}
	return t, q, e
}

// listReassignments has nothing to list, because a reassignment completes at once.
func (s *Session) listReassignments(*kmsg.ListPartitionReassignmentsRequest) {
	result := new(kmsg.ListPartitionReassignmentsResponse)
	result.ErrorCode, result.ErrorMessage = s.checkCluster(acl.Describe, anyTag, "list reassignments").Fields()
	s.respond(result)
}
