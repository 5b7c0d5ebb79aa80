package migrate

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

// checkTopology names the queues and exchanges that the destination has in another form, which an
// import does not change. It takes one list of each kind from each broker.
func (m *migration) checkTopology(ctx context.Context) error {
	queues := ops.ListQueues.With(ops.QueueQuery{DisableStats: true})
	exchanges := ops.ListExchanges.At()
	exchanges.NoStatistics = true
	return cmp.Or(
		m.compareLists(ctx, "queue", queues, "type", "durable", "exclusive", "auto_delete"),
		m.compareLists(ctx, "exchange", exchanges, "type", "durable", "auto_delete", "internal"))
}

func (m *migration) compareLists(ctx context.Context, kind string, list ops.Call, properties ...string) error {
	list = list.Columns("vhost,name,arguments," + strings.Join(properties, ","))
	var own, source []map[string]any
	err := m.request(list, &own)
	if err != nil || len(own) == 0 {
		return err
	}
	err = m.source.get(ctx, list, &source)
	if err != nil {
		return err
	}
	identify := func(o map[string]any) api.Object {
		return api.Object{Type: kind, VHost: text(o, "vhost"), Name: text(o, "name")}
	}
	existing := map[api.Object]map[string]any{}
	for _, o := range own {
		existing[identify(o)] = o
	}
	for _, o := range source {
		id := identify(o)
		other := existing[id]
		if other == nil || o["exclusive"] == true || !m.affects(id) {
			continue
		}
		found := append(differences(o, other, properties...), argumentDifferences(o, other)...)
		if len(found) > 0 {
			m.warn("%s exists on the destination and stays as it is, although it differs in %s", nameOf(id), strings.Join(found, ", "))
		}
		if o["type"] == "quorum" && other["type"] == "classic" {
			m.warn("%s: unlike the source's quorum queue, a classic queue loses transient messages at a restart", nameOf(id))
		}
	}
	return nil
}

// affects reports whether the run imports an object or moves its messages.
func (m *migration) affects(o api.Object) bool {
	return !m.o.MessagesOnly || (m.o.VHost == "" || o.VHost == m.o.VHost) && m.selects(o)
}

func argumentDifferences(source, destination map[string]any) []string {
	a, _ := source["arguments"].(map[string]any)
	b, _ := destination["arguments"].(map[string]any)
	// The type is compared as a property, because only some declarations have it as an argument.
	names := slices.DeleteFunc(allKeys(a, b), func(name string) bool { return name == "x-queue-type" })
	return differences(a, b, names...)
}

// maxNamed bounds the objects of one kind that reportNewTopology lists.
const maxNamed = 10

// reportNewTopology names what a later run creates, because an operator may have deleted it. own has
// the destination's definitions.
func (m *migration) reportNewTopology(own map[string]any) {
	for _, section := range []string{"exchanges", "queues", "bindings"} {
		existing := map[string]bool{}
		for _, o := range objectsOf(own, section) {
			existing[topologyName(section, o)] = true
		}
		var names []string
		for _, o := range m.objects(section) {
			if name := topologyName(section, o); !existing[name] {
				names = append(names, name)
			}
		}
		if len(names) == 0 {
			continue
		}
		slices.Sort(names)
		list := strings.Join(names[:min(len(names), maxNamed)], ", ")
		if len(names) > maxNamed {
			list += fmt.Sprintf(", and %d more", len(names)-maxNamed)
		}
		m.warn("the import creates the %s that the destination lacks, even if they were deleted there (found: %d): %s", section, len(names), list)
	}
}

// topologyName is unique within a section.
func topologyName(section string, o map[string]any) string {
	if section != "bindings" {
		return fmt.Sprintf("'%s' in vhost '%s'", o["name"], o["vhost"])
	}
	name := fmt.Sprintf("'%s' to %s '%s' with key '%s'", o["source"], o["destination_type"], o["destination"], o["routing_key"])
	if arguments := show(o["arguments"]); arguments != absent {
		name += " and arguments " + arguments
	}
	return fmt.Sprintf("%s in vhost '%s'", name, o["vhost"])
}
