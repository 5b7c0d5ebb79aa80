package kafka

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/acl"
	wire "github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/session/kafka/internal/kafkagroup"
	"github.com/firemq/firemq/session/kafka/internal/offsetlog"
)

// This file serves the virtual topic __consumer_offsets from the coordinator's log. A stream or a
// topic of that name takes precedence.

// offsetsTopic has no stream, so no lookup of a topic returns it.
var offsetsTopic = &broker.KafkaTopic{
	Name: kafkagroup.OffsetsTopic.Name, UUID: kafkagroup.OffsetsTopic.UUID(),
	Partitions: []*broker.Queue{nil}, Streams: []string{kafkagroup.OffsetsTopic.Name},
}

// errOffsetsTopic is the result of a permitted lookup. The requests that support the topic check for
// it, and all others report it.
var errOffsetsTopic = wire.Errorf(wire.InvalidTopic,
	"the internal topic %s can only be read; use the admin API to change groups and their offsets", offsetsTopic.Name)

// missingTopic returns the error for a name that no stored topic has.
func (s *Session) missingTopic(name string) *wire.Error {
	if name != offsetsTopic.Name {
		return errNoTopic
	}
	return cmp.Or(s.checkTopic(name, acl.Read), errOffsetsTopic) // even ListOffsets builds the log
}

// missingPartition converts the error of a topic's lookup to that of a partition's.
func missingPartition(e *wire.Error, index int32) *wire.Error {
	if e == errOffsetsTopic && index != 0 {
		return errNoTopic
	}
	return e
}

// isOffsetsTopic checks no permission.
func (s *Session) isOffsetsTopic(id [16]byte) bool {
	return id == offsetsTopic.UUID && s.findTopic(offsetsTopic.Name) == nil
}

// listsOffsetsTopic reports whether the user's list of all topics has the virtual topic.
func (s *Session) listsOffsetsTopic() bool {
	return s.findTopic(offsetsTopic.Name) == nil && s.mayUse(offsetsTopic.Name, acl.Read) && s.groups.ListsOffsetsTopic()
}

// withOffsetsTopic completes the list of all topics.
func (s *Session) withOffsetsTopic(list []*broker.KafkaTopic) []*broker.KafkaTopic {
	if s.listsOffsetsTopic() {
		return append(list, offsetsTopic)
	}
	return list
}

func describeOffsetsTopic(view clusterView) kmsg.MetadataResponseTopic {
	described := kmsg.NewMetadataResponseTopic()
	described.Topic = &offsetsTopic.Name
	described.TopicID = offsetsTopic.UUID
	described.IsInternal = true
	described.Partitions = []kmsg.MetadataResponseTopicPartition{{
		Leader: view.leader().NodeID, LeaderEpoch: -1, Replicas: view.replicas, ISR: view.inSync, OfflineReplicas: view.offline,
	}}
	return described
}

// allOffsets includes a group's offset in the virtual topic. Any goroutine may call it.
func (s *Session) allOffsets(group string) []kafkagroup.Offset {
	list := s.groups.Offsets(group)
	if o, exists := s.groups.Offset(group, kafkagroup.Partition{Topic: offsetsTopic.Name}); exists && o.Stream == nil {
		return append(list, o)
	}
	return list
}

// maySeeRecord admits what OffsetFetch or, for a group's own record, DescribeGroups would show the user.
// As in Kafka, an Allow on the topic itself is enough, so only a Deny then hides a record.
func (s *Session) maySeeRecord(r *offsetlog.Record) bool {
	allowed := s.decide(acl.Topic, offsetsTopic.Name).Allowed.Has(acl.Read)
	unlessDenied := func(resource acl.Resource, name string) bool {
		return allowed && !s.decide(resource, name).Denied.Has(acl.Describe)
	}
	switch {
	case !unlessDenied(acl.Group, r.Group) && !s.admits(s.onID(groupID, r.Group, acl.Describe)):
		return false
	case r.Topic == "":
		return true
	}
	t, index := s.findTopic(r.Topic), int(r.Partition)
	if t == nil || index >= len(t.Partitions) || t.Partitions[index] == nil {
		return (r.Value == nil || r.Topic == offsetsTopic.Name) && (unlessDenied(acl.Topic, r.Topic) || s.mayUse(r.Topic, acl.Describe))
	}
	return (r.Value == nil || r.Stream == t.Partitions[index].Stream().ID()) && (unlessDenied(acl.Topic, t.Name) || s.maySee(t, index))
}

func (s *Session) offsetsTopicConfigs() (list []config) {
	for i := range settings {
		row := &settings[i]
		c := newConfig(row.name, s.defaultOf(row), row.syntax.kind)
		c.ReadOnly = true
		if row.name == cleanupPolicy {
			c.Value = new("compact")
			c.IsDefault = false
			c.Source = kmsg.ConfigSourceDynamicTopicConfig
		}
		list = append(list, c)
	}
	return list
}

// searchLog answers ListOffsets. It must not run on an event loop.
func (s *Session) searchLog(search timeSearch) {
	found := search.result
	ok := s.groups.ReadLog(func(log *offsetlog.Log) {
		start, end := log.Range()
		if start == end {
			// Monitors wait for the record before the end, unless that is 0. A fetch from there is valid.
			start, end = 0, 0
		}
		switch search.timestamp {
		case earliest, earliestLocal:
			found.Offset = start
		case latest:
			found.Offset = end
		case highestTimestamp:
			found.Offset, found.Timestamp = log.Newest()
		case latestOffloaded, nextToOffload: // there is none
		default:
			found.Offset, found.Timestamp = log.Search(search.timestamp)
		}
	})
	if !ok || !s.await(s.conn.State().Settled()) {
		found.ErrorCode = wire.StorageError
	}
}

// await reports false if the connection ends first.
func (s *Session) await(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	case <-s.quit:
		return false
	}
}
