// Package assignor distributes partitions over the members of a consumer group.
//
// Topics are numbered from 0. Each partition of a topic with a subscriber goes to exactly one
// subscriber. The result is deterministic, and assigning it again does not change it.
package assignor

// Partition is one partition of a topic.
type Partition struct{ Topic, Index int32 }

// Member is a consumer.
type Member struct {
	Topics []int32 // in ascending order
	// Partitions has the member's previous assignment, which an assignor replaces. No two members may
	// have the same partition.
	Partitions []Partition
}

// Func is an assignor. counts has the number of partitions of each topic.
type Func func(counts []int, members []*Member)

// Default is the assignor of a group in which no member names one.
const Default = "uniform"

// ByName has the assignors by Kafka's names.
var ByName = map[string]Func{Default: Uniform, "range": Range}

// subscribers lists the members of each topic in their order.
func subscribers(topics int, members []*Member) [][]*Member {
	lists := make([][]*Member, topics)
	for _, m := range members {
		for _, topic := range m.Topics {
			lists[topic] = append(lists[topic], m)
		}
	}
	return lists
}

// Range gives the subscribers of each topic consecutive partitions. Topics with the same subscribers
// and the same number of partitions are split alike, which a join of their records needs.
func Range(counts []int, members []*Member) {
	for _, m := range members {
		m.Partitions = nil
	}
	for topic, list := range subscribers(len(counts), members) {
		next := 0
		for i, m := range list {
			remaining := len(list) - i
			for range (counts[topic] - next + remaining - 1) / remaining {
				m.Partitions = append(m.Partitions, Partition{int32(topic), int32(next)})
				next++
			}
		}
	}
}
