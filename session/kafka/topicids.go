package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/acl"
	wire "github.com/firemq/firemq/internal/frames/kafka"
)

// Current requests name a topic by its ID (KIP-516), so that they never reach a later topic of the
// same name. Permissions are still checked for the name.

var errNoTopicID = wire.Errorf(wire.UnknownTopicID, "no topic has this ID")

// usesTopicIDs reports whether the current request has IDs instead of names.
func (s *Session) usesTopicIDs() bool {
	switch kmsg.Key(s.request.Key) {
	case kmsg.Produce, kmsg.Fetch:
		return s.request.Version >= wire.FirstWithTopicIDs
	case kmsg.OffsetCommit, kmsg.OffsetFetch:
		return s.request.Version >= 10
	case kmsg.TxnOffsetCommit:
		return s.request.Version >= 6
	}
	return false
}

// findTopicByID is findTopic for an ID.
func (s *Session) findTopicByID(id [16]byte) *broker.KafkaTopic {
	if t := s.lastTopic; t != nil && t.UUID == id && !t.Stale() {
		return t
	}
	t := s.conn.KafkaTopicByUUID(id)
	if t == nil || !validTopicName(t.Name) {
		return nil
	}
	s.lastTopic = t
	return t
}

// topicByID is topic for an ID.
func (s *Session) topicByID(id [16]byte, op acl.Operation) (*broker.KafkaTopic, *wire.Error) {
	t := s.findTopicByID(id)
	if t == nil && s.isOffsetsTopic(id) {
		return s.topic(offsetsTopic.Name, op)
	}
	if t == nil {
		return nil, errNoTopicID
	}
	if e := s.checkTopic(t.Name, op); e != nil { // only the log gets the name
		return nil, wire.Errorf(e.Code, "%s access to the topic refused for user '%s'", op, s.conn.User())
	}
	return t, nil
}

// requestedPartition is partition for a request whose version decides between names and IDs. It also
// returns the topic, unless that is missing or refused.
func (s *Session) requestedPartition(named wire.Topic, index int32, op acl.Operation) (t *broker.KafkaTopic, q *broker.Queue, e *wire.Error) {
	if s.usesTopicIDs() {
		t, e = s.topicByID(named.ID, op)
	} else {
		t, e = s.topic(named.Name, op)
	}
	if e == nil {
		q, e = s.partitionOf(t, index, op)
	}
	return t, q, missingPartition(e, index)
}
