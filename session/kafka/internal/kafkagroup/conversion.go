package kafkagroup

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/frames/kafka"
)

// This file changes the protocol of a group that has members. They keep their IDs, generation and
// partitions. The methods require Coordinator.mu.

// upgrade turns a classic group into a consumerGroup, or leaves it unchanged. The deletion of the
// group's record commits the members' new records; see Coordinator.restore.
func (g *group) upgrade() *kafka.Error {
	states, err := g.convertMembers()
	if err != nil { // with this code, clients that can use both protocols fall back to the classic one
		return kafka.Errorf(kafka.UnsupportedVersion, "cannot join with group.protocol=consumer: the group has members of the classic protocol, "+
			"and %v; stop all members first, or set group.protocol=classic", err)
	}
	growth := 0
	for i, m := range g.members {
		growth += states[i].memory() - m.memory()
	}
	if !g.c.fits(g.id, growth) {
		return errGroupFull
	}
	records := make([]broker.RecordID, len(states))
	for i := range states {
		if !g.saveConsumer(&records[i], &states[i]) {
			g.c.forget(records...)
			return errGroupNotStored
		}
	}
	g.forgetRecord()
	consumers := g.useConsumerProtocol()
	for i, old := range g.members {
		m := &consumerMember{record: records[i], target: states[i].Assigned}
		consumers.apply(m, states[i])
		consumers.keepAlive(m)
		if old.joining != nil { // after an error, a new member might not learn its ID
			old.answerJoin(m.joinResult())
		}
		old.fail(kafka.RebalanceInProgress)
	}
	g.drop(func(*member) bool { return true })
	consumers.setTimer()
	g.c.hub.log.Info("consumer group changed to the consumer protocol", "group", g.id, "vhost", g.c.vhost, "classic_members", len(states))
	return nil
}

// convertMembers returns the state that each of g.members has after an upgrade.
func (g *group) convertMembers() ([]consumerState, error) {
	if err := g.c.hub.broker.CheckKafka44(); err != nil && len(g.members) > 0 {
		return nil, err
	}
	taken := map[topicPartition]bool{}
	take := func(wanted assignment) assignment {
		free, _ := wanted.split(func(p topicPartition) bool { return !taken[p] })
		for _, p := range free {
			taken[p] = true
		}
		return free
	}
	states := make([]consumerState, len(g.members))
	claims := make([]assignment, len(g.members))
	for i, m := range g.members {
		s := &states[i]
		claimed, err := g.c.readClassic(s, g.protocolType, &m.Member)
		if err != nil {
			return nil, err
		}
		assigned, err := g.readAssignment(m.Assignment)
		if err != nil {
			return nil, err
		}
		claims[i] = claimed
		s.Epoch, s.OldestEpoch = g.generation, g.generation
		s.setPartitions(take(assigned), nil)
	}
	// Between the two rounds of a cooperative rebalance, a member still reads unassigned partitions.
	for i := range states {
		states[i].setPartitions(states[i].Assigned, take(claims[i]))
	}
	return states, nil
}

// standardAssignors work without the user data that some clients put into their assignments.
var standardAssignors = []string{"range", "roundrobin", "sticky", "cooperative-sticky"}

func (g *group) readAssignment(encoded []byte) (assignment, error) {
	var decoded kmsg.ConsumerMemberAssignment
	if len(encoded) > 0 && decoded.ReadFrom(encoded) != nil {
		return nil, fmt.Errorf("an assignment of the assignor %.64q is malformed", g.protocol)
	}
	if len(decoded.UserData) > 0 && !slices.Contains(standardAssignors, g.protocol) {
		return nil, fmt.Errorf("the assignor %.64q adds its own data to assignments", g.protocol)
	}
	var partitions []topicPartition
	for _, t := range decoded.Topics {
		partitions = g.c.appendExisting(partitions, t.Topic, t.Partitions)
	}
	return newAssignment(partitions), nil
}

// mayDowngrade waits until all members have the group's epoch. A member with another generation would
// lose its partitions without a last commit.
func (g *consumerGroup) mayDowngrade() bool {
	for _, m := range g.byID {
		if m.Classic == nil {
			return false
		}
	}
	return g.status() == Stable
}

// downgrade returns the group to its members' own assignor. The group's record replaces theirs.
func (g *consumerGroup) downgrade() {
	var records []broker.RecordID
	for _, m := range g.sorted() {
		g.add(m.asClassic(m.Classic))
		g.apply(m, consumerState{})
		records = append(records, m.record)
	}
	g.consumers = nil
	g.leader = g.members[0]
	g.protocol = g.vote()
	g.enter(Preparing)
	g.save()
	g.c.forget(records...)
	g.group.advance()
	g.c.hub.log.Info("consumer group changed to the classic protocol", "group", g.id, "vhost", g.c.vhost, "members", len(records))
}

func (s *consumerState) asClassic(with *classicState) Member {
	return Member{
		ID: s.ID, InstanceID: nullable(s.InstanceID), ClientID: s.ClientID, Host: s.Host,
		SessionMillis: with.SessionMillis, RebalanceMillis: s.RebalanceMillis,
		Protocols: with.Protocols, Assignment: newAssignment(s.owned()).encodeClassic(),
	}
}
