package kafka

import (
	"math"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	wire "github.com/firemq/firemq/internal/frames/kafka"
)

// streamConfig is a topic setting that is stored as an argument of each stream.
type streamConfig struct {
	name, argument string
	min, max       int64 // -1 stands for no limit
}

func (s *Session) streamConfigs() []streamConfig {
	return []streamConfig{
		{"max.message.bytes", "kafka-max-message-bytes", 0, int64(s.opt.MaxMessageSize)},
		{"retention.bytes", "max-length-bytes", -1, math.MaxInt64},
		{"retention.ms", "max-age", -1, math.MaxInt64},
		{"segment.bytes", "stream-max-segment-size-bytes", 1, math.MaxInt32},
	}
}

// format returns the argument for a value. An empty one is absent.
func (c *streamConfig) format(n int64) string {
	switch {
	case n < 0:
		return ""
	case c.argument == "max-age": // rounded up, so that nothing is deleted early
		return strconv.FormatInt(max(n-1, 0)/1000+1, 10) + "s"
	}
	return strconv.FormatInt(n, 10)
}

// fixedConfig is a setting that describes how the broker works, and cannot be changed.
type fixedConfig struct {
	name, value string
	kind        kmsg.ConfigType
}

func (s *Session) majority() int { return s.nodes()/2 + 1 }

func (s *Session) fixedConfigs() []fixedConfig {
	return []fixedConfig{
		{"cleanup.policy", "delete", kmsg.ConfigTypeList},
		{"compression.type", "producer", kmsg.ConfigTypeString},
		{"flush.messages", "1", kmsg.ConfigTypeLong},
		{"message.timestamp.type", "CreateTime", kmsg.ConfigTypeString},
		{"min.insync.replicas", strconv.Itoa(s.majority()), kmsg.ConfigTypeInt},
		{"unclean.leader.election.enable", "false", kmsg.ConfigTypeBoolean},
	}
}

// applyConfig validates a setting and notes its stream argument, if it has one. A nil value selects
// the default.
func (s *Session) applyConfig(arguments map[string]string, name string, value *string) *wire.Error {
	stored := s.streamConfigs()
	if i := slices.IndexFunc(stored, func(c streamConfig) bool { return c.name == name }); i >= 0 {
		c := &stored[i]
		arguments[c.argument] = ""
		if value == nil {
			return nil
		}
		n, err := strconv.ParseInt(*value, 10, 64)
		if err != nil || n < c.min || n > c.max {
			return wire.Errorf(wire.InvalidConfig, "invalid value %.64q for %s: expected a number between %d and %d", *value, name, c.min, c.max)
		}
		arguments[c.argument] = c.format(n)
		return nil
	}
	fixed := s.fixedConfigs()
	i := slices.IndexFunc(fixed, func(c fixedConfig) bool { return c.name == name })
	switch {
	case i < 0:
		return wire.Errorf(wire.InvalidConfig, "FireMQ does not support the topic setting %.64q; it can change retention.ms, retention.bytes, segment.bytes and max.message.bytes", name)
	case value == nil || *value == fixed[i].value:
		return nil
	case name == "cleanup.policy":
		return wire.Errorf(wire.InvalidConfig, "FireMQ does not support log compaction; use cleanup.policy=delete")
	}
	// A commit always reaches a majority, which satisfies every lower minimum.
	n, _ := strconv.Atoi(*value)
	if name == "min.insync.replicas" && 0 < n && n <= s.majority() {
		return nil
	}
	return wire.Errorf(wire.InvalidConfig, "cannot set %s to %.64q: it is %s for all topics", name, *value, fixed[i].value)
}

type config = kmsg.DescribeConfigsResponseResourceConfig

func newConfig(name, value string, kind kmsg.ConfigType) config {
	return config{Name: name, Value: &value, ConfigType: kind, ReadOnly: true, IsDefault: true, Source: kmsg.ConfigSourceDefaultConfig}
}

// topicConfigs returns the settings that are in effect, including those from policies.
func (s *Session) topicConfigs(t *broker.KafkaTopic) (list []config) {
	limits := t.Online()[0].StreamLimits()
	for _, r := range s.streamConfigs() {
		limit := limits[r.argument]
		if limit.Value < r.min || limit.Value > r.max { // the broker's limit applies
			limit.Value = r.max
		}
		c := newConfig(r.name, strconv.FormatInt(limit.Value, 10), kmsg.ConfigTypeLong)
		c.ReadOnly = false
		if limit.Argument {
			c.IsDefault, c.Source = false, kmsg.ConfigSourceDynamicTopicConfig
		}
		list = append(list, c)
	}
	for _, f := range s.fixedConfigs() {
		list = append(list, newConfig(f.name, f.value, f.kind))
	}
	return list
}

func (s *Session) brokerConfigs() []config {
	return []config{
		newConfig("auto.create.topics.enable", strconv.FormatBool(!s.opt.NoAutoCreate), kmsg.ConfigTypeBoolean),
		newConfig("message.max.bytes", strconv.Itoa(s.opt.MaxMessageSize), kmsg.ConfigTypeInt),
		newConfig("num.partitions", strconv.Itoa(s.opt.Partitions), kmsg.ConfigTypeInt),
	}
}

