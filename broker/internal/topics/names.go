package topics

import (
	"slices"
	"strconv"
	"strings"
)

// Topics have a namespace of their own, but their streams share one with all queues. A new partition
// gets its usual name, which super stream clients expect, unless that name is taken or belongs to
// other users. It then gets a name with a tilde, which no topic can have.

// HasReservedPrefix reports whether no queue or exchange can have a topic's name.
func HasReservedPrefix(topic string) bool { return strings.HasPrefix(topic, "amq.") }

// UsualName returns the name of a partition's stream in a topic that has total partitions.
func UsualName(topic string, index, total int) string {
	if total == 1 {
		return topic
	}
	return topic + "-" + strconv.Itoa(index)
}

// IsFree reports whether a new partition can have a stream with this name.
func (t *Table[S]) IsFree(name string) bool {
	return !t.queues.Exists(name) && len(t.partitionOf[name]) == 0
}

// OtherName returns a free name for a partition's stream. The name can be too long.
func (t *Table[S]) OtherName(topic string, index int) string {
	if HasReservedPrefix(topic) {
		topic = "~" + topic
	}
	for separator := "~"; ; separator += "~" {
		if name := topic + separator + strconv.Itoa(index); t.IsFree(name) {
			return name
		}
	}
}

// namedAfter reports whether a stream has one of the names that a topic's partitions get, including
// those that RabbitMQ's tools derive from binding keys.
func namedAfter(stream, topic string) bool {
	if HasReservedPrefix(topic) {
		stream = strings.TrimPrefix(stream, "~")
	}
	rest, found := strings.CutPrefix(stream, topic)
	return found && (rest == "" || rest[0] == '-' || rest[0] == '~')
}

// IsForeign reports whether a partition's stream has an identity outside its topic. If it is named
// after several of its topics, it belongs to the one with the longest name.
func (t *Table[S]) IsForeign(stream, topic string) bool {
	closer := func(d *Def) bool { return len(d.Name) > len(topic) && namedAfter(stream, d.Name) }
	return !namedAfter(stream, topic) || slices.ContainsFunc(t.partitionOf[stream], closer)
}
