package kafka

import (
	"cmp"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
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

	// Of the current topic.
	topic   *broker.KafkaTopic
	refusal *wire.Error
	results []kmsg.AlterPartitionAssignmentsResponseTopicPartition
	factors map[*broker.Queue]int
}

// reassignPartitions reports errors by partition, because the Java client hides that of a whole request.
func (s *Session) reassignPartitions(r *kmsg.AlterPartitionAssignmentsRequest) {
	a := &reassignment{s: s, view: s.view()}
	a.result.AllowReplicationFactorChange = r.AllowReplicationFactorChange
	items := len(r.Topics)
	walkPartitions(s, r.Topics, 4*lookupCost, a.enter, func(_ *kmsg.AlterPartitionAssignmentsRequestTopic, p *kmsg.AlterPartitionAssignmentsRequestTopicPartition, i int) {
		items++
		a.results[i].Partition = p.Partition
		a.report(i, a.plan(p))
		if i == len(a.results)-1 {
			a.apply()
		}
	}, func() { s.respondBuilt(items, &a.result, s.conn.AwaitTopology) })
}

func (a *reassignment) enter(t *kmsg.AlterPartitionAssignmentsRequestTopic) []kmsg.AlterPartitionAssignmentsRequestTopicPartition {
	a.topic, a.refusal = a.s.topic(t.Topic, auth.Configure)
	a.results = make([]kmsg.AlterPartitionAssignmentsResponseTopicPartition, len(t.Partitions))
	a.factors = map[*broker.Queue]int{}
	a.result.Topics = append(a.result.Topics, kmsg.AlterPartitionAssignmentsResponseTopic{Topic: t.Topic, Partitions: a.results})
	return t.Partitions
}

func (a *reassignment) plan(p *kmsg.AlterPartitionAssignmentsRequestTopicPartition) *wire.Error {
	if a.refusal != nil {
		return a.refusal
	}
	q, e := a.s.partitionOf(a.topic, p.Partition, []auth.Right{auth.Configure})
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
	if err := broker.CheckKafka44(a.s.b); err != nil {
		return wire.Errorf(wire.InvalidReplicaAssignment, "cannot change the replication factor: %v", err)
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
	a.s.changeTopic(broker.PlanAlterKafkaPartitions(a.s.conn, a.topic, factorArgument, byValue), func(e *wire.Error) {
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
