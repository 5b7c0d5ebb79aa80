package broker

import (
	"slices"

	"github.com/firemq/firemq/broker/internal/topics"
)

func (b *Broker) kafkaTopic(v *VHost, name string) *KafkaTopic {
	return v.topics.Snapshot(name, &b.topo.RWMutex)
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

// KafkaTopicByUUID is KafkaTopic for the ID that clients see.
func (c *Conn) KafkaTopicByUUID(uuid [16]byte) *KafkaTopic {
	t := c.KafkaTopic(c.vhost.topics.NameOf(uuid))
	if t == nil || t.UUID != uuid { // a new topic can take the name between the two lookups
		return nil
	}
	return t
}

// KafkaTopicUUID returns the UUID for a topic's Name and ID, also after its deletion.
func KafkaTopicUUID(name string, id uint64) [16]byte { return topics.UUID(name, id) }

// KafkaTopics lists the topics of a vhost by name. It holds the topology lock for one topic at a
// time, so the list may mix topics from before and after a change.
func (b *Broker) KafkaTopics(vhost string) (list []*KafkaTopic) {
	v := b.findVHost(vhost)
	if v == nil {
		return nil
	}
	for _, name := range v.topics.Names() {
		if t := b.kafkaTopic(v, name); t != nil {
			list = append(list, t)
		}
	}
	return list
}

// Stale reports whether the topic has changed since the snapshot was taken.
func (t *KafkaTopic) Stale() bool { return t.stale.Load() }

// KafkaTopicsVersion changes after a topic of the connection's vhost has become stale.
func (c *Conn) KafkaTopicsVersion() uint64 { return c.vhost.topics.Version() }

// StreamDeletions counts the deleted streams of the vhost. It rises after a stream is marked as removed.
func (s State) StreamDeletions() uint64 { return s.v.topics.Deletions() }

// TopicChanges rises after a topic of the vhost has been created, extended or deleted.
func (s State) TopicChanges() uint64 { return s.v.topics.Changes() }

// StreamRestores rises before a stream that returns from the trash can be found. Like the next two
// methods, it is internal to FireMQ.
func (s State) StreamRestores() uint64 { return s.v.restores.Load() }

// StreamByID returns a stream of the vhost, or nil. One in the trash is marked as removed.
func (s State) StreamByID(id uint64) *Queue {
	s.b.topo.RLock()
	defer s.b.topo.RUnlock()
	q := s.b.topo.byID[id]
	o, _ := s.b.topo.deleted.Owner(id)
	if q == nil || !q.IsStream() || q.vhost != s.v.name || o.Sealed() {
		return nil
	}
	return q
}

// PartitionOf returns the place of a stream in the preferred topic, or else in its first one.
func (s State) PartitionOf(q *Queue, preferred string) (topic string, index int32) {
	s.b.topo.RLock()
	defer s.b.topo.RUnlock()
	names := s.v.topics.Listing(q.name)
	if len(names) == 0 {
		return q.name, 0
	}
	topic = names[max(slices.Index(names, preferred), 0)]
	return topic, int32(slices.IndexFunc(s.v.topics.List(topic).Partitions, func(p PartitionDef) bool { return p.Stream == q.name }))
}
