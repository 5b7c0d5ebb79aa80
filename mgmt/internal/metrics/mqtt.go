package metrics

// MQTTStats are the totals of all vhosts.
type MQTTStats = struct {
	Sessions, OfflineSessions, RetainedMessages int
	RetainedBytes                               int64
}

func (s *Source) writeMQTT(e *exposition) {
	if s.MQTT == nil {
		return
	}
	totals := s.MQTT()
	for _, m := range []struct {
		name, help string
		value      int64
	}{
		{"firemq_mqtt_sessions", "MQTT sessions", int64(totals.Sessions)},
		{"firemq_mqtt_offline_sessions", "MQTT sessions without a connection", int64(totals.OfflineSessions)},
		{"firemq_mqtt_retained_messages", "Retained MQTT messages", int64(totals.RetainedMessages)},
		{"firemq_mqtt_retained_bytes", "Estimated memory of retained MQTT messages", totals.RetainedBytes},
	} {
		e.family(m.name, "gauge", m.help)
		e.int(m.name, nil, m.value)
	}
}
