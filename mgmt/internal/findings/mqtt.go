package findings

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/metrics"
)

// An offline session is meant to collect messages, so only a backlog of this size is reported.
// FireMQMQTTOfflineBacklog in alerts.yml has the same number of messages.
const (
	largeBacklog      = 10_000
	largeBacklogBytes = 64 << 20
)

// nearLimit reports whether 80 percent of a quota is used. A limit of 0 is none.
func nearLimit(used, limit int64) bool { return limit > 0 && used >= limit-limit/5 }

// offlineSession returns the MQTT session or shared subscription that a queue without consumers
// collects messages for.
func (d *doctor) offlineSession(v *broker.QueueView) (s metrics.MQTTOfflineQueue, ok bool) {
	list := d.MQTTOfflineQueues
	if list == nil || v.QueueCounts.Consumers > 0 || !strings.HasPrefix(v.Name, metrics.MQTTQueuePrefix) {
		return s, false
	}
	if d.offline == nil || d.offlineVHost != v.VHost {
		d.offline, d.offlineVHost = map[string]metrics.MQTTOfflineQueue{}, v.VHost
		for _, q := range list(v.VHost) {
			d.offline[q.Queue] = q
		}
	}
	s, ok = d.offline[v.Name]
	return s, ok
}

func (d *doctor) offlineBacklog(s *metrics.MQTTOfflineQueue, v *broker.QueueView, found reporter) {
	if v.Ready < largeBacklog && v.ReadyBytes < largeBacklogBytes {
		return
	}
	summary := "An offline MQTT session has a large backlog."
	cause := fmt.Sprintf("%s (%s).", count(v.Ready, "message is waiting", "messages are waiting"), bytesText(uint64(v.ReadyBytes)))
	if s.ClientID == "" {
		summary = "A shared MQTT subscription has a large backlog and no online member."
		cause += " The queue is deleted when the session of its last member expires."
	} else {
		expiry := "The session never expires."
		if s.Expires != 0 {
			at := time.UnixMilli(s.Expires)
			expiry = fmt.Sprintf("The session expires in %s, at %s.", lasted(max(at.Sub(d.now), 0)), at.UTC().Format(time.RFC3339))
		}
		// The queue's name contains the client ID, so this reveals nothing more to other users.
		cause = fmt.Sprintf("Client '%s' has been offline for %s. %s %s", s.ClientID, lasted(d.since(s.Disconnected)), cause, expiry)
	}
	found("mqtt-offline-backlog", summary, cause,
		"Reconnect the client. To bound such backlogs, set max-length or message-ttl in a policy for ^mqtt-, or lower mqtt.max_session_expiry.", policiesPage)
}

// mqttQuotas reports the quotas whose exhaustion makes the broker refuse MQTT clients or publishes.
func (d *doctor) mqttQuotas(vhosts []string) {
	if d.MQTTUsage == nil {
		return
	}
	var total, totalLimit int64
	for _, u := range d.MQTTUsage() {
		total += u.RetainedBytes
		totalLimit = u.MaxTotalRetainedBytes
		if !slices.Contains(vhosts, u.VHost) {
			continue
		}
		found := func(code, summary, cause, action string, args ...any) {
			d.find(api.Finding{Code: code, Kind: "vhost", Name: u.VHost, Summary: summary, Cause: cause, Action: action}, args...)
		}
		if nearLimit(u.RetainedBytes, u.MaxRetainedBytes) {
			found("mqtt-retained-near-limit", "Retained MQTT messages are close to the vhost's quota.",
				retainedCause(u.RetainedBytes, u.MaxRetainedBytes), "Delete retained messages, or raise mqtt.max_retained.")
		}
		if nearLimit(int64(u.PersistentSessions), int64(u.MaxSessions)) {
			found("mqtt-sessions-near-limit", "Persistent MQTT sessions are close to the vhost's limit.",
				fmt.Sprintf("The vhost has %d of %d. The broker refuses new persistent sessions at the limit.", u.PersistentSessions, u.MaxSessions),
				"Check for clients that use a new client ID for each connection. Lower mqtt.max_session_expiry, or raise mqtt.max_sessions.")
		}
	}
	if nearLimit(total, totalLimit) {
		d.node("mqtt-retained-near-limit", "Retained MQTT messages are close to an eighth of the memory limit.",
			retainedCause(total, totalLimit), "Delete retained messages, or raise limits.memory.")
	}
}

func retainedCause(used, limit int64) string {
	return fmt.Sprintf("They use %d percent of %s. The broker refuses to retain more at the limit.", used*100/limit, bytesText(uint64(limit)))
}
