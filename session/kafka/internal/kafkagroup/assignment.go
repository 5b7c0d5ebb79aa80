package kafkagroup

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
)

// Topic is one incarnation of a topic.
type Topic struct {
	Name string `json:"topic"`
	ID   uint64 `json:"id"`
}

// UUID returns the ID that clients see. It changes when a topic is deleted and created again.
func (t Topic) UUID() [16]byte { return broker.KafkaTopicUUID(t.Name, t.ID) }

type topicPartition struct {
	Topic
	index int32
}

func (p topicPartition) compare(o topicPartition) int {
	if p.ID != o.ID || p.Name != o.Name {
		return cmp.Or(cmp.Compare(p.ID, o.ID), cmp.Compare(p.Name, o.Name))
	}
	return cmp.Compare(p.index, o.index)
}

// assignment is a sorted set of partitions, which is never changed in place.
type assignment []topicPartition

// newAssignment takes over a list in any order.
func newAssignment(list []topicPartition) assignment {
	slices.SortFunc(list, topicPartition.compare)
	return slices.Compact(list)
}

func (a assignment) find(p topicPartition) (index int, found bool) {
	return slices.BinarySearchFunc(a, p, topicPartition.compare)
}

func (a assignment) has(p topicPartition) bool {
	_, found := a.find(p)
	return found
}

func (a assignment) split(match func(topicPartition) bool) (matching, others assignment) {
	for _, p := range a {
		if match(p) {
			matching = append(matching, p)
		} else {
			others = append(others, p)
		}
	}
	return matching, others
}

// share is the part of an assignment that is in one topic.
type share struct {
	Topic
	Partitions []int32 `json:"partitions"`
}

func (a assignment) byTopic() (shares []share) {
	for i, p := range a {
		if i == 0 || p.Topic != a[i-1].Topic {
			shares = append(shares, share{Topic: p.Topic})
		}
		last := &shares[len(shares)-1]
		last.Partitions = append(last.Partitions, p.index)
	}
	return shares
}

// encodeClassic returns the form that SyncGroup and DescribeGroups use.
func (a assignment) encodeClassic() []byte {
	var classic kmsg.ConsumerMemberAssignment
	for _, s := range a.byTopic() {
		classic.Topics = append(classic.Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: s.Name, Partitions: s.Partitions})
	}
	return classic.AppendTo(nil)
}

func (a assignment) MarshalJSON() ([]byte, error) { return json.Marshal(a.byTopic()) }

func (a *assignment) UnmarshalJSON(encoded []byte) error {
	var shares []share
	err := json.Unmarshal(encoded, &shares)
	for _, s := range shares {
		for _, index := range s.Partitions {
			*a = append(*a, topicPartition{s.Topic, index})
		}
	}
	return err
}

// ownership is the partitions that a consumer says it reads. It is nil if the heartbeat omits them.
type ownership map[ownedPartition]bool

type ownedPartition struct {
	topic [16]byte
	index int32
}

func ownershipOf(r *kmsg.ConsumerGroupHeartbeatRequest) ownership {
	if r.Topics == nil && r.MemberEpoch != joinEpoch {
		return nil
	}
	owned := ownership{}
	for _, t := range r.Topics {
		for _, index := range t.Partitions {
			owned[ownedPartition{t.TopicID, index}] = true
		}
	}
	return owned
}

func (o ownership) has(p topicPartition) bool { return o[ownedPartition{p.UUID(), p.index}] }

func (o ownership) count(a assignment) (n int) {
	for _, p := range a {
		if o.has(p) {
			n++
		}
	}
	return n
}
