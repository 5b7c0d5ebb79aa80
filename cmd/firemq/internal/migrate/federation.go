package migrate

import (
	"context"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/internal/ops"
)

// federationPrefix starts the names of the queue and the exchanges that a link has on its upstream.
const federationPrefix = "federation: "

// objects returns the objects of a section of the definitions.
func (m *migration) objects(section string) []map[string]any { return objectsOf(m.document, section) }

func (m *migration) include(section string, object map[string]any) {
	all, _ := m.document[section].([]any)
	m.document[section] = append(all, object)
}

// addInternalExchanges completes RabbitMQ's export, which has their bindings but omits them. Without
// a link's internal exchange, FireMQ would drop the messages for a downstream until it reconnects.
func (m *migration) addInternalExchanges(ctx context.Context) error {
	var all []map[string]any
	list := ops.ListExchanges.At().Columns("vhost,name,type,durable,auto_delete,internal,arguments")
	list.NoStatistics = true
	err := m.source.get(ctx, list, &all)
	if err != nil {
		return err
	}
	exported := m.objects("exchanges")
	for _, x := range all {
		name, _ := x["name"].(string)
		same := func(e map[string]any) bool { return e["name"] == name && e["vhost"] == x["vhost"] }
		if x["internal"] == true && x["durable"] == true && !strings.HasPrefix(name, "amq.") && !slices.ContainsFunc(exported, same) {
			m.include("exchanges", x)
		}
	}
	return nil
}

// keepClusterName lets FireMQ's links continue with the queues of RabbitMQ's links, whose names
// contain the cluster name. RabbitMQ exports that name only if it was set explicitly.
func (m *migration) keepClusterName() {
	if len(m.upstreams()) > 0 {
		m.omit("global_parameters", "name", "cluster_name")
		m.include("global_parameters", map[string]any{"name": "cluster_name", "value": m.source.overview.ClusterName})
	}
}

func (m *migration) upstreams() []map[string]any {
	return slices.DeleteFunc(m.objects("parameters"), func(p map[string]any) bool { return p["component"] != linkdef.ComponentUpstream })
}

func (m *migration) explainUpstreams() {
	upstreams := m.upstreams()
	if len(upstreams) == 0 {
		return
	}
	if slices.ContainsFunc(m.objects("global_parameters"), func(p map[string]any) bool { return p["name"] == "cluster_name" }) {
		m.note("FireMQ takes the cluster name '%s', so its federated exchanges continue with %s's queues on the upstreams",
			m.source.overview.ClusterName, m.source.name())
	}
	m.note("a federated exchange's link waits while %s's link runs; to hand over, delete the upstream on %[1]s, "+
		"then move the remaining messages with --messages-only", m.source.name())
	for _, p := range upstreams {
		value, _ := p["value"].(map[string]any)
		if value["resource-cleanup-mode"] != "never" {
			m.warn("federation upstream '%s' in vhost '%s': %s deletes its exchange links' queues and their messages when a link is "+
				"stopped or changed; while the upstream's publishers are paused and those queues are empty, set resource-cleanup-mode to never",
				p["name"], p["vhost"], m.source.name())
		}
	}
}

// explainDownstream is for a queue in which RabbitMQ keeps messages for a downstream broker.
func (m *migration) explainDownstream(q *migratedQueue) {
	if strings.HasPrefix(q.Name, federationPrefix) {
		m.note("%s belongs to a federation downstream, which receives the moved messages when it connects to FireMQ; "+
			"a RabbitMQ downstream deletes this queue when its upstream is edited, unless resource-cleanup-mode is never", q)
	}
}
