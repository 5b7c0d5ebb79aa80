package broker

import (
	"cmp"
	"maps"
	"slices"

	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/route"
)

// This file has the topology's lists of partitions. Kafka clients address a partition by its index, so
// a list only grows: it outlives its bindings and its exchange, and a deleted stream keeps its place.
// A stream that is in no list is a topic with one partition. All functions require the topology lock.

// topicFormat is the first data format that stores the lists. Until a cluster can write it, each
// leader derives them from the bindings when it starts.
const topicFormat = 7

// partitionMemory is the estimated size of a list entry in bytes.
const partitionMemory = 256

// TopicDef is a Kafka topic with its partitions in order.
type TopicDef struct {
	VHost string `json:"vhost"`
	Name  string `json:"name"`
	// ID distinguishes the topic from earlier ones of the same name. It is the id of its first stream.
	ID uint64 `json:"id,omitempty"`
	// SuperStream means that partition bindings of the exchange with this name add to the topic.
	SuperStream bool           `json:"super_stream,omitempty"`
	Partitions  []PartitionDef `json:"partitions"`
}

// PartitionDef names a stream, which may have been deleted.
type PartitionDef struct {
	Stream string `json:"stream"`
	Order  int64  `json:"order"` // x-stream-partition-order of the binding that added it
}

func (v *VHost) stream(name string) *Queue {
	if q := v.queues[name]; q != nil && q.IsStream() {
		return q
	}
	return nil
}

// firstStream returns nil if none of the partitions has a stream.
func (v *VHost) firstStream(partitions []PartitionDef) *Queue {
	for _, p := range partitions {
		if q := v.stream(p.Stream); q != nil {
			return q
		}
	}
	return nil
}

// topic returns a topic's list, which the caller must not change, or nil.
func (v *VHost) topic(name string) *TopicDef {
	q := v.stream(name)
	if v.topics[name] != nil || q == nil || len(v.partitionOf[name]) > 0 {
		return v.topics[name]
	}
	return &TopicDef{VHost: v.name, Name: q.name, ID: q.id, Partitions: []PartitionDef{{Stream: q.name}}}
}

// topicsOf returns the names of the topics that can have q as a partition.
func (v *VHost) topicsOf(q *Queue) (names []string) {
	if !q.IsStream() {
		return nil
	}
	for _, topic := range v.partitionOf[q.name] {
		names = append(names, topic.Name)
	}
	return append(names, q.name)
}

func (v *VHost) hasHadMessages(stream string) bool {
	q := v.stream(stream)
	return q != nil && q.stream.log.Stats().Next > 0
}

// addition is the change that appends the partitions of d to its topic, or creates it.
func (v *VHost) addition(d *TopicDef) *change {
	c := &change{Op: opExtendTopic, VHost: v.name, Topic: d}
	if topic := v.topics[d.Name]; topic != nil {
		c.Index = len(topic.Partitions)
	}
	return c
}

// planAddition is addition for a request that does not come from a Kafka client. Clients of other
// protocols assemble a super stream from new streams, which then stop being topics of their own. A
// stream that has had messages may have Kafka clients, so it gets a list and stays a topic.
func (v *VHost) planAddition(d *TopicDef) (steps []*change) {
	inUse := func(name string) bool { return v.topics[name] == nil && v.topic(name) != nil && v.hasHadMessages(name) }
	topic := v.topics[d.Name]
	switch {
	case len(d.Partitions) == 0, topic != nil && topic.SuperStream != d.SuperStream:
		return nil
	case topic != nil && !d.SuperStream && topic.Partitions[0].Stream != d.Partitions[0].Stream: // an import of another topic
		return nil
	case inUse(d.Name) && d.Partitions[0].Stream != d.Name:
		return []*change{v.addition(v.topic(d.Name))}
	}
	for _, p := range d.Partitions {
		if p.Stream != d.Name && inUse(p.Stream) {
			steps = append(steps, v.addition(v.topic(p.Stream)))
		}
	}
	c := v.addition(d)
	if topic != nil && len(d.Partitions) == 1 {
		c.Index = v.indexFor(topic, d.Partitions[0].Order)
	}
	return append(steps, c)
}

// indexFor places a new partition. Bindings can arrive in any order, so one may fill a gap in the
// order while the partitions that it moves have never had a message. Any other is appended.
func (v *VHost) indexFor(topic *TopicDef, order int64) int {
	list := topic.Partitions
	i := slices.IndexFunc(list, func(p PartitionDef) bool { return p.Order >= order })
	fixed := func(p PartitionDef) bool { return p.Order <= order || v.hasHadMessages(p.Stream) }
	if i < 0 || order < 0 || slices.ContainsFunc(list[i:], fixed) {
		return len(list)
	}
	return i
}

