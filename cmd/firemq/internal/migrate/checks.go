package migrate

import (
	"bytes"
	"context"
	"errors"
	"strings"

	"github.com/firemq/firemq/internal/ops"
)

var errSameBroker = errors.New("the source and the destination are the same broker: " +
	"set --from and --from-amqp to the source, and --url to the destination")

// checkDistinct refuses to migrate a broker into itself. Imports can copy a cluster's name and ID,
// so it looks for the source's AMQP connection at the destination. That connection is open whenever
// there is a queue to move.
func (m *migration) checkDistinct(ctx context.Context) error {
	client := m.to.Client
	if client.URL == m.source.apiURL() && !client.UsesSocket(ctx) {
		return errSameBroker
	}
	if m.source.link == nil {
		return nil
	}
	names, err := m.call(ops.ListConnections.At().Columns("user_provided_name"))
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

// checkProtocols names the option for AMQP 1.0 messages. A source does not tell a message's protocol,
// so its logins are the only evidence.
func (m *migration) checkProtocols(ctx context.Context) {
	converted := 0
	for _, q := range m.report.Queues {
		if q.amqp10 {
			m.note("%s is moved over AMQP 1.0, which converts the messages of other protocols", q)
		} else {
			converted++
		}
	}
	const advice = "a move over AMQP 0-9-1 changes AMQP 1.0 messages; select their queues with --amqp10-queues"
	switch {
	case converted == 0:
	case m.o.AMQP10Queues == "" && m.source.hadAMQP10Logins(ctx):
		m.warn("the source has had AMQP 1.0 clients, and " + advice)
	default:
		m.note(advice)
	}
}

// hadAMQP10Logins covers the time since each node's start. It skips a node that does not respond.
func (s *migrationSource) hadAMQP10Logins(ctx context.Context) bool {
	var nodes []struct{ Name string }
	s.get(ctx, ops.ListNodes.At().Columns("name"), &nodes)
	for _, node := range nodes {
		var attempts []struct {
			Protocol  string
			Succeeded int `json:"auth_attempts_succeeded"`
		}
		s.get(ctx, ops.ListLoginAttempts.At(node.Name), &attempts)
		for _, a := range attempts {
			if a.Protocol == "amqp10" && a.Succeeded > 0 {
				return true
			}
		}
	}
	return false
}

// pinDestination keeps a migration on the admin socket. While FireMQ restarts, requests would otherwise
// go to the default URL, which can belong to another broker.
func (m *migration) pinDestination(ctx context.Context) {
	if m.to.Client.UsesSocket(ctx) {
		m.to.Client.URL = ""
	}
}
