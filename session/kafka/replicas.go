package kafka

import (
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/kafka"
)

// Every node stores every partition. Tools compare a topic's replicas with the number that they asked
// for, so a partition's stream has that number in an argument, and Metadata lists that many nodes.
const factorArgument = "kafka-config-replication.factor"

// listedReplicas returns how many of the nodes are listed for a stream's argument, which can be any text.
func listedReplicas(argument string, nodes int) int {
	if argument == "" { // Atoi allocates its error
		return nodes
	}
	factor, err := strconv.Atoi(argument)
	if err != nil || factor < 1 {
		return nodes
	}
	return min(factor, nodes)
}

// factor returns the number of replicas that are listed for a partition.
func (v clusterView) factor(q *broker.Queue) int {
	if !v.hasFactors {
		return len(v.replicas)
	}
	return listedReplicas(q.Stream().Settings().Argument(factorArgument), len(v.replicas))
}

// replicaSet has the replicas that are listed for a partition.
type replicaSet struct{ replicas, inSync, offline []int32 }

// replicaSets returns the set for each factor from 0 to the number of nodes. The leader comes first, and
// then the nodes that are in sync, so a partition is under-replicated only if it lacks copies.
func (v clusterView) replicaSets() (sets []replicaSet) {
	ranked := distinct(slices.Concat([]int32{v.leader().NodeID}, v.inSync, v.replicas), itself)
	for factor := range len(v.replicas) {
		unlisted := func(id int32) bool { return !slices.Contains(ranked[:factor], id) }
		sets = append(sets, replicaSet{
			replicas: ranked[:factor],
			inSync:   slices.DeleteFunc(slices.Clone(v.inSync), unlisted),
			offline:  slices.DeleteFunc(slices.Clone(v.offline), unlisted),
		})
	}
	return append(sets, v.replicaSet)
}

// assignable reports whether a replica assignment names only brokers of the cluster, each once.
func (v clusterView) assignable(replicas []int32) bool {
	if len(replicas) == 0 || len(replicas) > len(v.replicas) {
		return false
	}
	unknown := func(id int32) bool { return id != soleBrokerID && !slices.Contains(v.replicas, id) }
	repeated := len(distinct(slices.Clone(replicas), itself)) < len(replicas)
	return !repeated && !slices.ContainsFunc(replicas, unknown)
}

var (
	errAssignedBrokers    = wire.Errorf(wire.InvalidReplicaAssignment, "a replica assignment must name one or more brokers of this cluster, each once")
	errAssignedPartitions = wire.Errorf(wire.InvalidReplicaAssignment, "a replica assignment must have each new partition once")
)

// checkAssignment validates the replicas of a new partition.
func (v clusterView) checkAssignment(replicas []int32, factor int) *wire.Error {
	switch {
	case !v.assignable(replicas):
		return errAssignedBrokers
	case len(replicas) != factor:
		return wire.Errorf(wire.InvalidReplicaAssignment, "a new partition has %d replicas; assign %d, as the topic's first partition has", len(replicas), factor)
	}
	return nil
}

// requestedFactor returns -1 for the default, which follows the size of the cluster.
func requestedFactor(t *kmsg.CreateTopicsRequestTopic) int {
	if len(t.ReplicaAssignment) > 0 {
		return len(t.ReplicaAssignment[0].Replicas)
	}
	return int(t.ReplicationFactor)
}

// checkReplicas validates the replication factor or the assignment of a new topic.
func (s *Session) checkReplicas(t *kmsg.CreateTopicsRequestTopic, view clusterView) *wire.Error {
	if len(t.ReplicaAssignment) > 0 && (t.ReplicationFactor != -1 || t.NumPartitions != -1) {
		return wire.Errorf(wire.InvalidRequest, "with a replica assignment, the number of partitions and the replication factor must be -1")
	}
	factor := requestedFactor(t)
	assigned := make([]bool, len(t.ReplicaAssignment))
	for _, a := range t.ReplicaAssignment {
		if a.Partition < 0 || int(a.Partition) >= len(assigned) || assigned[a.Partition] {
			return errAssignedPartitions
		}
		assigned[a.Partition] = true
		if e := view.checkAssignment(a.Replicas, factor); e != nil {
			return e
		}
	}
	if factor == 0 || factor < -1 || factor > s.nodes() {
		return wire.Errorf(wire.InvalidReplicationFactor, "the replication factor must be between 1 and the number of nodes, which is %d", s.nodes())
	}
	return nil
}

// checkAddedReplicas validates the assignment of further partitions, which copy the factor of the first.
func (v clusterView) checkAddedReplicas(t *broker.KafkaTopic, wanted *kmsg.CreatePartitionsRequestTopic) *wire.Error {
	if n := len(wanted.Assignment); n > 0 && n != int(wanted.Count)-len(t.Partitions) {
		return errAssignedPartitions
	}
	factor := v.factor(t.Online()[0])
	for _, a := range wanted.Assignment {
		if e := v.checkAssignment(a.Replicas, factor); e != nil {
			return e
		}
	}
	return nil
}
