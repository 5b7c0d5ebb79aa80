package metrics

import (
	"cmp"
	"slices"

	"github.com/firemq/firemq/mgmt/internal/stats"
)

// groupSeries is one series of a Kafka consumer group. lag ranks it if there are too many.
type groupSeries struct {
	labels     []byte
	value, lag uint64
}

func (s *Source) writeKafkaGroups(e *exposition, g *Registry) {
	if s.KafkaHub == nil || g.NoQueues {
		return
	}
	all := func(string) bool { return true }
	allPartitions := func(string, string, bool) bool { return true }
	var members, lags []*groupSeries
	for _, vhost := range s.Broker.VHosts() {
		for _, group := range stats.KafkaGroups(s.Broker, s.KafkaHub, vhost, all, allPartitions) {
			members = append(members, &groupSeries{labels("vhost", vhost, "group", group.Name), uint64(len(group.Members)), group.Lag})
			for i, topic := range group.Topics {
				lags = append(lags, &groupSeries{labels("vhost", vhost, "group", group.Name, "topic", topic), group.TopicLags[i], group.TopicLags[i]})
			}
		}
	}
	writeGroupSeries(e, g, "firemq_kafka_group_members", "Members of a Kafka consumer group", members)
	writeGroupSeries(e, g, "firemq_kafka_group_lag", "Stored records of a topic that a Kafka consumer group has not committed", lags)
}

func writeGroupSeries(e *exposition, g *Registry, name, help string, rows []*groupSeries) {
	if len(rows) == 0 {
		return
	}
	if !g.Objects && len(rows) > maxConsumerSeries {
		slices.SortStableFunc(rows, func(a, b *groupSeries) int { return cmp.Compare(b.lag, a.lag) })
		rows = rows[:maxConsumerSeries]
	}
	e.family(name, "gauge", help)
	for _, row := range rows {
		e.int(name, row.labels, int64(row.value))
	}
}
