package kafka

import (
	"cmp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/acl"
	wire "github.com/firemq/firemq/internal/frames/kafka"
)

const maxTopicName = 249

func validTopicName(name string) bool {
	invalid := func(c rune) bool {
		return !('a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || c == '.' || c == '_' || c == '-')
	}
	reserved := name == "" || name == "." || name == ".."
	return !reserved && len(name) <= maxTopicName && !strings.ContainsFunc(name, invalid)
}

func invalidTopicName(name string) *wire.Error {
	return wire.Errorf(wire.InvalidTopic, "invalid topic name %.255q: use 1 to %d letters, digits, dots, underscores and hyphens", name, maxTopicName)
}

// internalTopics cannot be created. A monitor would read such a topic, and report no state and no
// error. A stream that has one of these names stays available.
var internalTopics = []string{"__transaction_state", "__share_group_state", quorumTopic}

func internalTopic(name string) *wire.Error {
	return wire.Errorf(wire.InvalidTopic,
		"FireMQ does not have Kafka's internal topic %s, and reserves its name; use the admin API to read groups and transactions", name)
}

// findTopic returns nil if there is no such topic. It checks no permission.
func (s *Session) findTopic(name string) *broker.KafkaTopic {
	if t := s.lastTopic; t != nil && t.Name == name && !t.Stale() {
		return t
	}
	if !validTopicName(name) {
		return nil
	}
	s.lastTopic = s.conn.KafkaTopic(name)
	return s.lastTopic
}

// listTopics passes the topics that the user may see to finish, sorted by name. Unless wanted, it
// lists none.
func (s *Session) listTopics(wanted bool, finish func([]*broker.KafkaTopic)) {
	if !wanted {
		finish(nil)
		return
	}
	var all, visible []*broker.KafkaTopic
	vhost := s.conn.VHost()
	s.offload(func() { all = s.b.KafkaTopics(vhost) }, func() {
		walk(s, all, 2*lookupCost, func(t **broker.KafkaTopic) {
			if validTopicName((*t).Name) && s.mayUse((*t).Name, acl.Describe) {
				visible = append(visible, *t)
			}
		}, func() { finish(visible) })
	})
}

var errNoTopic = &wire.Error{Code: wire.UnknownTopicOrPartition, Text: "the topic or the partition does not exist"}

// topic returns a topic on which the operation is permitted. Otherwise the user does
// not learn whether it exists.
func (s *Session) topic(name string, op acl.Operation) (*broker.KafkaTopic, *wire.Error) {
	if e := s.checkTopic(name, op); e != nil {
		return nil, e
	}
	return s.existingTopic(name)
}

// existingTopic is findTopic with an error.
func (s *Session) existingTopic(name string) (*broker.KafkaTopic, *wire.Error) {
	if t := s.findTopic(name); t != nil {
		return t, nil
	}
	return nil, s.missingTopic(name)
}

// partition is topic for one partition.
func (s *Session) partition(topic string, index int32, op acl.Operation) (*broker.Queue, *wire.Error) {
	t, e := s.topic(topic, op)
	if e != nil {
		return nil, missingPartition(e, index)
	}
	return s.partitionOf(t, index, op)
}

// partitionOf requires that the operation is permitted on the topic.
func (s *Session) partitionOf(t *broker.KafkaTopic, index int32, op acl.Operation) (*broker.Queue, *wire.Error) {
	if index >= 0 && int(index) < len(t.Partitions) {
		if e := s.checkPartition(t, int(index), op); e != nil {
			return nil, s.topicError(e)
		}
	}
	return s.existingPartition(t, index)
}

// existingPartition checks no permission.
func (s *Session) existingPartition(t *broker.KafkaTopic, index int32) (*broker.Queue, *wire.Error) {
	switch {
	case index < 0 || int(index) >= len(t.Partitions):
		return nil, errNoTopic
	case t.Partitions[index] == nil:
		return nil, s.refused(wire.Errorf(wire.UnknownTopicOrPartition,
			"partition %d of topic '%s' is offline because its stream was deleted; declare the stream '%s' again", index, t.Name, t.Streams[index]))
	}
	return t.Partitions[index], nil
}

// maySee is partition for a list, which omits a partition without logging a refusal.
func (s *Session) maySee(t *broker.KafkaTopic, index int) bool {
	return s.mayUse(t.Name, acl.Describe) && s.checkPartition(t, index, acl.Describe) == nil
}

func namedByID(t kmsg.MetadataRequestTopic) bool {
	return t.Topic == nil || *t.Topic == "" && t.TopicID != [16]byte{}
}

func (s *Session) metadata(r *kmsg.MetadataRequest) {
	if r.Topics == nil || r.Version == 0 && len(r.Topics) == 0 {
		s.listTopics(true, func(list []*broker.KafkaTopic) { s.describeTopics(r, s.withOffsetsTopic(list), nil) })
		return
	}
	const firstWithChoice = 4
	create, budget := !s.opt.NoAutoCreate && (r.AllowAutoTopicCreation || r.Version < firstWithChoice), maxNewPartitions
	key := func(t kmsg.MetadataRequestTopic) string {
		if t.Topic == nil || *t.Topic == "" {
			return "\x00" + string(t.TopicID[:])
		}
		return *t.Topic
	}
	var found []*broker.KafkaTopic
	var failures []kmsg.MetadataResponseTopic
	walk(s, distinct(r.Topics, key), 2*lookupCost, func(wanted *kmsg.MetadataRequestTopic) {
		done := func(t *broker.KafkaTopic, code int16) {
			found = append(found, t)
			if t == nil {
				failure := kmsg.NewMetadataResponseTopic()
				failure.ErrorCode, failure.Topic, failure.TopicID = code, wanted.Topic, wanted.TopicID
				failures = append(failures, failure)
			}
		}
		if namedByID(*wanted) {
			t, e := s.topicByID(wanted.TopicID, acl.Describe)
			if e == errOffsetsTopic {
				t = offsetsTopic
			}
			code, _ := e.Fields()
			done(t, code)
		} else {
			s.findOrCreateTopic(*wanted.Topic, create, &budget, done)
		}
	}, func() { s.describeTopics(r, found, failures) })
}

// describeTopics responds to Metadata. Each nil in topics stands for the next of the failures.
func (s *Session) describeTopics(r *kmsg.MetadataRequest, topics []*broker.KafkaTopic, failures []kmsg.MetadataResponseTopic) {
	if !r.IncludeTopicAuthorizedOperations {
		s.respondMetadata(r, topics, failures, nil)
		return
	}
	operations := map[*broker.KafkaTopic]int32{}
	walk(s, topics, lookupCost, func(t **broker.KafkaTopic) {
		if *t != nil {
			operations[*t] = s.authorizedOperations(onTopic((*t).Name, acl.All))
		}
	}, func() { s.respondMetadata(r, topics, failures, operations) })
}

func (s *Session) respondMetadata(r *kmsg.MetadataRequest, topics []*broker.KafkaTopic, failures []kmsg.MetadataResponseTopic, operations map[*broker.KafkaTopic]int32) {
	result, view := kmsg.NewMetadataResponse(), s.view()
	if r.IncludeClusterAuthorizedOperations {
		result.AuthorizedOperations = s.clusterOperations()
	}
	result.Brokers, result.ClusterID, result.ControllerID = view.brokers, new(s.b.KafkaClusterID()), view.leader().NodeID
	items := len(topics)
	for _, t := range topics {
		if t != nil {
			items += len(t.Partitions)
		}
	}
	s.respondWith(items, func() response {
		sets := view.replicaSets()
		for _, t := range topics {
			if t != nil {
				described := describeTopic(t, view, sets)
				described.AuthorizedOperations = cmp.Or(operations[t], described.AuthorizedOperations)
				result.Topics = append(result.Topics, described)
				continue
			}
			result.Topics = append(result.Topics, failures[0])
			failures = failures[1:]
		}
		return &result
	}, s.conn.AwaitTopology)
}

// findOrCreateTopic creates a missing topic if the user may. It uses budget only with create.
func (s *Session) findOrCreateTopic(name string, create bool, budget *int, done func(*broker.KafkaTopic, int16)) {
	if !validTopicName(name) {
		done(nil, wire.InvalidTopic)
		return
	}
	report := func(t *broker.KafkaTopic, e *wire.Error) {
		code, _ := e.Fields()
		done(t, code)
	}
	switch t, e := s.topic(name, acl.Describe); {
	case e == errOffsetsTopic:
		report(offsetsTopic, nil)
	case e == errNoTopic && slices.Contains(internalTopics, name):
		report(nil, s.refused(internalTopic(name)))
	case e != errNoTopic || !create:
		report(t, e)
	case *budget < s.opt.Partitions:
		done(nil, wire.LeaderNotAvailable) // the client asks again
	default:
		*budget -= s.opt.Partitions
		s.createTopic(name, s.opt.Partitions, nil, func(e *wire.Error) {
			if e == nil || e.Code == wire.TopicAlreadyExists {
				report(s.topic(name, acl.Describe))
			} else {
				report(nil, e)
			}
		})
	}
}

// describeTopic leaves the leader epoch unknown; see kafka.Batch.Place.
func describeTopic(t *broker.KafkaTopic, view clusterView, sets []replicaSet) kmsg.MetadataResponseTopic {
	if t == offsetsTopic {
		return describeOffsetsTopic(view)
	}
	described := kmsg.NewMetadataResponseTopic()
	described.Topic, described.TopicID = &t.Name, t.UUID
	described.Partitions = make([]kmsg.MetadataResponseTopicPartition, 0, len(t.Partitions))
	first := t.Partitions[slices.IndexFunc(t.Partitions, func(q *broker.Queue) bool { return q != nil })]
	for i, q := range t.Partitions {
		set := sets[view.factor(cmp.Or(q, first))]
		p := kmsg.MetadataResponseTopicPartition{
			Partition: int32(i), Leader: view.leader().NodeID, LeaderEpoch: -1,
			Replicas: set.replicas, ISR: set.inSync, OfflineReplicas: set.offline,
		}
		if q == nil {
			p.ErrorCode, p.Leader, p.ISR, p.OfflineReplicas = wire.LeaderNotAvailable, -1, nil, set.replicas
		}
		described.Partitions = append(described.Partitions, p)
	}
	return described
}

var errShareGroups = &wire.Error{Code: wire.InvalidRequest, Text: "FireMQ does not support share groups; use a consumer group"}

func (s *Session) findCoordinator(r *kmsg.FindCoordinatorRequest) {
	const groupType, transactionType = 0, 1
	const firstBatchedVersion = 4
	leader := s.view().leader()
	var refusal *wire.Error // the last one, so that a request logs one line
	find := func(key string) kmsg.FindCoordinatorResponseCoordinator {
		var e *wire.Error
		switch r.CoordinatorType {
		case groupType:
			e = s.checkCoordinator(groupID, key)
		case transactionType: // unlike the response to InitProducerId, this one can give the cause
			e = cmp.Or(unusableTransactionalID(key), s.checkCoordinator(transactionID, key))
		default:
			e = errShareGroups
		}
		if e == nil {
			return kmsg.FindCoordinatorResponseCoordinator{Key: key, NodeID: leader.NodeID, Host: leader.Host, Port: leader.Port}
		}
		refusal = e
		return kmsg.FindCoordinatorResponseCoordinator{Key: key, NodeID: -1, Port: -1, ErrorCode: e.Code, ErrorMessage: &e.Text}
	}
	result := new(kmsg.FindCoordinatorResponse)
	if r.Version < firstBatchedVersion {
		found := find(r.CoordinatorKey)
		result.ErrorCode, result.ErrorMessage = found.ErrorCode, found.ErrorMessage
		result.NodeID, result.Host, result.Port = found.NodeID, found.Host, found.Port
	}
	walk(s, distinct(r.CoordinatorKeys, itself), lookupCost, func(key *string) {
		result.Coordinators = append(result.Coordinators, find(*key))
	}, func() {
		if refusal != nil {
			s.refused(refusal)
		}
		s.respondBuilt(len(result.Coordinators), result, nil)
	})
}
