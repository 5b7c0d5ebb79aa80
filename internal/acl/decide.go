package acl

import (
	"iter"
	"net"
	"net/netip"
	"slices"

	"github.com/firemq/firemq/internal/tlsnames"
)

// Subject is the sender of a request.
type Subject struct {
	User string
	// Host is invalid for a client without an address, such as a local shovel. Its owner can be on any
	// host, so every Deny applies.
	Host netip.Addr
	Aliases
}

// Aliases are further principals of a user, without their prefix.
type Aliases struct {
	Exact []string // all of their ACLs apply
	Loose []string // only their Denies apply, because they might also name another client
}

// SubjectOf takes a client's address, which may be nil. The result includes the spellings that the
// ACLs have for the client's distinguished names, so it is valid until the version changes.
func (t *Table) SubjectOf(user string, aliases Aliases, remote net.Addr) Subject {
	s := Subject{User: user, Aliases: aliases}
	if remote != nil {
		address, _ := netip.ParseAddrPort(remote.String())
		s.Host = address.Addr().Unmap().WithZone("")
	}
	t.mu.RLock()
	defer t.mu.RUnlock()
	if len(t.spellings) == 0 {
		return s
	}
	names := slices.Concat([]string{user}, aliases.Exact, aliases.Loose)
	for _, name := range names {
		for _, other := range t.spellings[tlsnames.Canonical(name)] {
			if !slices.Contains(names, other) {
				s.Loose = append(slices.Clip(s.Loose), other)
			}
		}
	}
	return s
}

// Decision has the operations that the ACLs of one resource name. A Deny outranks an Allow.
type Decision struct{ Allowed, Denied Operations }

func (d *Decision) add(entries []*entry, host netip.Addr) {
	for _, e := range entries {
		applies := !e.network.IsValid() || e.network.Contains(host)
		switch {
		case e.Permission == Allow && applies:
			d.Allowed |= e.Operation.implied()
		case e.Permission == Deny && (applies || !host.IsValid()):
			d.Denied |= e.Operation.Set()
		}
	}
}

// Decide applies the ACLs to a resource. It does not keep name.
func (t *Table) Decide(s Subject, r Resource, name string) Decision {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.decide(s, resourceKey{name, r, Literal})
}

// decide applies to a prefixed key only the ACLs that cover all names with that prefix.
func (t *Table) decide(s Subject, key resourceKey) (d Decision) {
	for u, exact := range t.of(&s) {
		own := u.decide(key, s.Host)
		d.Denied |= own.Denied
		if exact {
			d.Allowed |= own.Allowed
		}
	}
	return d
}

func (u *userACLs) decide(key resourceKey, host netip.Addr) (d Decision) {
	d.add(u.byResource[key], host)
	d.add(u.byResource[resourceKey{Wildcard, key.resource, Literal}], host)
	for length, count := range u.prefixes[:min(len(u.prefixes), len(key.name)+1)] {
		if count > 0 {
			d.add(u.byResource[resourceKey{key.name[:length], key.resource, Prefixed}], host)
		}
	}
	return d
}

// of yields the ACLs of each of the subject's principals, and whether their Allows apply.
func (t *Table) of(s *Subject) iter.Seq2[*userACLs, bool] {
	return func(yield func(*userACLs, bool) bool) {
		for i, names := range [...][]string{s.Loose, s.Exact, {s.User, Wildcard}} {
			for _, name := range names {
				if u := t.users[name]; u != nil && !yield(u, i > 0) {
					return
				}
			}
		}
	}
}

// AllowsAny reports whether the ACLs admit an operation on at least one name.
func (t *Table) AllowsAny(s Subject, r Resource, op Operation) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for u := range t.of(&s) {
		for key := range u.byResource {
			if key.resource != r {
				continue
			}
			if d := t.decide(s, key); d.Allowed.Has(op) && !d.Denied.Has(op) {
				return true
			}
		}
	}
	return false
}

// Summary describes the ACLs that apply to a user on any host.
type Summary struct {
	Exist, Allow bool
	// Denied has the operations that are denied on some topic. DeniedByName omits the ACLs of User:*.
	Denied, DeniedByName Operations
}

// Summarize takes constant time.
func (t *Table) Summarize(subject Subject) (s Summary) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for u, exact := range t.of(&subject) {
		s.Exist = true
		s.Allow = s.Allow || exact && u.allows > 0
		var denied Operations
		for op, count := range u.denials {
			if count > 0 {
				denied |= Operation(op).Set()
			}
		}
		s.Denied |= denied
		if u != t.users[Wildcard] {
			s.DeniedByName |= denied
		}
	}
	return s
}
