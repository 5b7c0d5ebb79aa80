package auth

import (
	"cmp"
	"slices"
	"strings"
)

// Earlier releases matched a Kafka client's patterns against the streams of a topic, and not its name.
// A permission that they stored is inherited until somebody sets it again. That only decides whether
// the health report asks for a review.

// Grant identifies a Permission.
type Grant struct {
	User  string `json:"user"`
	VHost string `json:"vhost"`
}

// selective reports whether a pattern could match some names and not others.
func (p *Permission) selective() bool {
	return slices.ContainsFunc([]string{p.Configure, p.Write, p.Read}, func(expr string) bool {
		return expr != "" && expr != "^$" && expr != ".*"
	})
}

// RestorePermissions is SetPermissions for stored data. reviewed means that ReviewedGrants listed it.
func (s *Store) RestorePermissions(p Permission, reviewed bool) error {
	_, err := s.setPermissions(p, !reviewed)
	return err
}

// ImportPermissions is SetPermissions for a file of definitions. Every start can import the same file,
// so an unchanged permission stays inherited.
func (s *Store) ImportPermissions(p Permission) error {
	s.mu.RLock()
	g := s.grants[member{p.User, p.VHost}]
	inherited := g != nil && g.inherited && g.permission != nil && *g.permission == p
	s.mu.RUnlock()
	_, err := s.setPermissions(p, inherited)
	return err
}

// ReviewedGrants lists the selective permissions that are not inherited, by user and vhost.
func (s *Store) ReviewedGrants() []Grant { return s.selectiveGrants(false) }

// InheritedGrants lists the other selective permissions.
func (s *Store) InheritedGrants() []Grant { return s.selectiveGrants(true) }

func (s *Store) selectiveGrants(inherited bool) (list []Grant) {
	s.mu.RLock()
	for m, g := range s.grants {
		if g.permission != nil && g.inherited == inherited && g.permission.selective() {
			list = append(list, Grant{m.user, m.vhost})
		}
	}
	s.mu.RUnlock()
	slices.SortFunc(list, func(a, b Grant) int {
		return cmp.Or(strings.Compare(a.User, b.User), strings.Compare(a.VHost, b.VHost))
	})
	return list
}
