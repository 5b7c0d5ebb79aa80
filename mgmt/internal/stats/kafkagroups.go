package stats

import (
	"maps"
	"slices"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/session/kafka"
)

// KafkaGroup is a consumer group with its totals. Its Partitions are empty; see WithPartitions.
type KafkaGroup struct {
	api.KafkaGroup
	TopicLags []uint64 // of Topics

	source kafka.Group
	reader *groupReader
}

// PartitionFilter selects partitions. See broker.KafkaTopic.Foreign for its last argument.
type PartitionFilter func(topic, stream string, foreign bool) bool

// groupReader serves one request. It looks up each topic and its offsets once for all groups.
type groupReader struct {
	b           *broker.Broker
	coordinator *kafka.Coordinator
	vhost       string
	want        PartitionFilter

	topics  map[string]*topicRanges
	scratch []kafka.GroupOffset
}

// topicRanges is a topic as a group without commits sees it.
type topicRanges struct {
	partitions []streamRange
	topicTotals
}

type topicTotals struct {
	count int // of partitions
	lag   uint64
}

type streamRange struct {
	stream     *broker.Queue // nil if it is deleted or not wanted
	first, end uint64
}

func (p streamRange) lag(committed int64) uint64 {
	o := kafka.GroupOffset{Stream: p.stream, Next: committed}
	return o.LagIn(p.first, p.end)
}

// KafkaGroups reads the groups of a vhost. It omits the groups and partitions that are not wanted. A
// group has all partitions of every topic that it has committed or is assigned.
func KafkaGroups(b *broker.Broker, hub *kafka.Hub, vhost string, wantGroup func(string) bool, want PartitionFilter) (list []KafkaGroup) {
	state, exists := b.State(vhost)
	if !exists {
		return nil
	}
	r := &groupReader{b: b, coordinator: hub.Coordinator(vhost, state), vhost: vhost, want: want, topics: map[string]*topicRanges{}}
	for _, g := range r.coordinator.Groups() {
		if wantGroup(g.ID) {
			r.scratch = r.coordinator.AppendOffsets(r.scratch[:0], g.ID)
			list = append(list, r.summarize(g, r.scratch))
		}
	}
	return list
}

// topic has no partitions if it is missing. Clients write the assignments, so that can happen.
func (r *groupReader) topic(name string) *topicRanges {
	if t := r.topics[name]; t != nil {
		return t
	}
	t := new(topicRanges)
	r.topics[name] = t
	if topic := r.b.KafkaTopic(r.vhost, name); topic != nil {
		t.partitions = make([]streamRange, len(topic.Partitions))
		for i, q := range topic.Partitions {
			t.partitions[i] = r.rangeOf(name, q, topic.Foreign(i))
			t.add(t.partitions[i], &uncommitted, 1)
		}
	}
	return t
}

var uncommitted = kafka.GroupOffset{Next: -1}

func (r *groupReader) rangeOf(topic string, q *broker.Queue, foreign bool) streamRange {
	if q == nil || !r.want(topic, q.Name(), foreign) {
		return streamRange{}
	}
	first, end := q.Stream().Range()
	return streamRange{q, first, end}
}

func (t *topicRanges) partition(index int32) streamRange {
	if int(index) >= len(t.partitions) {
		return streamRange{}
	}
	return t.partitions[index]
}

// committedRange can differ from the partition's range, because a stream can outlive its topic.
func (r *groupReader) committedRange(t *topicRanges, o *kafka.GroupOffset) streamRange {
	if p := t.partition(o.Index); p.stream == o.Stream {
		return p
	}
	return r.rangeOf(o.Topic, o.Stream, true)
}

// add counts a partition, or with the sign -1 takes it back.
func (t *topicTotals) add(p streamRange, o *kafka.GroupOffset, sign int) {
	if p.stream != nil {
		t.count += sign
		t.lag += uint64(sign) * p.lag(o.Next)
	}
}

// summarize corrects the totals of each topic by the group's commits, so it visits no other partition.
func (r *groupReader) summarize(g kafka.Group, offsets []kafka.GroupOffset) KafkaGroup {
	totals := map[string]*topicTotals{}
	totalsOf := func(topic string) *topicTotals {
		if totals[topic] == nil {
			totals[topic] = new(r.topic(topic).topicTotals)
		}
		return totals[topic]
	}
	for _, topic := range g.AssignedTopics() {
		totalsOf(topic)
	}
	for i := range offsets {
		o := &offsets[i]
		t, sum := r.topic(o.Topic), totalsOf(o.Topic)
		sum.add(t.partition(o.Index), &uncommitted, -1)
		sum.add(r.committedRange(t, o), o, 1)
	}
	group := KafkaGroup{source: g, reader: r, KafkaGroup: api.KafkaGroup{
		VHost: r.vhost, Name: g.ID, State: g.State, Type: g.Type, MemberCount: len(g.Members), Members: []*api.KafkaMember{}, Topics: []string{},
	}}
	for _, m := range g.Members {
		group.Members = append(group.Members, &api.KafkaMember{ID: m.ID, ClientID: m.ClientID, Host: m.Host})
	}
	for _, topic := range slices.Sorted(maps.Keys(totals)) {
		if sum := totals[topic]; sum.count > 0 {
			group.Topics, group.TopicLags = append(group.Topics, topic), append(group.TopicLags, sum.lag)
			group.PartitionCount += sum.count
			group.Lag += sum.lag
		}
	}
	return group
}

// WithPartitions returns the group with a row for each partition. It reads the commits again, and its
// totals match the rows. The groups of one KafkaGroups call belong to one goroutine.
func (g *KafkaGroup) WithPartitions() api.KafkaGroup {
	r := g.reader
	offsets := r.coordinator.Offsets(g.Name)
	group := r.summarize(g.source, offsets).KafkaGroup
	group.Partitions = make([]api.KafkaPartition, 0, group.PartitionCount)
	owners, members := g.source.Owners(), map[*kafka.GroupMember]*api.KafkaMember{}
	for i, m := range group.Members {
		members[&g.source.Members[i]] = m
	}
	addRow := func(p streamRange, o *kafka.GroupOffset) {
		if p.stream == nil {
			return
		}
		row := api.KafkaPartition{
			Topic: o.Topic, Partition: o.Index, Stream: p.stream.Name(), End: p.end, Lag: p.lag(o.Next),
			Owner: members[owners[o.Partition]],
		}
		if o.Next >= 0 {
			row.Committed = new(o.Next)
		}
		group.Partitions = append(group.Partitions, row)
	}
	for _, topic := range group.Topics {
		t, gap := r.topic(topic), uncommitted
		gap.Topic = topic
		fillUpTo := func(end int) {
			for ; int(gap.Index) < min(end, len(t.partitions)); gap.Index++ {
				addRow(t.partitions[gap.Index], &gap)
			}
		}
		for ; len(offsets) > 0 && offsets[0].Topic <= topic; offsets = offsets[1:] {
			if o := &offsets[0]; o.Topic == topic {
				fillUpTo(int(o.Index))
				addRow(r.committedRange(t, o), o)
				gap.Index = o.Index + 1
			}
		}
		fillUpTo(len(t.partitions))
	}
	return group
}
