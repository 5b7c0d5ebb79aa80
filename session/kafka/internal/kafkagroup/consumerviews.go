package kafkagroup

import (
	"cmp"
	"maps"
	"slices"

	"github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/session/kafka/internal/assignor"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The types of groups, by the values of group.protocol.
const (
	ClassicType  = "classic"
	ConsumerType = "consumer"
)

// status requires Coordinator.mu, like describe.
func (g *consumerGroup) status() string {
	if g.state != Empty && g.outdated {
		return Assigning
	}
	for _, m := range g.byID {
		if !g.reconciled(m) {
			return Reconciling
		}
	}
	return g.state
}

func nullable(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

// describe completes a view. It gives the assignments in the form of the classic protocol.
func (g *consumerGroup) describe(v *Group) {
	v.Type, v.State, v.Protocol = ConsumerType, g.status(), cmp.Or(g.assignor, assignor.Default)
	for _, m := range g.sorted() {
		metadata := kmsg.ConsumerMemberMetadata{Topics: m.names()}
		v.Members = append(v.Members, m.asClassic(&classicState{Protocols: []Protocol{{v.Protocol, metadata.AppendTo(nil)}}}))
	}
}

func (a assignment) describe() (d kmsg.Assignment) {
	for _, s := range a.byTopic() {
		d.TopicPartitions = append(d.TopicPartitions, kmsg.AssignmentTopicPartition{TopicID: s.UUID(), Topic: s.Name, Partitions: s.Partitions})
	}
	return d
}

// DescribeConsumers fills in the description of d.Group, and returns the topics in its assignments.
// After an error, clients try DescribeGroups.
func (c *Coordinator) DescribeConsumers(d *kmsg.ConsumerGroupDescribeResponseGroup) (topics []string, _ *kafka.Error) {
	const classicMemberType, consumerMemberType = 0, 1
	c.mu.Lock()
	defer c.mu.Unlock()
	switch known := c.groups[d.Group]; {
	case known == nil:
		return nil, kafka.Errorf(kafka.GroupIDNotFound, "Group %s not found.", d.Group)
	case known.consumers == nil:
		return nil, kafka.Errorf(kafka.GroupIDNotFound, "Group %s is not a consumer group.", d.Group)
	}
	g, names := c.groups[d.Group].consumers, map[string]bool{}
	d.State, d.AssignorName = g.status(), cmp.Or(g.assignor, assignor.Default)
	d.Epoch, d.AssignmentEpoch = g.generation, g.generation
	for _, m := range g.sorted() {
		described := kmsg.ConsumerGroupDescribeResponseGroupMember{
			MemberID: m.ID, InstanceID: nullable(m.InstanceID), RackID: nullable(m.Rack), MemberEpoch: m.Epoch,
			ClientID: m.ClientID, ClientHost: "/" + m.Host, MemberType: consumerMemberType,
			SubscribedTopics: m.Topics, SubscribedTopicRegex: nullable(m.Pattern),
			Assignment: m.Assigned.describe(), TargetAssignment: m.target.describe(),
		}
		if m.Classic != nil {
			described.MemberType = classicMemberType
		}
		for _, t := range slices.Concat(described.Assignment.TopicPartitions, described.TargetAssignment.TopicPartitions) {
			names[t.Topic] = true
		}
		d.Members = append(d.Members, described)
	}
	return slices.Collect(maps.Keys(names)), nil
}
