package broker

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/dataformat"
)

const (
	opPutParameter    = "parameter.put"
	opDeleteParameter = "parameter.delete"
)

// Parameter is a runtime parameter of a vhost. The broker stores it for another component.
type Parameter struct {
	VHost     string `json:"-"`
	Component string `json:"component"`
	Name      string `json:"name"`
	Value     string `json:"value,omitempty"` // JSON
	Owner     string `json:"owner,omitempty"` // the creator, unless that was an administrator
	// Revision is assigned by the broker at each change, and is not stored.
	Revision uint64 `json:"-"`
}

type parameterKey struct{ vhost, component, name string }

// parameters is part of the topology.
type parameters struct {
	byKey    map[parameterKey]Parameter
	revision uint64
}

// Parameters lists the parameters by vhost, component and name.
func (b *Broker) Parameters() []Parameter {
	b.topo.RLock()
	defer b.topo.RUnlock()
	return b.topo.parameters.sorted()
}

func (s *parameters) sorted() []Parameter {
	list := slices.Collect(maps.Values(s.byKey))
	slices.SortFunc(list, func(a, b Parameter) int {
		return cmp.Or(cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Component, b.Component), cmp.Compare(a.Name, b.Name))
	})
	return list
}

// PutParameter creates or replaces a parameter. No lock may be held.
func (b *Broker) PutParameter(p Parameter) error { return b.changeParameter(opPutParameter, p) }

// DeleteParameter deletes a parameter if it exists and, unless p.Revision is 0, has that revision.
func (b *Broker) DeleteParameter(p Parameter) error { return b.changeParameter(opDeleteParameter, p) }

func (b *Broker) changeParameter(op string, p Parameter) error {
	format := dataformat.Parameters
	if strings.HasPrefix(p.Component, "federation") { // an older leader would drop it from its snapshot
		format = dataformat.Federation
	}
	if strings.Contains(p.Value, `"dest-discard-unroutable"`) { // an older leader would terminate the shovel
		format = dataformat.DiscardUnroutable
	}
	if strings.Contains(p.Value, `"src-delete-after-duration"`) { // likewise
		format = dataformat.RabbitMQ43
	}
	if err := b.requireFormat(format); err != nil {
		return err
	}
	b.topo.Lock()
	defer b.topo.Unlock()
	_, err := b.topo.commit(&change{Op: op, VHost: p.VHost, Parameter: &p})
	return err
}

func (t *topology) applyParameter(c *change) (changed bool) {
	s, p := &t.parameters, *c.Parameter
	key := parameterKey{c.VHost, p.Component, p.Name}
	old, exists := s.byKey[key]
	switch {
	case c.Op == opPutParameter && (!exists || old.Value != p.Value || old.Owner != p.Owner):
		if s.byKey == nil {
			s.byKey = map[parameterKey]Parameter{}
		}
		s.revision++
		p.VHost, p.Revision = c.VHost, s.revision
		s.byKey[key] = p
	case c.Op == opDeleteParameter && exists && (p.Revision == 0 || p.Revision == old.Revision):
		delete(s.byKey, key)
	default:
		return false
	}
	if t.b.opt.OnParameter != nil {
		t.b.opt.OnParameter()
	}
	return true
}

func (t *topology) removeParameters(vhost string) {
	for _, p := range t.parameters.byKey {
		if p.VHost == vhost {
			t.applyParameter(&change{Op: opDeleteParameter, VHost: vhost, Parameter: &p})
		}
	}
}
