package acl

import (
	"net"
	"net/netip"
)

// Subject is the sender of a request.
type Subject struct {
	User string
	// Host is invalid for a client without an address, such as a local shovel. Its owner can be on any
	// host, so every Deny applies.
	Host netip.Addr
}

// SubjectOf takes a client's address, which may be nil.
func SubjectOf(user string, remote net.Addr) Subject {
	if remote == nil {
		return Subject{User: user}
	}
	address, _ := netip.ParseAddrPort(remote.String())
	return Subject{user, address.Addr().Unmap().WithZone("")}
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
	for _, u := range t.of(s.User) {
		if u == nil {
			continue
		}
		d.add(u.byResource[key], s.Host)
		d.add(u.byResource[resourceKey{Wildcard, key.resource, Literal}], s.Host)
		for length, count := range u.prefixes[:min(len(u.prefixes), len(key.name)+1)] {
			if count > 0 {
				d.add(u.byResource[resourceKey{key.name[:length], key.resource, Prefixed}], s.Host)
			}
		}
	}
	return d
}

func (t *Table) of(user string) [2]*userACLs { return [...]*userACLs{t.users[user], t.users[Wildcard]} }

// AllowsAny reports whether the ACLs admit an operation on at least one name.
func (t *Table) AllowsAny(s Subject, r Resource, op Operation) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, u := range t.of(s.User) {
		if u == nil {
			continue
		}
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
func (t *Table) Summarize(user string) (s Summary) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for i, u := range t.of(user) {
		if u == nil {
			continue
		}
		s.Exist = true
		s.Allow = s.Allow || u.allows > 0
		for op, count := range u.denials {
			if count > 0 {
				s.Denied |= Operation(op).Set()
			}
		}
		if i == 0 {
			s.DeniedByName = s.Denied
		}
	}
	return s
}
