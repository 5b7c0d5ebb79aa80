package definitions

import (
	"encoding/json"
	"slices"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/jsonobject"
	"github.com/firemq/firemq/mgmt/api"
)

const topicsSection = "kafka_topics"

func topicOf(d *broker.TopicDef) api.KafkaTopicDefinition {
	partitions := convert(d.Partitions, func(p broker.PartitionDef) api.KafkaPartitionDefinition { return api.KafkaPartitionDefinition(p) })
	return api.KafkaTopicDefinition{Name: d.Name, VHost: d.VHost, ID: d.ID, SuperStream: d.SuperStream, Partitions: partitions}
}

func topicDef(t api.KafkaTopicDefinition) broker.TopicDef {
	partitions := convert(t.Partitions, func(p api.KafkaPartitionDefinition) broker.PartitionDef { return broker.PartitionDef(p) })
	return broker.TopicDef{Name: t.Name, VHost: t.VHost, ID: t.ID, SuperStream: t.SuperStream, Partitions: partitions}
}

func (m *importer) readTopic(b jsonobject.Object) {
	name, ok := m.name(b, topicsSection, "name")
	if !ok {
		return
	}
	vhost, ok := m.vhost(b, topicsSection)
	if !ok {
		return
	}
	var t api.KafkaTopicDefinition
	err := json.Unmarshal(jsonobject.Encode(b), &t)
	unnamed := func(p api.KafkaPartitionDefinition) bool { return p.Stream == "" || len(p.Stream) > 255 }
	switch {
	case err != nil:
		m.fault("Kafka topic '%s' in vhost '%s': %s", name, vhost, err)
	case len(t.Partitions) == 0 || slices.ContainsFunc(t.Partitions, unnamed):
		m.fault("Kafka topic '%s' in vhost '%s' needs a list of partitions, each with a stream name of 1 to 255 bytes", name, vhost)
	default:
		t.VHost = vhost
		m.kafkaTopics = append(m.kafkaTopics, topicDef(t))
	}
}

// skipTopicsWithoutStreams runs when all files are read, because any of them can declare a stream.
func (m *importer) skipTopicsWithoutStreams() {
	declared := map[[2]string]bool{}
	for _, q := range m.queues {
		kind, _ := q.def.Args.Get("x-queue-type")
		declared[[2]string{q.vhost, q.def.Name}] = kind.Str == "stream"
	}
	m.kafkaTopics = slices.DeleteFunc(m.kafkaTopics, func(d broker.TopicDef) bool {
		for _, p := range d.Partitions {
			q, exists := m.b.Queue(d.VHost, p.Stream)
			if exists && q.IsStream() || !exists && declared[[2]string{d.VHost, p.Stream}] {
				return false
			}
		}
		m.warn("Kafka topic '%s' in vhost '%s' was skipped: none of its streams exists", d.Name, d.VHost)
		return true
	})
}
