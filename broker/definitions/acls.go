package definitions

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/acl"
	"github.com/firemq/firemq/internal/denyeffects"
	"github.com/firemq/firemq/internal/jsonobject"
	"github.com/firemq/firemq/mgmt/api"
)

const aclsSection = "kafka_acls"

// ACLOf returns the JSON form of an ACL.
func ACLOf(vhost string, a *acl.ACL) api.KafkaACL {
	return api.KafkaACL{
		VHost: vhost, ResourceType: a.Resource.String(), ResourceName: a.Name, PatternType: a.Pattern.String(),
		Principal: a.Principal, Host: a.Host, Operation: a.Operation.String(), Permission: a.Permission.String(),
	}
}

// ParseACL validates the JSON form of an ACL, and ignores its vhost. It refuses unknown keys, because
// a misspelt one would leave a default that widens an Allow or narrows a Deny.
func ParseACL(object any) (*acl.ACL, error) {
	var view api.KafkaACL
	d := json.NewDecoder(bytes.NewReader(jsonobject.Encode(object)))
	d.DisallowUnknownFields()
	if err := d.Decode(&view); err != nil {
		return nil, err
	}
	return aclDef(&view)
}

func aclDef(view *api.KafkaACL) (*acl.ACL, error) {
	a := &acl.ACL{Name: view.ResourceName, Principal: view.Principal, Host: cmp.Or(view.Host, acl.Wildcard)}
	err := cmp.Or(
		a.Resource.UnmarshalText([]byte(view.ResourceType)),
		a.Pattern.UnmarshalText([]byte(cmp.Or(view.PatternType, acl.Literal.String()))),
		a.Operation.UnmarshalText([]byte(view.Operation)),
		a.Permission.UnmarshalText([]byte(view.Permission)))
	if a.Resource == acl.Cluster {
		a.Name = cmp.Or(a.Name, acl.ClusterName)
	}
	return a, cmp.Or(err, a.Validate())
}

// storedACLs yields the ACLs in order. Each is valid until the next.
func storedACLs(s *broker.Snapshot) iter.Seq[*api.KafkaACL] {
	return func(yield func(*api.KafkaACL) bool) {
		var view api.KafkaACL
		for _, vhost := range s.VHosts {
			slices.SortFunc(s.ACLs[vhost], acl.Compare)
			for _, a := range s.ACLs[vhost] {
				view = ACLOf(vhost, a)
				if !yield(&view) {
					return
				}
			}
		}
	}
}

func (f *file) acls(s *broker.Snapshot) error {
	for i, view := range f.KafkaACLs {
		a, err := aclDef(&view)
		if err != nil {
			return fmt.Errorf("%s[%d]: %w", aclsSection, i, err)
		}
		if s.ACLs == nil {
			s.ACLs = map[string][]*acl.ACL{}
		}
		s.ACLs[view.VHost] = append(s.ACLs[view.VHost], a)
	}
	return nil
}

// exportACLs names the vhost with label.
func exportACLs(b *broker.Broker, vhost, label string) []api.KafkaACL {
	acls := b.ACLs(vhost)
	if acls == nil {
		return nil
	}
	return convert(acls.List(acl.Everything()), func(a *acl.ACL) api.KafkaACL { return ACLOf(label, a) })
}

func (m *importer) readACL(b jsonobject.Object) {
	vhost, ok := m.vhost(b, aclsSection)
	if !ok {
		return
	}
	a, err := ParseACL(b)
	if err != nil {
		m.fault("Kafka ACL of %.100q in vhost '%s': %s", fmt.Sprint(b["principal"]), vhost, err)
		return
	}
	if m.acls == nil {
		m.acls = map[string][]*acl.ACL{}
	}
	m.acls[vhost] = append(m.acls[vhost], a)
}

// noteDenies adds no warnings, so that a strict import can have Denies.
func (m *importer) noteDenies() {
	users := denyeffects.Users{Store: m.b.Users(), Imported: m.newUsers, Permissions: m.permissions}
	for _, vhost := range slices.Sorted(maps.Keys(m.acls)) {
		m.notes = append(m.notes, denyeffects.Describe(vhost, m.acls[vhost], users)...)
	}
}

func (m *importer) createACLs() error {
	for _, vhost := range slices.Sorted(maps.Keys(m.acls)) {
		acls := m.b.ACLs(vhost)
		if acls == nil {
			return fmt.Errorf("cannot import Kafka ACLs: vhost '%s' has been deleted", vhost)
		}
		if _, e := acls.Create(m.acls[vhost]); e != nil {
			return e
		}
	}
	return nil
}
