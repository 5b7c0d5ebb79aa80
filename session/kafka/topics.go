package kafka

import (
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/acl"
	wire "github.com/firemq/firemq/internal/frames/kafka"
)

// maxNewPartitions limits what one request creates.
const maxNewPartitions = 4 * broker.MaxPartitions

// topicError converts a broker error, which may be nil.
func (s *Session) topicError(e *broker.Error) *wire.Error {
	if e == nil {
		return nil
	}
	code := int16(wire.PolicyViolation) // such as the vhost's queue limit
	switch e.Kind {
	case broker.AccessRefused:
		code = wire.TopicAuthorizationFailed
	case broker.ResourceLocked:
		code = wire.InvalidTopic
	case broker.NotFound:
		code = wire.UnknownTopicOrPartition
	}
	return s.refused(&wire.Error{Code: code, Text: e.Text})
}

var errRepeated = wire.Errorf(wire.InvalidRequest, "the request names this topic or resource more than once; name it once")

// findRepeated is distinct for a request that makes changes. As in Kafka, a repeated item fails.
func findRepeated[T any, K comparable](items []T, key func(T) K) (unique []T, repeated map[K]bool) {
	repeated = make(map[K]bool, len(items))
	return slices.DeleteFunc(items, func(item T) bool {
		_, seen := repeated[key(item)]
		repeated[key(item)] = seen
		return seen
	}), repeated
}

func topicExists(name string) *wire.Error {
	return wire.Errorf(wire.TopicAlreadyExists, "Topic '%s' already exists.", name) // tools match this text
}

// createTopic belongs to a step of a walk; see changeTopic.
func (s *Session) createTopic(name string, partitions int, arguments map[string]string, done func(*wire.Error)) {
	change := s.conn.PlanCreateKafkaTopic(name, partitions, arguments)
	s.changeTopic(change, func(e *wire.Error) {
		if change.Existed && e == nil {
			e = topicExists(name)
		}
		done(e)
	})
}

func (s *Session) nodes() int {
	if s.opt.Nodes == nil {
		return 1
	}
	return s.opt.Nodes()
}

// checkPartitions charges the new partitions of a topic to the request's budget.
func checkPartitions(have, want int, budget *int) *wire.Error {
	switch {
	case want <= have || want > broker.MaxPartitions:
		return wire.Errorf(wire.InvalidPartitions, "the number of partitions must be between %d and %d", have+1, broker.MaxPartitions)
	case want-have > *budget:
		return wire.Errorf(wire.PolicyViolation, "one request can create at most %d partitions; send several requests", maxNewPartitions)
	}
	*budget -= want - have
	return nil
}

func (s *Session) createTopics(r *kmsg.CreateTopicsRequest) {
	result, budget, view := new(kmsg.CreateTopicsResponse), maxNewPartitions, s.view()
	topics, repeated := findRepeated(r.Topics, func(t kmsg.CreateTopicsRequestTopic) string { return t.Topic })
	walk(s, topics, topicCost, func(t *kmsg.CreateTopicsRequestTopic) {
		if repeated[t.Topic] {
			result.Topics = append(result.Topics, s.describeCreated(t, 0, view, errRepeated))
			return
		}
		partitions, arguments, e := s.planTopic(t, view, &budget)
		done := func(e *wire.Error) {
			result.Topics = append(result.Topics, s.describeCreated(t, partitions, view, e))
		}
		if e != nil || r.ValidateOnly {
			done(e)
			return
		}
		s.createTopic(t.Topic, partitions, arguments, done)
	}, func() { s.respondBuilt(len(topics)*len(settings), result, s.conn.AwaitTopology) })
}

func (s *Session) describeCreated(t *kmsg.CreateTopicsRequestTopic, partitions int, view clusterView, e *wire.Error) kmsg.CreateTopicsResponseTopic {
	created := kmsg.NewCreateTopicsResponseTopic()
	created.Topic = t.Topic
	created.ErrorCode, created.ErrorMessage = e.Fields()
	if e != nil {
		return created
	}
	topic := s.findTopic(t.Topic)
	if topic != nil {
		created.TopicID = topic.UUID
	}
	if !s.mayUse(t.Topic, acl.DescribeConfigs) {
		created.ConfigErrorCode = wire.TopicAuthorizationFailed
		return created
	}
	created.NumPartitions, created.ReplicationFactor = int32(partitions), int16(len(view.replicas)) // as in Metadata
	if factor := requestedFactor(t); factor > 0 && view.hasFactors {
		created.ReplicationFactor = int16(factor)
	}
	created.Configs = []kmsg.CreateTopicsResponseTopicConfig{}
	if topic != nil {
		for _, c := range s.topicConfigs(topic, false) {
			created.Configs = append(created.Configs, kmsg.CreateTopicsResponseTopicConfig{
				Name: c.Name, Value: c.Value, ReadOnly: c.ReadOnly, Source: int8(c.Source),
			})
		}
	}
	return created
}

