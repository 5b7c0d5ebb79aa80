package kafka

import (
	"cmp"
	"maps"
	"slices"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/acl"
	wire "github.com/firemq/firemq/internal/frames/kafka"
)

// TopicAdmin changes topics for the management API, with the rules and permissions of the Kafka
// protocol. It is internal to FireMQ. Its methods can block, and belong to one goroutine.
type TopicAdmin struct {
	s *Session // has no peer, so it can only plan settings
}

// NewTopicAdmin returns a TopicAdmin that acts for a connection. Of the options, it uses those that
// decide the defaults of a topic. conn can be nil for Settings.
func NewTopicAdmin(b *broker.Broker, conn *broker.Conn, opt Options) TopicAdmin {
	return TopicAdmin{&Session{b: b, conn: conn, opt: opt.withDefaults()}}
}

// IsTopicName reports whether Kafka clients can name a stream or super stream as a topic.
func IsTopicName(name string) bool { return validTopicName(name) }

// TopicSetting is the value in effect of one topic setting.
type TopicSetting struct {
	Name, Value string
	Own         bool // the topic has set it; otherwise it is from a policy or a default
}

// Settings returns all settings of a topic by name. It checks no permission.
func (a TopicAdmin) Settings(t *broker.KafkaTopic) (list []TopicSetting) {
	for _, c := range a.s.topicConfigs(t, false) {
		list = append(list, TopicSetting{c.Name, *c.Value, !c.IsDefault})
	}
	return list
}

func invalid(e *wire.Error) *broker.Error {
	if e == nil {
		return nil
	}
	return &broker.Error{Kind: broker.PreconditionFailed, Text: e.Text}
}

// changesOf converts values by their names. An empty value selects the default.
func changesOf(values map[string]string) (changes []configChange) {
	for _, name := range slices.Sorted(maps.Keys(values)) {
		change := configChange{name: name}
		if value := values[name]; value != "" {
			change.value = &value
		}
		changes = append(changes, change)
	}
	return changes
}

// Create creates a topic. With 0 partitions, it uses the default number.
func (a TopicAdmin) Create(name string, partitions int, values map[string]string) *broker.Error {
	s, budget := a.s, maxNewPartitions
	partitions = cmp.Or(partitions, s.opt.Partitions)
	switch {
	case !validTopicName(name):
		return invalid(invalidTopicName(name))
	case name == offsetsTopic.Name || slices.Contains(internalTopics, name):
		return invalid(internalTopic(name))
	}
	plan, e := s.planConfigs(topicSettings{}, changesOf(values), false)
	if e := cmp.Or(checkPartitions(0, partitions, &budget), e); e != nil {
		return invalid(e)
	}
	maps.DeleteFunc(plan.arguments, func(_, value string) bool { return value == "" })
	change := s.conn.PlanCreateKafkaTopic(name, partitions, plan.arguments)
	if e := change.Run(); e != nil || !change.Existed {
		return e
	}
	return invalid(topicExists(name))
}

// Find returns nil without an error if there is no such topic.
func (a TopicAdmin) Find(name string, op acl.Operation) (*broker.KafkaTopic, *broker.Error) {
	if e := a.s.conn.Rights().Admit(onTopic(name, op)); e != nil {
		return nil, e
	}
	return a.s.findTopic(name), nil
}

// AddPartitions raises the number of partitions to total.
func (a TopicAdmin) AddPartitions(t *broker.KafkaTopic, total int) *broker.Error {
	if have := len(t.Partitions); total <= have {
		return invalid(wire.Errorf(wire.InvalidPartitions, "the topic has %d partitions, and they cannot be removed; choose a higher total", have))
	}
	budget := maxNewPartitions
	if e := checkPartitions(len(t.Partitions), total, &budget); e != nil {
		return invalid(e)
	}
	return a.s.conn.PlanAddKafkaPartitions(t, total).Run()
}

// No preview counts the records that only the bucket has, so the deletion is left to Kafka's tools.
var errDeletesOffloaded = wire.Errorf(wire.InvalidConfig,
	"this change deletes the topic's offloaded records; make it with a Kafka tool such as kafka-configs.sh")

// Alter changes settings, and returns their old and new values. It also returns them if a review stops it.
func (a TopicAdmin) Alter(t *broker.KafkaTopic, values map[string]string) (before, after map[string]string, _ *broker.Error) {
	s := a.s
	before, after = map[string]string{}, map[string]string{}
	var refusal *wire.Error
	e := s.conn.PlanAlterKafkaTopic(t, func(t *broker.KafkaTopic) map[string]string {
		current := settingsOf(t)
		var plan configPlan
		plan, refusal = s.planConfigs(current, changesOf(values), false)
		if plan.deleteOffloaded && current.offloaded {
			refusal = errDeletesOffloaded
			return nil
		}
		for name, value := range plan.values {
			before[name], _ = s.valueOf(current, findSetting(name))
			inherited, _ := s.valueOf(defaultsOf(t), findSetting(name))
			after[name] = cmp.Or(value, inherited)
		}
		return plan.arguments
	}).Run()
	if e = cmp.Or(e, invalid(refusal)); e == nil { // an operator policy can cap a value
		for name := range after {
			after[name], _ = s.valueOf(settingsOf(t), findSetting(name))
		}
	}
	return before, after, e
}
