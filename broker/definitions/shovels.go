package definitions

import (
	"errors"
	"slices"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/jsonobject"
	"github.com/firemq/firemq/internal/shovel"
	"github.com/firemq/firemq/mgmt/api"
)

// ParseShovel validates a shovel parameter.
func ParseShovel(p broker.Parameter) (*shovel.Config, error) {
	if p.Name == "" || len(p.Name) > 255 {
		return nil, errors.New("the name must have 1 to 255 bytes")
	}
	if err := CheckSize("shovel", len(p.Value)); err != nil {
		return nil, err
	}
	return shovel.Parse([]byte(p.Value))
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

// readShovel skips a shovel that it cannot parse, because RabbitMQ accepts more than FireMQ.
func (m *importer) readShovel(vhost, name string, b, value jsonobject.Object) {
	p := broker.Parameter{VHost: vhost, Component: shovel.Component, Name: name, Value: string(jsonobject.Encode(value))}
	p.Owner, _ = b["firemq_owner"].(string)
	if _, err := ParseShovel(p); err != nil {
		m.warn("parameter '%s' of component 'shovel' in vhost '%s' was skipped: %s (%s)", name, vhost, parameterConsequence(p.Component, value), err)
		return
	}
	m.shovels = append(m.shovels, p)
	m.notes = append(m.notes, "shovel '"+name+"' in vhost '"+vhost+"' starts to move messages when it is imported")
}
