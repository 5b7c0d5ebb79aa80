package catalog

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/dataformat"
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

// ParameterFormat returns the data format that all cluster nodes need before p can be stored.
func ParameterFormat(p Parameter) int {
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
	return format
}

type parameterKey struct{ vhost, component, name string }

// Parameters has the parameters of all vhosts. The zero value is empty.
type Parameters struct {
	OnChange func() // called after each change, with the caller's locks held; may be nil

	byKey    map[parameterKey]Parameter
	revision uint64
}

// Put creates or replaces a parameter, unless it already has that value and owner.
func (s *Parameters) Put(vhost string, p Parameter) (changed bool) {
	key := parameterKey{vhost, p.Component, p.Name}
	if old, exists := s.byKey[key]; exists && old.Value == p.Value && old.Owner == p.Owner {
		return false
	}
	if s.byKey == nil {
		s.byKey = map[parameterKey]Parameter{}
	}
	s.revision++
	p.VHost, p.Revision = vhost, s.revision
	s.byKey[key] = p
	s.notify()
	return true
}

// Delete removes a parameter. If p.Revision is not 0, it removes only that revision.
func (s *Parameters) Delete(vhost string, p Parameter) (changed bool) {
	key := parameterKey{vhost, p.Component, p.Name}
	if old, exists := s.byKey[key]; !exists || p.Revision != 0 && p.Revision != old.Revision {
		return false
	}
	delete(s.byKey, key)
	s.notify()
	return true
}

// DeleteVHost removes all parameters of a vhost.
func (s *Parameters) DeleteVHost(vhost string) {
	for _, p := range s.byKey {
		if p.VHost == vhost {
			s.Delete(vhost, p)
		}
	}
}

// Sorted lists the parameters by vhost, component and name.
func (s *Parameters) Sorted() []Parameter {
	list := slices.Collect(maps.Values(s.byKey))
	slices.SortFunc(list, func(a, b Parameter) int {
		return cmp.Or(cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Component, b.Component), cmp.Compare(a.Name, b.Name))
	})
	return list
}

func (s *Parameters) notify() {
	if s.OnChange != nil {
		s.OnChange()
	}
}
