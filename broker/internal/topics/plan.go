package topics

import "slices"

// Addition inserts the partitions of Def into the topic of that name, or creates the topic.
type Addition struct {
	*Def
	Index int // of the first new partition
}

// Append returns the addition that puts the partitions of d at the end of their topic.
func (t *Table[S]) Append(d *Def) Addition {
	if topic := t.lists[d.Name]; topic != nil {
		return Addition{d, len(topic.Partitions)}
	}
	return Addition{Def: d}
}

// Plan is Append for a request that does not come from a Kafka client. Clients of other protocols
// assemble a super stream from new streams, which then stop being topics of their own. A stream that
// has had messages may have Kafka clients, so it gets a list and stays a topic.
func (t *Table[S]) Plan(d *Def) (additions []Addition) {
	inUse := func(name string) bool {
		return t.lists[name] == nil && t.Topic(name) != nil && t.queues.HasHadMessages(name)
	}
	topic := t.lists[d.Name]
	switch {
	case len(d.Partitions) == 0, topic != nil && topic.SuperStream != d.SuperStream:
		return nil
	case topic != nil && !d.SuperStream && topic.Partitions[0].Stream != d.Partitions[0].Stream: // an import of another topic
		return nil
	case inUse(d.Name) && d.Partitions[0].Stream != d.Name:
		return []Addition{t.Append(t.Topic(d.Name))}
	}
	for _, p := range d.Partitions {
		if p.Stream != d.Name && inUse(p.Stream) {
			additions = append(additions, t.Append(t.Topic(p.Stream)))
		}
	}
	last := t.Append(d)
	if topic != nil && len(d.Partitions) == 1 {
		last.Index = t.indexFor(topic, d.Partitions[0].Order)
	}
	return append(additions, last)
}

// indexFor places a new partition. Bindings can arrive in any order, so one may fill a gap in the
// order while the partitions that it moves have never had a message. Any other is appended.
func (t *Table[S]) indexFor(topic *Def, order int64) int {
	list := topic.Partitions
	i := slices.IndexFunc(list, func(p Partition) bool { return p.Order >= order })
	fixed := func(p Partition) bool { return p.Order <= order || t.queues.HasHadMessages(p.Stream) }
	if i < 0 || order < 0 || slices.ContainsFunc(list[i:], fixed) {
		return len(list)
	}
	return i
}

// Grow returns the addition that appends new streams to a topic, which has no partitions if it is
// new. super says whether the topic is a super stream afterwards.
func (t *Table[S]) Grow(old *Def, streams []string, super bool) Addition {
	d := &Def{VHost: t.vhost, Name: old.Name, SuperStream: super}
	if !old.SuperStream && len(old.Partitions) == 1 { // its stream has no binding yet, and may have no list
		d.Partitions = slices.Clone(old.Partitions)
	}
	order := int64(len(old.Partitions))
	for _, p := range old.Partitions {
		order = max(order, p.Order+1)
	}
	for i, stream := range streams {
		d.Partitions = append(d.Partitions, Partition{stream, order + int64(i)})
	}
	return t.Append(d)
}
