// Package topics keeps the Kafka topics of a vhost as ordered lists of stream names.
//
// Kafka clients address a partition by its index, so a list only grows. It outlives its bindings and
// its exchange, and a deleted stream keeps its place. A stream that is in no list is a topic with
// one partition.
//
// The table plans additions but stores nothing. Its owner commits them, and guards the table with a
// lock. Only the methods in catalog.go say that they need none.
package topics

import (
	"maps"
	"slices"
	"sync/atomic"
)

// partitionMemory is the estimated size of a list entry in bytes.
const partitionMemory = 256

// Def is a Kafka topic with its partitions in order.
type Def struct {
	VHost string `json:"vhost"`
	Name  string `json:"name"`
	// ID distinguishes the topic from earlier ones of the same name. It is the id of its first stream.
	ID uint64 `json:"id,omitempty"`
	// SuperStream means that partition bindings of the exchange with this name add to the topic.
	SuperStream bool        `json:"super_stream,omitempty"`
	Partitions  []Partition `json:"partitions"`
}

// Partition names a stream, which may have been deleted.
type Partition struct {
	Stream string `json:"stream"`
	Order  int64  `json:"order"` // x-stream-partition-order of the binding that added it
}

// Queues is the table's view of the queues in its vhost. S is the type of a topic's snapshot.
type Queues[S any] interface {
	// Exists reports whether a queue of any type has the name.
	Exists(name string) bool
	// StreamID returns 0 unless a stream has the name.
	StreamID(name string) uint64
	// HasHadMessages is false for a stream that does not exist.
	HasHadMessages(name string) bool
	// Snapshot returns an immutable view of a topic, and the flag that marks the view as stale.
	Snapshot(*Def) (*S, *atomic.Bool)
}

// Table has the topics of one vhost.
type Table[S any] struct {
	vhost       string
	queues      Queues[S]
	memory      *atomic.Int64
	lists       map[string]*Def
	partitionOf map[string][]*Def // by the name of a stream
	catalog     catalog[S]
}

// New returns an empty table, which adds the estimated bytes of its lists to memory.
func New[S any](vhost string, queues Queues[S], memory *atomic.Int64) *Table[S] {
	t := &Table[S]{vhost: vhost, queues: queues, memory: memory, lists: map[string]*Def{}, partitionOf: map[string][]*Def{}}
	t.catalog.byName = map[string]entry[S]{}
	t.catalog.byUUID = map[[16]byte]string{}
	return t
}

// List returns a topic's stored list, which the caller must not change, or nil.
func (t *Table[S]) List(name string) *Def { return t.lists[name] }

// Topic is List, but also finds a stream that is a topic without a list.
func (t *Table[S]) Topic(name string) *Def {
	id := t.queues.StreamID(name)
	if t.lists[name] != nil || id == 0 || len(t.partitionOf[name]) > 0 {
		return t.lists[name]
	}
	return &Def{VHost: t.vhost, Name: name, ID: id, Partitions: []Partition{{Stream: name}}}
}

// Lists returns copies of the stored lists by name.
func (t *Table[S]) Lists() (copies []Def) {
	for _, name := range slices.Sorted(maps.Keys(t.lists)) {
		d := *t.lists[name]
		d.Partitions = slices.Clone(d.Partitions)
		copies = append(copies, d)
	}
	return copies
}

// Of returns the names of the topics that can have a stream as a partition.
func (t *Table[S]) Of(stream string) []string { return append(t.Listing(stream), stream) }

// Listing returns the names of the stored lists that have a stream.
func (t *Table[S]) Listing(stream string) (names []string) {
	for _, topic := range t.partitionOf[stream] {
		names = append(names, topic.Name)
	}
	return names
}

// Outlive reports whether a topic would remain without a stream, and so have an offline partition.
func (t *Table[S]) Outlive(stream string) bool {
	isOther := func(p Partition) bool { return p.Stream != stream && t.queues.StreamID(p.Stream) != 0 }
	return slices.ContainsFunc(t.partitionOf[stream], func(d *Def) bool { return slices.ContainsFunc(d.Partitions, isOther) })
}

// FirstStream returns the ID of the first partition that has a stream, or 0.
func (t *Table[S]) FirstStream(partitions []Partition) uint64 {
	for _, p := range partitions {
		if id := t.queues.StreamID(p.Stream); id != 0 {
			return id
		}
	}
	return 0
}

// Extend applies an addition. It skips the streams that the topic has already.
func (t *Table[S]) Extend(a Addition) (changed bool) {
	topic := t.lists[a.Name]
	if topic == nil {
		topic = &Def{VHost: t.vhost, Name: a.Name, ID: a.ID}
		t.lists[a.Name] = topic
	}
	wasSuper := topic.SuperStream
	var added []Partition
	for _, p := range a.Partitions {
		if !slices.Contains(t.partitionOf[p.Stream], topic) {
			t.partitionOf[p.Stream] = append(t.partitionOf[p.Stream], topic)
			added = append(added, p)
			t.partitionChanged(p.Stream)
		}
	}
	topic.Partitions = slices.Insert(topic.Partitions, min(a.Index, len(topic.Partitions)), added...)
	topic.SuperStream = topic.SuperStream || a.SuperStream
	t.memory.Add(int64(len(added)) * partitionMemory)
	if topic.ID == 0 {
		topic.ID = t.FirstStream(topic.Partitions)
	}
	if len(added) > 0 || topic.SuperStream != wasSuper { // clients repeat their bindings
		t.topicChanged(topic.Name)
	}
	return len(added) > 0
}

// Remove deletes a topic's list, and reports whether it had one.
func (t *Table[S]) Remove(name string) bool {
	topic := t.lists[name]
	if topic == nil {
		return false
	}
	delete(t.lists, name)
	t.memory.Add(-int64(len(topic.Partitions)) * partitionMemory)
	for _, p := range topic.Partitions {
		t.partitionOf[p.Stream] = slices.DeleteFunc(t.partitionOf[p.Stream], func(d *Def) bool { return d == topic })
		if len(t.partitionOf[p.Stream]) == 0 {
			delete(t.partitionOf, p.Stream)
		}
		t.partitionChanged(p.Stream)
	}
	t.topicChanged(name)
	return true
}

// StreamAdded must follow the declaration of a stream.
func (t *Table[S]) StreamAdded(name string) { t.partitionChanged(name) }

// StreamRemoved must follow the deletion of a stream. It removes the topics that have no stream left.
func (t *Table[S]) StreamRemoved(name string) {
	t.catalog.deletions.Add(1)
	t.partitionChanged(name)
	for _, topic := range slices.Clone(t.partitionOf[name]) { // Remove changes that slice
		if t.FirstStream(topic.Partitions) == 0 {
			t.Remove(topic.Name)
		}
	}
}

// Recovered must follow the recovery of all streams, which can be later than that of their lists.
func (t *Table[S]) Recovered() {
	for name, topic := range t.lists {
		id := t.FirstStream(topic.Partitions)
		if id == 0 {
			t.Remove(name)
		} else if topic.ID == 0 {
			topic.ID = id
			t.topicChanged(name)
		}
	}
}
