package metrics

import "github.com/firemq/firemq/session/kafka"

// writeKafkaCoordinator reports the budgets of the vhosts that have groups or transactional IDs.
func (s *Source) writeKafkaCoordinator(e *exposition) {
	if s.KafkaHub == nil {
		return
	}
	var series [][]byte
	var usage []kafka.Usage
	for _, vhost := range s.Broker.VHosts() {
		state, exists := s.Broker.State(vhost)
		if !exists {
			continue
		}
		groups, ids := s.KafkaHub.Coordinator(vhost, state).Usage()
		if unused := (kafka.Usage{}); groups != unused || ids != unused {
			series = append(series, labels("vhost", vhost, "kind", "group"), labels("vhost", vhost, "kind", "transactional_id"))
			usage = append(usage, groups, ids)
		}
	}
	if len(series) == 0 {
		return
	}
	write := func(name, kind, help string, value func(kafka.Usage) int) {
		e.family(name, kind, help)
		for i, u := range usage {
			e.int(name, series[i], int64(value(u)))
		}
	}
	write("firemq_kafka_coordinator_objects", "gauge", "Kafka consumer groups or transactional IDs",
		func(u kafka.Usage) int { return u.Count })
	write("firemq_kafka_coordinator_bytes", "gauge", "Estimated memory of Kafka consumer groups or transactional IDs",
		func(u kafka.Usage) int { return u.Bytes })
	write("firemq_kafka_coordinator_limit_bytes", "gauge", "Memory at which the longest-idle groups or transactional IDs are deleted",
		func(kafka.Usage) int { return s.KafkaHub.Limits().Memory })
	write("firemq_kafka_coordinator_evictions_total", "counter", "Idle groups or transactional IDs that were deleted at the memory limit",
		func(u kafka.Usage) int { return int(u.Evicted) })
}
