package broker

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
)

// topicCatalog has the Kafka topics of a vhost. All clients share one snapshot per topic, which is
// built at its first use after the topic has changed. Reading a snapshot needs no topology lock.
type topicCatalog struct {
	mu     sync.RWMutex           // a leaf; writers also hold the topology lock, at least for reading
	byName map[string]*KafkaTopic // every topic; nil until its snapshot is built

	version   atomic.Uint64 // counts the snapshots that became stale
	deletions atomic.Uint64 // counts deleted streams
}

// topicChanged follows every change that can create, alter or remove the topic with this name. It
// requires the topology lock, like the next three methods.
func (v *VHost) topicChanged(name string) {
	c := &v.catalog
	c.mu.Lock()
	defer c.mu.Unlock()
	if old := c.byName[name]; old != nil {
		old.stale.Store(true)
		c.version.Add(1)
	}
	if v.topic(name) == nil {
		delete(c.byName, name)
		return
	}
	if c.byName == nil {
		c.byName = map[string]*KafkaTopic{}
	}
	c.byName[name] = nil
}

// streamAdded follows the addition of any queue to v.queues.
func (v *VHost) streamAdded(q *Queue) {
	if !q.IsStream() {
		return
	}
	v.partitionChanged(q.name)
}

// partitionChanged follows a change of a stream, or of the topics that have it.
func (v *VHost) partitionChanged(stream string) {
	v.topicChanged(stream) // it may be or have been a topic of its own
	for _, topic := range v.partitionOf[stream] {
		v.topicChanged(topic.Name)
	}
}

// streamRemoved follows the removal of any queue from v.queues.
func (v *VHost) streamRemoved(q *Queue) {
	if !q.IsStream() {
		return
	}
	q.stream.removed.Store(true)
	v.catalog.deletions.Add(1)
	v.streamAdded(q) // the same topics are affected
}

func (b *Broker) findVHost(name string) *VHost {
	b.topo.RLock()
	defer b.topo.RUnlock()
	return b.topo.vhosts[name]
}

// KafkaTopic returns a topic, or nil.
func (b *Broker) KafkaTopic(vhost, name string) *KafkaTopic {
	v := b.findVHost(vhost)
	if v == nil {
		return nil
	}
	return b.kafkaTopic(v, name)
}

// KafkaTopic returns a topic of the connection's vhost, or nil. It checks no permission, and does
// not keep name. Any goroutine may call it.
func (c *Conn) KafkaTopic(name string) *KafkaTopic { return c.b.kafkaTopic(c.vhost, name) }

func (b *Broker) kafkaTopic(v *VHost, name string) *KafkaTopic {
	c := &v.catalog
	c.mu.RLock()
	t, exists := c.byName[name]
	c.mu.RUnlock()
	if t != nil || !exists {
		return t
	}
	b.topo.RLock()
	defer b.topo.RUnlock()
	d := v.topic(name)
	if d == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byName[name] == nil {
		c.byName[d.Name] = v.snapshotTopic(d)
	}
	return c.byName[name]
}

func (v *VHost) snapshotTopic(d *TopicDef) *KafkaTopic {
	n := len(d.Partitions)
	t := &KafkaTopic{Name: d.Name, ID: d.ID, Partitions: make([]*Queue, n), Streams: make([]string, n), super: d.SuperStream}
	for i, p := range d.Partitions {
		t.Partitions[i], t.Streams[i] = v.stream(p.Stream), p.Stream
		if v.isForeign(p.Stream, d.Name) {
			if t.foreign == nil {
				t.foreign = make([]bool, n)
			}
			t.foreign[i] = true
		}
	}
	return t
}

// KafkaTopics lists the topics of a vhost by name. It holds the topology lock for one topic at a
// time, so the list may mix topics from before and after a change.
func (b *Broker) KafkaTopics(vhost string) (list []*KafkaTopic) {
	v := b.findVHost(vhost)
	if v == nil {
		return nil
	}
	v.catalog.mu.RLock()
	names := slices.Collect(maps.Keys(v.catalog.byName))
	v.catalog.mu.RUnlock()
	slices.Sort(names)
	for _, name := range names {
		if t := b.kafkaTopic(v, name); t != nil {
			list = append(list, t)
		}
	}
	return list
}

// Stale reports whether the topic has changed since the snapshot was taken.
func (t *KafkaTopic) Stale() bool { return t.stale.Load() }

// KafkaTopicsVersion changes after a topic of the connection's vhost has become stale.
func (c *Conn) KafkaTopicsVersion() uint64 { return c.vhost.catalog.version.Load() }

// StreamRemoved reports whether a stream has been deleted. It takes no lock.
func (q *Queue) StreamRemoved() bool { return q.stream.removed.Load() }

// StreamDeletions counts the deleted streams of the vhost. It rises after Queue.StreamRemoved changes.
func (s State) StreamDeletions() uint64 { return s.v.catalog.deletions.Load() }
