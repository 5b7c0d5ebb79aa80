package topics

import "strings"

// Owners returns the topics whose ACLs apply to a stream. It need not exist.
func (t *Table[S]) Owners(stream string) (names []string) {
	ownIdentity := true
	for _, topic := range t.partitionOf[stream] {
		names = append(names, topic.Name)
		ownIdentity = ownIdentity && !namedAfter(stream, topic.Name)
	}
	if ownIdentity {
		names = append(names, stream)
	}
	return names
}

// Successors is Owners for a name that has become free. A topic can then give it to a new partition.
func (t *Table[S]) Successors(stream string) []string {
	names := t.Owners(stream)
	if topic, numbered := topicInName(stream); numbered {
		names = append(names, topic)
	}
	return names
}

// topicInName reverses UsualName and OtherName.
func topicInName(stream string) (topic string, numbered bool) {
	rest := strings.TrimRight(stream, "0123456789")
	topic, usual := strings.CutSuffix(rest, "-")
	if !usual {
		topic = strings.Trim(rest, "~")
	}
	return topic, rest != stream && topic != rest
}

// SuperStreams returns the names of the topics that have an exchange, in no order.
func (t *Table[S]) SuperStreams() (names []string) {
	for name, topic := range t.lists {
		if topic.SuperStream {
			names = append(names, name)
		}
	}
	return names
}
