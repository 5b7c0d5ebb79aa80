package kafka

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/acl"
	wire "github.com/firemq/firemq/internal/frames/kafka"
)

// This file serves DescribeTopicPartitions, which is the topics' part of Metadata in pages.

// maxPagePartitions is Kafka's default for max.request.partition.size.limit.
const maxPagePartitions = 2000

type pageTopic = kmsg.DescribeTopicPartitionsResponseTopic

// partitionPage collects one response. It takes topics in the order of their names.
type partitionPage struct {
	s      *Session
	cursor kmsg.DescribeTopicPartitionsRequestCursor
	room   int // for further partitions
	view   clusterView
	sets   []replicaSet
	result kmsg.DescribeTopicPartitionsResponse
	denied []pageTopic // as in Kafka, they follow the other topics on every page
}

func (s *Session) describeTopicPartitions(r *kmsg.DescribeTopicPartitionsRequest) {
	limit := min(max(int(r.ResponsePartitionLimit), 1), maxPagePartitions)
	page := &partitionPage{s: s, room: limit, view: s.view()}
	page.sets = page.view.replicaSets()
	if r.Cursor != nil {
		page.cursor = *r.Cursor
	}
	var names []string
	s.offload(func() {
		for _, t := range r.Topics {
			names = append(names, t.Topic)
		}
		slices.Sort(names)
		names = slices.Compact(names)
	}, func() {
		start, named := slices.BinarySearch(names, page.cursor.Topic)
		switch {
		case page.cursor.Partition < 0 || r.Cursor != nil && len(names) > 0 && !named:
			page.refuseCursor(names)
		case len(names) == 0:
			s.listTopics(true, page.addListed)
		default:
			walk(s, names[start:], 2*lookupCost, page.addNamed, page.respond)
		}
	})
}

var errCursor = wire.Errorf(wire.InvalidRequest,
	"cannot describe partitions: the cursor has a negative partition or a topic that the request omits; use the cursor of the previous response")

func (p *partitionPage) refuseCursor(names []string) {
	code := p.s.refused(errCursor).Code
	walk(p.s, names, 1, func(name *string) {
		p.result.Topics = append(p.result.Topics, newPageTopic(name, code))
	}, p.respond)
}

func newPageTopic(name *string, code int16) pageTopic {
	t := kmsg.NewDescribeTopicPartitionsResponseTopic()
	t.Topic, t.ErrorCode = name, code
	return t
}

// addListed completes the page from the topics that the user may see.
func (p *partitionPage) addListed(topics []*broker.KafkaTopic) {
	position := func(name string) int {
		i, _ := slices.BinarySearchFunc(topics, name, func(t *broker.KafkaTopic, name string) int { return strings.Compare(t.Name, name) })
		return i
	}
	if p.s.listsOffsetsTopic() {
		topics = slices.Insert(topics, position(offsetsTopic.Name), offsetsTopic)
	}
	topics = topics[position(p.cursor.Topic):]
	// The cursor's topic may have no partition left, and the next cursor needs another topic.
	topics = topics[:min(len(topics), p.room+2)]
	walk(p.s, topics, lookupCost, func(t **broker.KafkaTopic) { p.add(&(*t).Name, *t, 0) }, p.respond)
}

func (p *partitionPage) addNamed(name *string) {
	p.s.findOrCreateTopic(*name, false, nil, func(t *broker.KafkaTopic, code int16) {
		if code == wire.TopicAuthorizationFailed {
			p.denied = append(p.denied, newPageTopic(name, code))
			return
		}
		p.add(name, t, code)
	})
}

// add appends a topic as far as it fits. If t is nil, it appends the error code.
func (p *partitionPage) add(name *string, t *broker.KafkaTopic, code int16) {
	if p.room == 0 {
		if p.result.NextCursor == nil {
			p.result.NextCursor = &kmsg.DescribeTopicPartitionsResponseNextCursor{Topic: *name}
		}
		return
	}
	added := newPageTopic(name, code)
	if validTopicName(*name) {
		added.AuthorizedOperations = p.s.authorizedOperations(onTopic(*name, acl.All))
	}
	if t != nil {
		p.addPartitions(&added, t)
	}
	p.result.Topics = append(p.result.Topics, added)
}

func (p *partitionPage) addPartitions(to *pageTopic, t *broker.KafkaTopic) {
	start := 0
	if t.Name == p.cursor.Topic {
		start = min(int(p.cursor.Partition), len(t.Partitions))
	}
	end := min(start+p.room, len(t.Partitions))
	if end < len(t.Partitions) {
		p.result.NextCursor = &kmsg.DescribeTopicPartitionsResponseNextCursor{Topic: t.Name, Partition: int32(end)}
	}
	p.room -= end - start
	described := describeTopic(t, p.view, p.sets)
	p.s.conn.Charge(len(t.Partitions))
	to.TopicID, to.IsInternal = described.TopicID, described.IsInternal
	for _, d := range described.Partitions[start:end] {
		// In this API, Kafka marks an offline partition only by the leader -1.
		to.Partitions = append(to.Partitions, kmsg.DescribeTopicPartitionsResponseTopicPartition{
			Partition: d.Partition, LeaderID: d.Leader, LeaderEpoch: d.LeaderEpoch,
			Replicas: d.Replicas, ISR: d.ISR, OfflineReplicas: d.OfflineReplicas,
			EligibleLeaderReplicas: []int32{}, LastKnownELR: []int32{}, // the Java client fails on null
		})
	}
}

func (p *partitionPage) respond() {
	items := len(p.result.Topics) + len(p.denied)
	for i := range p.result.Topics {
		items += len(p.result.Topics[i].Partitions)
	}
	p.s.respondWith(items, func() response {
		p.result.Topics = append(p.result.Topics, p.denied...)
		return &p.result
	}, p.s.conn.AwaitTopology)
}
