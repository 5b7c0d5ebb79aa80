package kafka

import (
	"cmp"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/acl"
	wire "github.com/firemq/firemq/internal/frames/kafka"
)

var (
	errNoReassignment = wire.Errorf(wire.NoReassignmentInProgress, "there is no reassignment to cancel, because each completes at once")
	errFactorChange   = wire.Errorf(wire.InvalidReplicationFactor, "the reassignment would change the replication factor, which the request forbids")
)

// reassignment is an AlterPartitionReassignments request in progress. It changes only factors.
type reassignment struct {
	s        *Session
	view     clusterView
	result   kmsg.AlterPartitionAssignmentsResponse
	failures int
	refusal  *wire.Error // of the whole request

	// Of the current topic.
	topic   *broker.KafkaTopic
	results []kmsg.AlterPartitionAssignmentsResponseTopicPartition
	factors map[*broker.Queue]int
}

// reassignPartitions reports errors by partition, because the Java client hides that of a whole request.
func (s *Session) reassignPartitions(r *kmsg.AlterPartitionAssignmentsRequest) {
	a := &reassignment{s: s, view: s.view(), refusal: s.checkCluster(acl.Alter, anyTag, "reassign partitions")}
	a.result.AllowReplicationFactorChange = r.AllowReplicationFactorChange
	items := len(r.Topics)
	walkPartitions(s, r.Topics, 4*lookupCost, a.enter, func(t *kmsg.AlterPartitionAssignmentsRequestTopic, p *kmsg.AlterPartitionAssignmentsRequestTopicPartition, i int) {
		items++
		a.results[i].Partition = p.Partition
		a.report(i, a.plan(t.Topic, p))
		if i == len(a.results)-1 {
			a.apply()
		}
	}, func() { s.respondBuilt(items, &a.result, s.conn.AwaitTopology) })
}

func (a *reassignment) enter(t *kmsg.AlterPartitionAssignmentsRequestTopic) []kmsg.AlterPartitionAssignmentsRequestTopicPartition {
	a.results = make([]kmsg.AlterPartitionAssignmentsResponseTopicPartition, len(t.Partitions))
	a.factors = map[*broker.Queue]int{}
	a.result.Topics = append(a.result.Topics, kmsg.AlterPartitionAssignmentsResponseTopic{Topic: t.Topic, Partitions: a.results})
	return t.Partitions
}

func (a *reassignment) plan(name string, p *kmsg.AlterPartitionAssignmentsRequestTopicPartition) *wire.Error {
	if a.refusal != nil {
		return a.refusal
	}
	t, q, e := a.s.administeredPartition(name, p.Partition, acl.Alter)
	switch {
	case e != nil || p.Replicas == nil:
		return cmp.Or(e, errNoReassignment)
	case !a.view.assignable(p.Replicas):
		return errAssignedBrokers
	case len(p.Replicas) == a.view.factor(q):
		return nil
	case !a.result.AllowReplicationFactorChange:
		return errFactorChange
	}
	if err := a.s.b.CheckKafka44(); err != nil {
		return wire.Errorf(wire.InvalidReplicaAssignment, "cannot change the replication factor: %v", err)
	}
	if len(a.factors) == 0 { // the change fails if this topic has been replaced since
		a.topic = t
	}
	a.factors[q] = len(p.Replicas)
	return nil
}

// apply stores the new factors of the current topic.
func (a *reassignment) apply() {
	if len(a.factors) == 0 {
		return
	}
	byValue := map[string][]*broker.Queue{}
	for q, factor := range a.factors {
		value := strconv.Itoa(factor)
		byValue[value] = append(byValue[value], q)
	}
	a.s.changeTopic(a.s.conn.PlanAlterKafkaPartitions(a.topic, factorArgument, byValue), func(e *wire.Error) {
		for i := range a.results {
			a.report(i, e)
		}
	})
}

// report keeps the first error of a partition.
func (a *reassignment) report(i int, e *wire.Error) {
	if result := &a.results[i]; e != nil && result.ErrorCode == 0 {
		result.ErrorCode, result.ErrorMessage = explain(e, a.failures)
		a.failures++
	}
}