// planTopic validates a new topic.
func (s *Session) planTopic(t *kmsg.CreateTopicsRequestTopic, view clusterView, budget *int) (partitions int, arguments map[string]string, e *wire.Error) {
	partitions = int(t.NumPartitions)
	if len(t.ReplicaAssignment) > 0 {
		partitions = len(t.ReplicaAssignment)
	} else if partitions == -1 {
		partitions = s.opt.Partitions
	}
	if !validTopicName(t.Topic) {
		return 0, nil, invalidTopicName(t.Topic)
	}
	e = s.topicError(s.conn.Rights().AdmitTopicChange(acl.Create, t.Topic))
	if e == nil {
		_, e = s.existingTopic(t.Topic)
	}
	switch {
	case e == nil || e == errOffsetsTopic:
		e = topicExists(t.Topic)
	case e != errNoTopic:
	case slices.Contains(internalTopics, t.Topic):
		e = internalTopic(t.Topic)
	default:
		e = checkPartitions(0, partitions, budget)
	}
	if e == nil {
		e = s.checkReplicas(t, view)
	}
	var plan configPlan
	if e == nil {
		plan, e = s.planConfigs(topicSettings{}, lastChanges(t.Configs), false)
	}
	maps.DeleteFunc(plan.arguments, func(_, value string) bool { return value == "" })
	if e != nil {
		return 0, nil, e
	}
	if factor := requestedFactor(t); factor > 0 {
		plan.arguments[factorArgument] = strconv.Itoa(factor)
	}
	s.conn.Charge(partitions * 2 * lookupCost)
	refusal := s.conn.CheckKafkaTopic(t.Topic, 0, partitions)
	if refusal != nil && s.findTopic(t.Topic) != nil { // another client has just created it
		return 0, nil, topicExists(t.Topic)
	}
	return partitions, plan.arguments, s.topicError(refusal)
}

// lastChanges returns the last value of each setting, and at least one unknown name if there is any.
func lastChanges(configs []kmsg.CreateTopicsRequestTopicConfig) (changes []configChange) {
	slices.Reverse(configs)
	configs = distinct(configs, func(c kmsg.CreateTopicsRequestTopicConfig) string { return c.Name })
	for _, c := range configs[:min(len(configs), len(settings)+1)] {
		changes = append(changes, configChange{name: c.Name, value: c.Value})
	}
	return changes
}

func (s *Session) createPartitions(r *kmsg.CreatePartitionsRequest) {
	result, budget, view := new(kmsg.CreatePartitionsResponse), maxNewPartitions, s.view()
	topics, repeated := findRepeated(r.Topics, func(t kmsg.CreatePartitionsRequestTopic) string { return t.Topic })
	walk(s, topics, lookupCost, func(wanted *kmsg.CreatePartitionsRequestTopic) {
		t, e := s.topic(wanted.Topic, acl.Alter)
		if repeated[wanted.Topic] {
			e = errRepeated
		}
		if e == nil {
			e = checkPartitions(len(t.Partitions), int(wanted.Count), &budget)
		}
		if e == nil {
			e = view.checkAddedReplicas(t, wanted)
		}
		done := func(e *wire.Error) {
			grown := kmsg.CreatePartitionsResponseTopic{Topic: wanted.Topic}
			grown.ErrorCode, grown.ErrorMessage = e.Fields()
			result.Topics = append(result.Topics, grown)
		}
		switch {
		case e != nil:
			done(e)
		case r.ValidateOnly:
			s.conn.Charge(int(wanted.Count) * 2 * lookupCost)
			done(s.topicError(s.conn.CheckKafkaTopic(t.Name, len(t.Partitions), int(wanted.Count))))
		default:
			s.changeTopic(s.conn.PlanAddKafkaPartitions(t, int(wanted.Count)), done)
		}
	}, func() { s.respondBuilt(len(topics), result, s.conn.AwaitTopology) })
}

func (s *Session) deleteTopics(r *kmsg.DeleteTopicsRequest) {
	for _, name := range r.TopicNames {
		r.Topics = append(r.Topics, kmsg.DeleteTopicsRequestTopic{Topic: &name})
	}
	topics, repeated := findRepeated(r.Topics, deletedTopic)
	result := &kmsg.DeleteTopicsResponse{Topics: make([]kmsg.DeleteTopicsResponseTopic, 0, len(topics))}
	walk(s, topics, lookupCost, func(wanted *kmsg.DeleteTopicsRequestTopic) {
		result.Topics = append(result.Topics, kmsg.DeleteTopicsResponseTopic{Topic: wanted.Topic, TopicID: wanted.TopicID})
		deleted := &result.Topics[len(result.Topics)-1]
		if repeated[deletedTopic(*wanted)] {
			deleted.ErrorCode, deleted.ErrorMessage = errRepeated.Fields()
			return
		}
		s.deleteTopic(deleted)
	}, func() { s.respondBuilt(len(topics), result, s.conn.AwaitTopology) })
}

// deletedTopic returns the name or the ID. No valid name starts with the prefix of an ID.
func deletedTopic(t kmsg.DeleteTopicsRequestTopic) string {
	if t.Topic == nil {
		return "\x00" + string(t.TopicID[:])
	}
	return *t.Topic
}

// deleteTopic completes a result that has the requested name or ID.
func (s *Session) deleteTopic(result *kmsg.DeleteTopicsResponseTopic) {
	done := func(e *wire.Error) { result.ErrorCode, result.ErrorMessage = e.Fields() }
	t, e := s.topicToDelete(result.Topic, result.TopicID)
	if e != nil {
		done(e)
		return
	}
	result.Topic, result.TopicID = &t.Name, t.UUID
	s.changeTopic(s.conn.PlanDeleteKafkaTopic(t), done)
}

// topicToDelete checks only that the user may know of the topic. The plan checks the deletion.
func (s *Session) topicToDelete(name *string, id [16]byte) (*broker.KafkaTopic, *wire.Error) {
	seesAll := s.allowedOnCluster(acl.Delete)
	switch {
	case name != nil && seesAll:
		return s.existingTopic(*name)
	case name != nil:
		return s.topic(*name, acl.Describe)
	}
	if t := s.findTopicByID(id); t != nil && seesAll {
		return t, nil
	}
	return s.topicByID(id, acl.Describe)
}