// extendTopic applies opExtendTopic. It skips the streams that the topic has already.
func (t *topology) extendTopic(v *VHost, d *TopicDef, index int) (changed bool) {
	topic := v.topics[d.Name]
	if topic == nil {
		topic = &TopicDef{VHost: v.name, Name: d.Name, ID: d.ID}
		v.topics[d.Name] = topic
	}
	wasSuper := topic.SuperStream
	var added []PartitionDef
	for _, p := range d.Partitions {
		if !slices.Contains(v.partitionOf[p.Stream], topic) {
			v.partitionOf[p.Stream] = append(v.partitionOf[p.Stream], topic)
			added = append(added, p)
			v.partitionChanged(p.Stream)
		}
	}
	topic.Partitions = slices.Insert(topic.Partitions, min(index, len(topic.Partitions)), added...)
	topic.SuperStream = topic.SuperStream || d.SuperStream
	t.arguments.Add(int64(len(added)) * partitionMemory)
	if q := v.firstStream(topic.Partitions); q != nil && topic.ID == 0 {
		topic.ID = q.id
	}
	if len(added) > 0 || topic.SuperStream != wasSuper { // clients repeat their bindings
		v.topicChanged(topic.Name)
	}
	return len(added) > 0
}

func (t *topology) removeTopic(v *VHost, topic *TopicDef) {
	delete(v.topics, topic.Name)
	t.arguments.Add(-int64(len(topic.Partitions)) * partitionMemory)
	for _, p := range topic.Partitions {
		v.partitionOf[p.Stream] = slices.DeleteFunc(v.partitionOf[p.Stream], func(d *TopicDef) bool { return d == topic })
		if len(v.partitionOf[p.Stream]) == 0 {
			delete(v.partitionOf, p.Stream)
		}
		v.partitionChanged(p.Stream)
	}
	v.topicChanged(topic.Name)
}

// removeEmptyTopics removes those of the topics that have no stream left.
func (t *topology) removeEmptyTopics(v *VHost, topics []*TopicDef) {
	for _, topic := range slices.Clone(topics) { // removeTopic changes the lists in v.partitionOf
		if v.firstStream(topic.Partitions) == nil {
			t.removeTopic(v, topic)
		}
	}
}

func (v *VHost) isDirect(exchange string) bool {
	x := v.exchanges[exchange]
	return x != nil && x.Type == "direct"
}

// boundPartition reports whether r is a partition binding: it binds a stream to a direct exchange
// with an order.
func (v *VHost) boundPartition(r *route.Binding) (p PartitionDef, ok bool) {
	_, ordered := r.Args.Get(partitionOrder)
	if !ordered || r.ToExchange || !v.isDirect(r.Source) || v.stream(r.Dest) == nil {
		return p, false
	}
	return PartitionDef{r.Dest, orderOf(r)}, true
}

// boundTopic returns the topic that the partition bindings of an exchange describe. It can have no
// partitions. A stream with several keys appears several times.
func (t *topology) boundTopic(v *VHost, exchange string) *TopicDef {
	d := &TopicDef{VHost: v.name, Name: exchange, SuperStream: true}
	if !v.isDirect(exchange) {
		return d
	}
	t.b.routes.BindingsFrom(v.name, exchange, func(r route.Binding) bool {
		if p, ok := v.boundPartition(&r); ok {
			d.Partitions = append(d.Partitions, p)
		}
		return true
	})
	// Earlier releases numbered the partitions like this, and their groups have committed offsets.
	slices.SortStableFunc(d.Partitions, func(a, b PartitionDef) int {
		return cmp.Or(cmp.Compare(a.Order, b.Order), cmp.Compare(a.Stream, b.Stream))
	})
	return d
}

// adoptSuperStreams completes the lists after recovery. Formats before topicFormat have only bindings,
// and so may definitions that were edited or exported by RabbitMQ.
func (t *topology) adoptSuperStreams() {
	for _, v := range t.vhosts {
		t.removeEmptyTopics(v, slices.Collect(maps.Values(v.topics)))
		for name := range v.exchanges {
			d, topic := t.boundTopic(v, name), v.topics[name]
			if len(d.Partitions) > 0 && (topic == nil || topic.SuperStream) {
				changed := t.extendTopic(v, d, v.addition(d).Index)
				t.unloggedTopics = t.unloggedTopics || changed
			}
		}
		for _, topic := range v.topics {
			topic.ID = cmp.Or(topic.ID, v.firstStream(topic.Partitions).id)
			v.topicChanged(topic.Name)
		}
	}
}

func (t *topology) storesTopics() bool { return vfs.ReadableFormat(t.b.opt.FS) >= topicFormat }

// logTopics stores the lists that exist only in memory. It precedes every change, which could make
// the bindings disagree with them.
func (t *topology) logTopics() {
	if !t.unloggedTopics {
		return
	}
	t.unloggedTopics = false
	for _, v := range t.vhosts {
		for _, topic := range v.topics {
			t.log(v.addition(topic))
		}
	}
}

// copyTopics returns the lists of a vhost.
func (v *VHost) copyTopics() (list []TopicDef) {
	for _, name := range slices.Sorted(maps.Keys(v.topics)) {
		d := *v.topics[name]
		d.Partitions = slices.Clone(d.Partitions)
		list = append(list, d)
	}
	return list
}
