package metrics

import (
	"strings"
	"time"

	"github.com/firemq/firemq/internal/usage"
)

// stallPatience is how long a finished message counts as progress. It covers a scrape interval, so
// that Prometheus sees every step of a slow consumer.
const stallPatience = time.Minute

// FindingCount is the number of health findings with one code.
type FindingCount struct {
	Code, Severity string
	Count          int
}

func (s *Source) writeHealth(e *exposition, account *usage.Report) {
	e.one("firemq_serving_seconds", "gauge", "Time since this node started as a standalone broker or became the leader, or 0 on a follower",
		int64(s.Serving.Seconds()))
	const name = "firemq_health_findings"
	e.family(name, "gauge", "Current findings of the health report")
	for _, f := range s.Findings(account) {
		e.int(name, labels("code", f.Code, "severity", f.Severity), int64(f.Count))
	}
}

// excuseOfflineSessions clears the stall of the queues that collect messages for an MQTT client.
func (s *Source) excuseOfflineSessions(rows []queueRow) {
	if s.MQTTOfflineQueues == nil {
		return
	}
	offline := map[string]map[string]bool{} // by vhost and queue
	for i := range rows {
		row := &rows[i]
		if !row.stalled || row.poisoned || row.consumers > 0 || !strings.HasPrefix(row.queue.Name(), MQTTQueuePrefix) {
			continue
		}
		vhost := row.queue.VHost()
		if offline[vhost] == nil {
			offline[vhost] = map[string]bool{}
			for _, q := range s.MQTTOfflineQueues(vhost) {
				offline[vhost][q.Queue] = true
			}
		}
		row.stalled = !offline[vhost][row.queue.Name()]
	}
}

// writeStalls omits idle queues. After a failover, the alert rules keep a queue's previous value
// until the new leader reports one.
func writeStalls(e *exposition, shown []int) {
	const stalled = "firemq_queue_stalled"
	e.family(stalled, "gauge", "0 if consumers finished a message in the last minute, otherwise 1 if messages wait for them")
	for _, i := range shown {
		if row := &e.queues[i]; row.stalled || row.advancing {
			e.int(stalled, e.labels.of(i), bit(row.stalled))
		}
	}
	const poisoned = "firemq_queue_poisoned"
	e.family(poisoned, "gauge", "1 for a queue whose consumers keep requeuing the same message")
	for _, i := range shown {
		if e.queues[i].poisoned {
			e.int(poisoned, e.labels.of(i), 1)
		}
	}
}
