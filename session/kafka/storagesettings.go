package kafka

import (
	"strings"

	"github.com/firemq/firemq/broker"
)

// StorageSettings returns the topic settings that decide what a stream stores, with the values of
// DescribeConfigs. It omits those without effect, such as the retention of a stream that only compacts.
func StorageSettings(b *broker.Broker, stream *broker.Queue) map[string]string {
	s := &Session{b: b} // none of these settings depends on a listener's options
	current := settingsOf(&broker.KafkaTopic{Partitions: []*broker.Queue{stream}})
	values := make(map[string]string)
	add := func(names ...string) {
		for _, name := range names {
			values[name], _ = s.valueOf(current, findSetting(name))
		}
	}
	add(cleanupPolicy, "segment.bytes", segmentMillis, "compression.type", "message.timestamp.type", remoteStorage)
	if strings.Contains(values[cleanupPolicy], "delete") {
		add(retentionMillis, "retention.bytes")
	}
	if s.compacts(current) {
		add("delete.retention.ms", minLag, maxLag, "min.cleanable.dirty.ratio")
	}
	if values[remoteStorage] == "true" {
		add(localMillis, localBytes, copyDisable)
	}
	return values
}
