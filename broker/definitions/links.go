package definitions

import (
	"slices"
	"strings"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/jsonobject"
	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/mgmt/api"
)

// ParseShovel validates a shovel parameter.
func ParseShovel(p broker.Parameter) (*linkdef.Shovel, error) {
	p.Component = linkdef.ComponentShovel
	_, err := CheckLink(p)
	if err != nil {
		return nil, err
	}
	return linkdef.ParseShovel([]byte(p.Value))
}

// CheckLink validates a shovel, a federation upstream or an upstream set.
func CheckLink(p broker.Parameter) (linkdef.Summary, error) {
	err := CheckSize(p.Component, len(p.Value))
	if err != nil {
		return linkdef.Summary{}, err
	}
	return linkdef.Check(p.Component, p.VHost, p.Name, []byte(p.Value))
}

// AppendParameters appends the vhosts' stored parameters of one component, or for "" of all.
func AppendParameters(items []api.Parameter, stored []broker.Parameter, vhosts []string, component string) []api.Parameter {
	for _, p := range stored {
		if slices.Contains(vhosts, p.VHost) && (component == "" || component == p.Component) {
			items = append(items, api.Parameter{VHost: p.VHost, Component: p.Component, Name: p.Name, Value: []byte(p.Value), Owner: p.Owner})
		}
	}
	return items
}

// readLink skips a link that it cannot parse, because RabbitMQ accepts more than FireMQ.
func (m *importer) readLink(vhost, component, name string, b jsonobject.Object) {
	p := broker.Parameter{VHost: vhost, Component: component, Name: name, Value: string(jsonobject.Encode(b["value"]))}
	p.Owner, _ = b["firemq_owner"].(string)
	summary, err := CheckLink(p)
	if err != nil {
		value, _ := b["value"].(map[string]any)
		m.warn("parameter '%s' of component '%s' in vhost '%s' was skipped: %s (%s)", name, component, vhost, parameterConsequence(component, value), err)
		return
	}
	m.links = append(m.links, p)
	if len(summary.Ignored) > 0 {
		m.warn("%s '%s' in vhost '%s' has keys without effect: %s", component, name, vhost, strings.Join(summary.Ignored, ", "))
	}
	if summary.WaitsForRoute {
		m.warn("shovel '%s' in vhost '%s' stops at a message that its destination cannot route, whereas RabbitMQ discards it; "+
			"set dest-discard-unroutable to true for that behaviour", name, vhost)
	}
	switch component {
	case linkdef.ComponentShovel:
		m.notes = append(m.notes, "shovel '"+name+"' in vhost '"+vhost+"' starts to move messages when it is imported")
	case linkdef.ComponentUpstream:
		m.notes = append(m.notes, "federation upstream '"+name+"' in vhost '"+vhost+"' is connected when it is imported, if a policy selects it")
	}
}

func (m *importer) countLinks(component string) (n int) {
	for _, p := range m.links {
		if p.Component == component {
			n++
		}
	}
	return n
}
