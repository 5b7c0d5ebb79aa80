package metrics

import "strings"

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

// MQTTUsage is what one vhost uses of the MQTT quotas.
type MQTTUsage = struct {
	VHost                           string
	PersistentSessions, MaxSessions int
	RetainedBytes, MaxRetainedBytes int64
	// MaxTotalRetainedBytes limits all vhosts together. It is 0 without a memory limit.
	MaxTotalRetainedBytes int64
}

// MQTTOfflineQueue is the queue of a disconnected session, or of a shared subscription. The latter
// is offline only if it has no consumer.
type MQTTOfflineQueue = struct {
	Queue    string
	ClientID string // empty for a shared subscription
	User     string
	// Unix ms; 0 for a shared subscription. Expires is also 0 if the session never expires.
	Disconnected, Expires int64
}

// MQTTQueuePrefix starts the name of every queue that MQTT declares. Testing it first spares a
// broker without such queues the listing of sessions.
const MQTTQueuePrefix = "mqtt-"

func (s *Source) writeMQTTQuotas(e *exposition, g *Registry) {
	if s.MQTTUsage == nil {
		return
	}
	usage := s.MQTTUsage()
	if len(usage) == 0 {
		return
	}
	e.one("firemq_mqtt_retained_limit_bytes", "gauge",
		"Limit of retained MQTT messages in all vhosts together, or 0 for none", usage[0].MaxTotalRetainedBytes)
	if g.NoQueues {
		return
	}
	e.labels.reset()
	for _, u := range usage {
		e.labels.add("vhost", u.VHost)
	}
	const p = "firemq_mqtt_vhost_"
	writeRows(e, p+"retained_bytes", "gauge", "Estimated memory of the retained MQTT messages of a vhost",
		usage, func(u *MQTTUsage) int64 { return u.RetainedBytes })
	writeRows(e, p+"retained_limit_bytes", "gauge", "Limit of the retained MQTT messages of a vhost (mqtt.max_retained)",
		usage, func(u *MQTTUsage) int64 { return u.MaxRetainedBytes })
	writeRows(e, p+"persistent_sessions", "gauge", "Persistent MQTT sessions in a vhost",
		usage, func(u *MQTTUsage) int64 { return int64(u.PersistentSessions) })
	writeRows(e, p+"persistent_sessions_limit", "gauge", "Limit of persistent MQTT sessions in a vhost (mqtt.max_sessions)",
		usage, func(u *MQTTUsage) int64 { return int64(u.MaxSessions) })
}

// writeOfflineQueues writes the backlog of the offline MQTT sessions among the shown rows of e.
// Queue alerts exclude the queues that have this series.
func (s *Source) writeOfflineQueues(e *exposition, shown []int) {
	if s.MQTTOfflineQueues == nil {
		return
	}
	unconsumed := map[string]map[string]*queueRow{} // by vhost and queue
	for _, i := range shown {
		row := &e.queues[i]
		if row.consumers > 0 || !strings.HasPrefix(row.queue.Name(), MQTTQueuePrefix) {
			continue
		}
		vhost := row.queue.VHost()
		if unconsumed[vhost] == nil {
			unconsumed[vhost] = map[string]*queueRow{}
		}
		unconsumed[vhost][row.queue.Name()] = row
	}
	if len(unconsumed) == 0 {
		return
	}
	const name = "firemq_mqtt_offline_session_messages"
	e.family(name, "gauge", "Ready messages of an offline MQTT session, or of a shared subscription without an online member")
	var l []byte
	for vhost, rows := range unconsumed {
		for _, q := range s.MQTTOfflineQueues(vhost) {
			if row := rows[q.Queue]; row != nil {
				l = appendLabels(l[:0], "vhost", vhost, "queue", q.Queue, "client_id", q.ClientID)
				e.int(name, l, int64(row.ready))
				delete(rows, q.Queue)
			}
		}
	}
}
