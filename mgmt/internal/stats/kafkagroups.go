package stats

import (
	"cmp"
	"slices"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/session/kafka"
)

// KafkaGroups reads the groups of a vhost. It omits the groups and streams that are not wanted.
func KafkaGroups(b *broker.Broker, hub *kafka.Hub, vhost string, wantGroup, wantStream func(string) bool) (list []*api.KafkaGroup) {
	state, exists := b.State(vhost)
	if !exists {
		return nil
	}
	coordinator := hub.Coordinator(vhost, state)
	for _, g := range coordinator.Groups() {
		if !wantGroup(g.ID) {
			continue
		}
		group := &api.KafkaGroup{VHost: vhost, Name: g.ID, State: g.State, Members: []*api.KafkaMember{}, Partitions: []api.KafkaPartition{}, Topics: []string{}}
		for i := range g.Members {
			group.Members = append(group.Members, kafkaMember(&g.Members[i]))
		}
		owners := g.Owners()
		for _, o := range withUncommitted(b, vhost, coordinator.Offsets(g.ID), owners) {
			if wantStream(o.Stream.Name()) {
				addPartition(group, &o, owners[o.Partition])
			}
		}
		group.MemberCount = len(group.Members)
		group.PartitionCount = len(group.Partitions)
		list = append(list, group)
	}
	return list
}

func kafkaMember(m *kafka.GroupMember) *api.KafkaMember {
	return &api.KafkaMember{ID: m.ID, ClientID: m.ClientID, Host: m.Host}
}

func addPartition(g *api.KafkaGroup, o *kafka.GroupOffset, owner *kafka.GroupMember) {
	p := api.KafkaPartition{Topic: o.Topic, Partition: o.Index, Stream: o.Stream.Name()}
	p.End, p.Lag = o.Lag()
	if o.Next >= 0 {
		p.Committed = new(o.Next)
	}
	if owner != nil {
		p.Owner = kafkaMember(owner)
	}
	if len(g.Topics) == 0 || g.Topics[len(g.Topics)-1] != o.Topic {
		g.Topics = append(g.Topics, o.Topic)
	}
	g.Partitions = append(g.Partitions, p)
	g.Lag += p.Lag
}

// withUncommitted adds the offset -1 for each partition without a commit, in every topic that the
// group has committed or is assigned. Clients write the assignments, so a topic may not exist.
func withUncommitted(b *broker.Broker, vhost string, offsets []kafka.GroupOffset, owners map[kafka.GroupPartition]*kafka.GroupMember) []kafka.GroupOffset {
	committed := map[kafka.GroupPartition]bool{}
	topics := map[string]bool{}
	for _, o := range offsets {
		committed[o.Partition] = true
		topics[o.Topic] = true
	}
	for p := range owners {
		topics[p.Topic] = true
	}
	for name := range topics {
		t := b.KafkaTopic(vhost, name)
		if t == nil {
			continue
		}
		for i, stream := range t.Partitions {
			if p := (kafka.GroupPartition{Topic: name, Index: int32(i)}); stream != nil && !committed[p] {
				offsets = append(offsets, kafka.GroupOffset{Partition: p, Stream: stream, Next: -1})
			}
		}
	}
	slices.SortFunc(offsets, func(a, b kafka.GroupOffset) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Index, b.Index))
	})
	return offsets
}
