package migrate

import (
	"bytes"
	"context"
	"errors"
	"strings"

	"github.com/firemq/firemq/mgmt/api"
)

var errSameBroker = errors.New("the source and the destination are the same broker: " +
	"set --from and --from-amqp to RabbitMQ, and --url to FireMQ")

// checkDistinct refuses to migrate a broker into itself. Imports can copy a cluster's name and ID,
// so it looks for the source's AMQP connection at the destination. That connection is open whenever
// there is a queue to move.
func (m *migration) checkDistinct(ctx context.Context) error {
	client, _, err := m.command.Destination()
	if err != nil {
		return err
	}
	if client.URL == m.source.apiURL() && !client.UsesSocket(ctx) {
		return errSameBroker
	}
	if m.source.link == nil {
		return nil
	}
	names, err := m.call("GET", api.Path("connections")+"?columns=user_provided_name", nil)
	if bytes.Contains(names, []byte(m.source.linkName)) {
		return errSameBroker
	}
	return err
}

// checkMQTT warns about the MQTT state that a migration cannot copy.
func (m *migration) checkMQTT() {
	const prefix = "mqtt-subscription-"
	used := false
	for _, l := range m.source.overview.Listeners {
		used = used || strings.Contains(l.Protocol, "mqtt")
	}
	for _, q := range m.queues {
		used = used || strings.HasPrefix(q.Name, prefix)
	}
	defined, _ := m.document["queues"].([]any)
	for _, item := range defined {
		queue, _ := item.(map[string]any)
		name, _ := queue["name"].(string)
		used = used || strings.HasPrefix(name, prefix)
	}
	if used {
		m.warn("MQTT retained messages and sessions are not copied; publish the retained messages again, and let clients subscribe again")
		m.warn("on FireMQ, only users who are limited to the %s...qos0 queues consume them; delete the others after the migration", prefix)
		m.warn(`MQTT topics that contain "." have other routing keys on FireMQ (a/v1.2 is a.v1/2); start FireMQ with --mqtt-topic-mapping rabbitmq to keep them`)
	}
}