var errResource = wire.Errorf(wire.InvalidRequest, "only topics have settings here; configure the broker in firemq.toml")

func (s *Session) describeConfigs(r *kmsg.DescribeConfigsRequest) {
	result := new(kmsg.DescribeConfigsResponse)
	key := func(r kmsg.DescribeConfigsRequestResource) string {
		return string(rune(r.ResourceType)) + r.ResourceName
	}
	walk(s, distinct(r.Resources, key), topicCost, func(wanted *kmsg.DescribeConfigsRequestResource) {
		described := kmsg.DescribeConfigsResponseResource{ResourceType: wanted.ResourceType, ResourceName: wanted.ResourceName}
		e := errResource
		switch wanted.ResourceType {
		case kmsg.ConfigResourceTypeBroker:
			described.Configs, e = s.brokerConfigs(), nil
		case kmsg.ConfigResourceTypeTopic:
			var t *broker.KafkaTopic
			t, e = s.topic(wanted.ResourceName, anyRight...)
			if e == nil {
				described.Configs = s.topicConfigs(t)
			}
		}
		described.Configs = slices.DeleteFunc(described.Configs, func(c config) bool {
			return len(wanted.ConfigNames) > 0 && !slices.Contains(wanted.ConfigNames, c.Name)
		})
		for i := 0; r.IncludeSynonyms && i < len(described.Configs); i++ {
			c := &described.Configs[i]
			c.ConfigSynonyms = []kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{{Name: c.Name, Value: c.Value, Source: c.Source}}
		}
		described.ErrorCode, described.ErrorMessage = e.Fields()
		result.Resources = append(result.Resources, described)
	}, func() {
		const settings = 10 // of a topic
		s.respondBuilt(settings*len(result.Resources), result, nil)
	})
}

// configChange sets a value, or selects the default with nil.
type configChange struct {
	name  string
	value *string
}

// alter applies all changes of a resource or none. It belongs to a step of a walk; see changeTopic.
func (s *Session) alter(kind kmsg.ConfigResourceType, name string, changes []configChange, validateOnly bool, done func(*wire.Error)) {
	if kind != kmsg.ConfigResourceTypeTopic {
		done(errResource)
		return
	}
	t, e := s.topic(name, auth.Configure)
	arguments := map[string]string{}
	for i := 0; i < len(changes) && e == nil; i++ {
		e = s.applyConfig(arguments, changes[i].name, changes[i].value)
	}
	if e != nil || validateOnly || len(arguments) == 0 {
		done(e)
		return
	}
	s.changeTopic(s.conn.PlanAlterKafkaTopic(t, arguments), done)
}

// replaceConfigs resets the settings that the request omits.
func (s *Session) replaceConfigs(r *kmsg.AlterConfigsRequest) {
	result := new(kmsg.AlterConfigsResponse)
	resources := distinct(r.Resources, func(r kmsg.AlterConfigsRequestResource) string { return r.ResourceName })
	walk(s, resources, topicCost, func(wanted *kmsg.AlterConfigsRequestResource) {
		var changes []configChange
		for _, c := range s.streamConfigs() {
			changes = append(changes, configChange{c.name, nil})
		}
		for _, c := range wanted.Configs {
			changes = append(changes, configChange{c.Name, c.Value})
		}
		s.alter(wanted.ResourceType, wanted.ResourceName, changes, r.ValidateOnly, func(e *wire.Error) {
			altered := kmsg.AlterConfigsResponseResource{ResourceType: wanted.ResourceType, ResourceName: wanted.ResourceName}
			altered.ErrorCode, altered.ErrorMessage = e.Fields()
			result.Resources = append(result.Resources, altered)
		})
	}, func() { s.respondBuilt(len(resources), result, nil) })
}

func (s *Session) alterConfigs(r *kmsg.IncrementalAlterConfigsRequest) {
	result := new(kmsg.IncrementalAlterConfigsResponse)
	resources := distinct(r.Resources, func(r kmsg.IncrementalAlterConfigsRequestResource) string { return r.ResourceName })
	walk(s, resources, topicCost, func(wanted *kmsg.IncrementalAlterConfigsRequestResource) {
		var changes []configChange
		var e *wire.Error
		for _, c := range wanted.Configs {
			switch c.Op {
			case kmsg.IncrementalAlterConfigOpSet:
				changes = append(changes, configChange{c.Name, c.Value})
			case kmsg.IncrementalAlterConfigOpDelete:
				changes = append(changes, configChange{c.Name, nil})
			default:
				e = wire.Errorf(wire.InvalidConfig, "cannot append to or subtract from %.64q: no list setting can be changed", c.Name)
			}
		}
		done := func(e *wire.Error) {
			altered := kmsg.IncrementalAlterConfigsResponseResource{ResourceType: wanted.ResourceType, ResourceName: wanted.ResourceName}
			altered.ErrorCode, altered.ErrorMessage = e.Fields()
			result.Resources = append(result.Resources, altered)
		}
		if e != nil {
			done(e)
			return
		}
		s.alter(wanted.ResourceType, wanted.ResourceName, changes, r.ValidateOnly, done)
	}, func() { s.respondBuilt(len(resources), result, nil) })
}
