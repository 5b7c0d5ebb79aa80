package kafkagroup

import (
	"cmp"
	"maps"
	"slices"

	"github.com/firemq/firemq/session/kafka/internal/assignor"
)

// The methods in this file require Coordinator.mu.

// topicShape is zero for a topic that does not exist.
type topicShape struct {
	id         uint64
	partitions int
}

func (c *Coordinator) shapeOf(topic string) topicShape {
	t := c.hub.broker.KafkaTopic(c.vhost, topic)
	if t == nil && topic == OffsetsTopic.Name {
		return topicShape{OffsetsTopic.ID, 1}
	}
	if t == nil {
		return topicShape{}
	}
	return topicShape{t.ID, len(t.Partitions)}
}

// refreshTargets runs the assignor if the members, their subscriptions or their topics have changed.
// The group's epoch rises if a target changes.
func (g *consumerGroup) refreshTargets() {
	if changes := g.c.state.TopicChanges(); changes != g.topicChanges {
		g.topicChanges = changes
		for name, shape := range g.topics {
			g.outdated = g.outdated || g.c.shapeOf(name) != shape
		}
	}
	if !g.outdated {
		return
	}
	g.outdated, g.assignor = false, g.preferredAssignor()
	members := g.sorted()
	topics, counts, inputs := g.assignorInput(members)
	assignor.ByName[g.assignor](counts, inputs)
	changed := false
	for i, m := range members {
		target := make(assignment, 0, len(inputs[i].Partitions))
		for _, p := range inputs[i].Partitions {
			target = append(target, topicPartition{topics[p.Topic], p.Index})
		}
		slices.SortFunc(target, topicPartition.compare)
		changed = changed || m.OldestEpoch == 0 || !slices.Equal(target, m.target)
		m.target = target
	}
	if changed {
		g.generation++
		g.c.hub.log.Info("consumer group has a new assignment", "group", g.id, "vhost", g.c.vhost, "epoch", g.generation, "members", len(members))
	}
}

// sorted returns the members in an order in which a static member keeps its place.
func (g *consumerGroup) sorted() []*consumerMember {
	return slices.SortedFunc(maps.Values(g.byID), func(a, b *consumerMember) int {
		return cmp.Or(cmp.Compare(a.InstanceID, b.InstanceID), cmp.Compare(a.ID, b.ID))
	})
}

// preferredAssignor returns the assignor that most members name.
func (g *consumerGroup) preferredAssignor() string {
	votes, winner := map[string]int{}, assignor.Default
	for _, m := range g.byID {
		votes[m.Assignor]++
	}
	for _, name := range slices.Sorted(maps.Keys(assignor.ByName)) {
		if votes[name] > votes[winner] {
			winner = name
		}
	}
	return winner
}

// assignorInput numbers the subscribed topics, and notes their shapes in g.topics.
func (g *consumerGroup) assignorInput(members []*consumerMember) (topics []Topic, counts []int, inputs []*assignor.Member) {
	g.topics = map[string]topicShape{}
	numbers := map[string]int32{}
	for _, m := range members {
		input := new(assignor.Member)
		for _, name := range m.names() {
			number, known := numbers[name]
			if !known {
				shape := g.c.shapeOf(name)
				number = int32(len(topics))
				numbers[name], g.topics[name] = number, shape
				topics = append(topics, Topic{name, shape.id})
				counts = append(counts, shape.partitions)
			}
			input.Topics = append(input.Topics, number)
		}
		slices.Sort(input.Topics)
		input.Topics = slices.Compact(input.Topics)
		for _, p := range m.target {
			if number, known := numbers[p.Name]; known && topics[number] == p.Topic {
				input.Partitions = append(input.Partitions, assignor.Partition{Topic: number, Index: p.index})
			}
		}
		inputs = append(inputs, input)
	}
	return topics, counts, inputs
}

// reconciled reports whether a member has reached its target.
func (g *consumerGroup) reconciled(m *consumerMember) bool {
	return m.Epoch == g.generation && len(m.Revoking) == 0 && slices.Equal(m.Assigned, m.target)
}

// hasRevoked reports whether a heartbeat proves that the member has given up Revoking. Their absence
// from its partitions is not enough. The member may have missed the revocation, and be about to apply
// the assignment that gave them to it.
func (m *consumerMember) hasRevoked(owned ownership, on *Connection) bool {
	switch {
	case len(m.Revoking) == 0:
		return true
	case owned == nil && !m.disclaimed, owned.count(m.Revoking) > 0:
		return false
	}
	// A client loses a response only with its connection.
	_, unclaimed := m.Revoking.split(m.claimed.has)
	return on == m.informedOn || len(unclaimed) == 0
}

// noteOwnership follows reconcile. before is the member's previous Revoking.
func (m *consumerMember) noteOwnership(owned ownership, before assignment) {
	if owned == nil {
		m.disclaimed = m.disclaimed && len(m.Revoking) == len(before)
		return
	}
	m.claimed, _ = m.owned().split(owned.has)
	slices.SortFunc(m.claimed, topicPartition.compare)
	m.disclaimed = len(m.Revoking) > 0 && owned.count(m.Revoking) == 0
}

// reconcile returns a member's next step toward its target. heard is the epoch in its heartbeat.
func (g *consumerGroup) reconcile(m *consumerMember, heard int32, revoked bool) consumerState {
	joins := heard == joinEpoch // the member has no partitions
	switch {
	case g.reconciled(m), !revoked && !joins:
		return m.consumerState
	case len(m.surplus()) > len(m.Revoking) && !joins:
		return m.revocation()
	}
	return g.promotion(m, heard)
}

// surplus returns the partitions that the member must give up before it gets the group's epoch.
func (m *consumerMember) surplus() assignment {
	_, lost := m.Assigned.split(m.target.has)
	return newAssignment(append(lost, m.Revoking...))
}

// revocation is the first step. The member keeps its epoch, with which it can still commit. It
// therefore also keeps the partitions of an earlier revocation from the others.
func (m *consumerMember) revocation() consumerState {
	next := m.consumerState
	kept, _ := m.Assigned.split(m.target.has)
	next.setPartitions(kept, m.surplus())
	return next
}

// promotion is the second step. The member releases its surplus, and gets the group's epoch and the
// partitions of its target that have no other owner.
func (g *consumerGroup) promotion(m *consumerMember, heard int32) consumerState {
	next := m.consumerState
	if next.Epoch != g.generation {
		next.Epoch, next.PreviousEpoch = g.generation, heard
	}
	if len(m.surplus()) > 0 || next.OldestEpoch == 0 {
		next.OldestEpoch = next.Epoch
	}
	available, _ := m.target.split(func(p topicPartition) bool { return g.owners[p] == nil || g.owners[p] == m })
	next.Revoking = nil // a revoked partition that returns counts as new
	next.setPartitions(available, nil)
	return next
}
