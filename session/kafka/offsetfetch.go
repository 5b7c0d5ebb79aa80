package kafka

import (
	"cmp"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/acl"
	wire "github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/session/kafka/internal/kafkagroup"
	"github.com/twmb/franz-go/pkg/kmsg"
)

type (
	offsetQuery  = kmsg.OffsetFetchRequestGroup
	offsetResult = kmsg.OffsetFetchResponseGroup
)

// namedPartition is a partition in a request or a response.
type namedPartition struct {
	wire.Topic
	Index int32
}

// offsetFetch is an OffsetFetch request in progress. It has the form of version 8, with a list of groups.
type offsetFetch struct {
	s             *Session
	requireStable bool
	results       []offsetResult
	items         int
}

func (s *Session) fetchOffsets(r *kmsg.OffsetFetchRequest) {
	const firstWithGroups = 8
	if r.Version < firstWithGroups {
		r.Groups = []offsetQuery{singleQuery(r)}
	}
	f := &offsetFetch{s: s, requireStable: r.RequireStable}
	f.run(distinct(r.Groups, func(q offsetQuery) string { return q.Group }), func() {
		s.respondWith(f.items, func() response {
			if r.Version < firstWithGroups {
				return singleResponse(&f.results[0])
			}
			return &kmsg.OffsetFetchResponse{Groups: f.results}
		}, s.awaitOffsets)
	})
}

func singleQuery(r *kmsg.OffsetFetchRequest) offsetQuery {
	q := offsetQuery{Group: r.Group, MemberEpoch: -1}
	if r.Topics != nil {
		q.Topics = []kmsg.OffsetFetchRequestGroupTopic{}
	}
	for _, t := range r.Topics {
		q.Topics = append(q.Topics, kmsg.OffsetFetchRequestGroupTopic{Topic: t.Topic, Partitions: t.Partitions})
	}
	return q
}

func singleResponse(g *offsetResult) *kmsg.OffsetFetchResponse {
	r := &kmsg.OffsetFetchResponse{ErrorCode: g.ErrorCode}
	for _, t := range g.Topics {
		topic := kmsg.OffsetFetchResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			topic.Partitions = append(topic.Partitions, kmsg.OffsetFetchResponseTopicPartition(p))
		}
		r.Topics = append(r.Topics, topic)
	}
	return r
}

// run answers one group after the other. The turn budget bounds the depth of the recursion.
func (f *offsetFetch) run(queries []offsetQuery, finish func()) {
	if len(queries) == 0 {
		finish()
		return
	}
	s, q := f.s, &queries[0]
	next := func() { f.run(queries[1:], finish) }
	code := s.checkGroup(q.Group, acl.Describe)
	if code == 0 {
		code = s.groups.CheckFetch(q)
	}
	f.results = append(f.results, offsetResult{Group: q.Group, ErrorCode: code})
	f.items++
	s.conn.Charge(groupCost)
	if q.Topics == nil && code == 0 {
		var all []kafkagroup.Offset
		s.offload(func() { all = s.allOffsets(q.Group) }, func() { walk(s, all, 2*lookupCost, f.addListed, next) })
		return
	}
	seen := map[namedPartition]bool{} // repetitions could make the response very large
	enter := func(t *kmsg.OffsetFetchRequestGroupTopic) []int32 { return t.Partitions }
	walkPartitions(s, q.Topics, 4*lookupCost, enter, func(t *kmsg.OffsetFetchRequestGroupTopic, index *int32, _ int) {
		p := namedPartition{wire.Topic{Name: t.Topic, ID: t.TopicID}, *index}
		if !seen[p] {
			seen[p] = true
			f.addNamed(q.Group, code, p)
		}
	}, next)
}

// addListed omits an offset that the user may not see.
func (f *offsetFetch) addListed(o *kafkagroup.Offset) {
	t := f.s.topicOf(o)
	if t == nil || !f.s.maySee(t, int(o.Index)) {
		return
	}
	p := namedPartition{wire.Topic{Name: t.Name, ID: t.UUID}, o.Index}
	if f.requireStable && o.Unstable {
		f.add(p, wire.UnstableOffsetCommit, -1, "")
	} else {
		f.add(p, 0, o.Next, o.Metadata)
	}
}

func (f *offsetFetch) addNamed(group string, refusal int16, p namedPartition) {
	s := f.s
	if s.usesTopicIDs() {
		t := s.findTopicByID(p.ID)
		if s.isOffsetsTopic(p.ID) {
			t = offsetsTopic
		}
		if t == nil {
			f.add(p, cmp.Or(refusal, wire.UnknownTopicID), -1, "")
			return
		}
		p.Name = t.Name
	}
	if refusal == 0 {
		refusal, _ = s.checkTopic(p.Name, acl.Describe).Fields()
	}
	o, exists := s.groups.Offset(group, kafkagroup.Partition{Topic: p.Name, Index: p.Index})
	topic := s.topicOf(&o)
	switch {
	case refusal != 0:
		f.add(p, refusal, -1, "")
	case f.requireStable && o.Unstable:
		f.add(p, wire.UnstableOffsetCommit, -1, "")
	case !exists || topic == nil || s.usesTopicIDs() && topic.UUID != p.ID:
		f.add(p, 0, -1, "")
	case s.maySee(topic, int(p.Index)):
		f.add(p, 0, o.Next, o.Metadata)
	default:
		f.add(p, s.refused(wire.Errorf(wire.TopicAuthorizationFailed, "user '%s' may not see partition %d of topic '%s'", s.conn.User(), p.Index, p.Name)).Code, -1, "")
	}
}

func (f *offsetFetch) add(p namedPartition, code int16, next int64, metadata string) {
	g := &f.results[len(f.results)-1]
	if n := len(g.Topics); n == 0 || g.Topics[n-1].Topic != p.Name || g.Topics[n-1].TopicID != p.ID {
		g.Topics = append(g.Topics, kmsg.OffsetFetchResponseGroupTopic{Topic: p.Name, TopicID: p.ID})
	}
	t := &g.Topics[len(g.Topics)-1]
	t.Partitions = append(t.Partitions, kmsg.OffsetFetchResponseGroupTopicPartition{
		Partition: p.Index, Offset: next, LeaderEpoch: -1, Metadata: &metadata, ErrorCode: code,
	})
	f.items++
}

// topicOf returns nil unless an offset's stream is still that partition. The stream can outlive its
// topic, and a new topic can have it at another index.
func (s *Session) topicOf(o *kafkagroup.Offset) *broker.KafkaTopic {
	t := s.findTopic(o.Topic)
	if t == nil && o.Topic == offsetsTopic.Name {
		t = offsetsTopic
	}
	if t == nil || int(o.Index) >= len(t.Partitions) || t.Partitions[o.Index] != o.Stream {
		return nil
	}
	return t
}
