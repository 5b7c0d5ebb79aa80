package definitions

import (
	"slices"
	"sync"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/internal/acl"
)

// reviewRevocations reports the consumers that the document's users, permissions and ACLs can cancel.
func (m *importer) reviewRevocations(r *broker.Review) {
	planned := sync.OnceValue(m.planRevocations) // most imports have no preview
	r.AddRevocations(m.b, func(user, vhost, queue string, ownBindings bool) bool {
		p := planned()
		access, changed := p.permissions.Access(user, vhost)
		return p.users[user] || p.vhosts[vhost] || changed && !access.Allowed(auth.Read, queue) ||
			ownBindings && (changed || p.topics[[2]string{user, vhost}])
	})
}

// revocations are the parts of a document that can take away the right to read.
type revocations struct {
	permissions *auth.Store        // those with a new read pattern
	topics      map[[2]string]bool // likewise, by user and vhost
	users       map[string]bool    // restricted to Kafka
	vhosts      map[string]bool    // with a Deny
}

func (m *importer) planRevocations() revocations {
	r := revocations{auth.NewStore(), map[[2]string]bool{}, map[string]bool{}, map[string]bool{}}
	stored := map[any]bool{} // without the patterns that no consumer needs
	for _, p := range m.b.Users().Permissions() {
		stored[[...]string{p.User, p.VHost, p.Read}] = true
	}
	for _, p := range m.b.Users().TopicPermissions() {
		stored[[...]string{p.User, p.VHost, p.Exchange, p.Read}] = true
	}
	for _, p := range m.permissions {
		if !stored[[...]string{p.User, p.VHost, p.Read}] { // the document is valid, so neither call fails
			r.permissions.PutUser(auth.User{Name: p.User})
			r.permissions.SetPermissions(p)
		}
	}
	for _, p := range m.topics {
		if !stored[[...]string{p.User, p.VHost, p.Exchange, p.Read}] {
			r.topics[[2]string{p.User, p.VHost}] = true
		}
	}
	for _, u := range m.newUsers {
		r.users[u.Name] = u.HasTag(auth.KafkaOnlyTag)
	}
	for vhost, list := range m.acls {
		r.vhosts[vhost] = slices.ContainsFunc(list, func(a *acl.ACL) bool { return a.Permission == acl.Deny })
	}
	return r
}
