package broker

import (
	"cmp"
	"slices"
	"sync/atomic"

	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/internal/topics"
	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/route"
)

// This file connects each vhost's topics.Table to its queues, its bindings and the journal. All
// functions require the topology lock.

type (
	// TopicDef is a Kafka topic with its partitions in order.
	TopicDef = topics.Def
	// PartitionDef names a stream, which may have been deleted.
	PartitionDef = topics.Partition
)

// topicQueues implements topics.Queues.
type topicQueues struct{ *VHost }

func (v topicQueues) Exists(name string) bool { return v.queues[name] != nil }

func (v topicQueues) StreamID(name string) uint64 {
	if q := v.stream(name); q != nil {
		return q.id
	}
	return 0
}

func (v topicQueues) HasHadMessages(name string) bool {
	q := v.stream(name)
	return q != nil && q.stream.Log.Stats().Next > q.stream.Log.Gaps().Skip(0)
}

func (v topicQueues) Snapshot(d *TopicDef) (*KafkaTopic, *atomic.Bool) {
	n := len(d.Partitions)
	t := &KafkaTopic{Name: d.Name, ID: d.ID, Partitions: make([]*Queue, n), Streams: make([]string, n), super: d.SuperStream}
	t.UUID = topics.UUID(d.Name, d.ID)
	for i, p := range d.Partitions {
		t.Partitions[i], t.Streams[i] = v.stream(p.Stream), p.Stream
		if v.topics.IsForeign(p.Stream, d.Name) {
			if t.foreign == nil {
				t.foreign = make([]bool, n)
			}
			t.foreign[i] = true
		}
	}
	return t, &t.stale
}

func (v *VHost) stream(name string) *Queue {
	if q := v.queues[name]; q != nil && q.IsStream() {
		return q
	}
	return nil
}

func extension(a topics.Addition) *change {
	return &change{Op: catalog.OpExtendTopic, VHost: a.VHost, Topic: a.Def, Index: a.Index}
}

// planAddition returns the changes for topics.Table.Plan.
func (v *VHost) planAddition(d *TopicDef) (steps []*change) {
	for _, a := range v.topics.Plan(d) {
		steps = append(steps, extension(a))
	}
	return steps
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
	return PartitionDef{Stream: r.Dest, Order: orderOf(r)}, true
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

// adoptSuperStreams completes the lists after recovery. Older formats have only bindings,
// and so may definitions that were edited or exported by RabbitMQ.
func (t *topology) adoptSuperStreams() {
	for _, v := range t.vhosts {
		v.topics.Recovered()
		for name := range v.exchanges {
			d, topic := t.boundTopic(v, name), v.topics.List(name)
			if len(d.Partitions) > 0 && (topic == nil || topic.SuperStream) {
				changed := v.topics.Extend(v.topics.Append(d))
				t.unloggedTopics = t.unloggedTopics || changed
			}
		}
	}
}

// storesTopics is false during a rolling upgrade. Each leader then derives the lists from the bindings.
func (t *topology) storesTopics() bool {
	return vfs.ReadableFormat(t.b.opt.FS) >= dataformat.TopicLists
}

// logTopics stores the lists that exist only in memory. It precedes every change, which could make
// the bindings disagree with them.
func (t *topology) logTopics() {
	if !t.unloggedTopics {
		return
	}
	t.unloggedTopics = false
	for _, v := range t.vhosts {
		for _, topic := range v.topics.Lists() {
			t.log(extension(v.topics.Append(&topic)))
		}
	}
}
