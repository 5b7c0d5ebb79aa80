package streams

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/queuekey"
)

// RabbitMQ applies the lower of an argument and a policy. In Kafka, a topic's setting replaces the
// broker's default, so a limit that a Kafka client has set replaces that of an ordinary policy. An
// operator policy is a cap for both.

// kafkaLimits has the topic settings that are stored in RabbitMQ's arguments. A second argument, with
// policy.KafkaConfigPrefix and the setting's name, says that a Kafka client has set the limit or its
// absence.
var kafkaLimits = map[string]string{
	maxAge:       queuekey.Named(retention).Kafka,
	maxBytes:     queuekey.Named(maxBytes).Kafka,
	segmentBytes: queuekey.Named(segmentBytes).Kafka,
}

// setByKafka reports whether the limit with a key in kafkaLimits is a topic setting.
func (d *Declaration) setByKafka(key string) bool {
	if key == maxAge && number(d.Args, "x-"+retention) >= 0 {
		return true
	}
	n, err := strconv.ParseInt(text(d.Args, policy.KafkaConfigPrefix+kafkaLimits[key]), 10, 64)
	unlimited := n < 0 && key != segmentBytes
	return err == nil && unlimited != (d.Argument(key) != "")
}

// inherits reports whether a key of the ordinary policy applies.
func (d *Declaration) inherits(key string) bool {
	switch key {
	case maxAge, maxBytes, segmentBytes:
		return !d.setByKafka(key)
	case retention, segmentAge:
		// An imported policy may have had these keys without effect. Older topics have retention.ms
		// in x-max-age.
		ownAge := d.setByKafka(maxAge) || d.Argument(maxAge) != ""
		return !d.User.RabbitMQSemantics() && (key == segmentAge || !ownAge)
	}
	return true
}

// inherit merges the keys of both policies that apply.
func (d *Declaration) inherit() table.Table {
	var defaults policy.Policy
	if d.User != nil {
		defaults.Definition = slices.DeleteFunc(slices.Clone(d.User.Definition), func(f table.Field) bool { return !d.inherits(f.Name) })
	}
	return policy.Effective(&defaults, d.Operator)
}

// exactRetention returns retention-ms and segment-ms, each 0 if unset.
func (s *Settings) exactRetention() (limit, segment int64) {
	limit, segment = policy.ExactRetention(s.Args)
	if ms := number(s.inherited, retention); ms >= 0 {
		limit = max(ms, 1)
	}
	return limit, cmp.Or(segment, max(number(s.inherited, segmentAge), 0))
}

// Defaults returns the settings that the stream would have without its arguments.
func (s *Settings) Defaults() *Settings {
	return Declaration{Own: &policy.Settings{Config: queue.Plain}, User: s.User, Operator: s.Operator}.Resolve()
}

// Capped returns the topic settings, by Kafka's names, for which a policy keeps fewer messages than
// the stream's arguments ask for.
func (s *Settings) Capped() (names []string) {
	if len(s.inherited) == 0 || s.Compacts && !s.Deletes {
		return nil
	}
	own, _ := policy.StreamLimits(s.Args, nil)
	if age, _ := policy.StreamLimits(s.Args, s.inherited); age < own {
		names = append(names, kafkaLimits[maxAge])
	}
	own = max(s.Own.Config.MaxBytes, -1)
	if s.maxBytes() != own && (own >= 0 || s.setByKafka(maxBytes)) {
		names = append(names, kafkaLimits[maxBytes])
	}
	return names
}

// ExemptFromOperator reports whether compaction turns off the size limit of the operator policy.
// Removing old segments would delete the current values of keys.
func (s *Settings) ExemptFromOperator() bool {
	return s.Compacts && !s.Deletes && s.Operator != nil && number(s.Operator.Definition, maxBytes) >= 0
}
