package acl

import (
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/firemq/firemq/internal/tlsnames"
)

// Table has the ACLs of one vhost. The zero value is empty. Any goroutine may use it, and its lock
// is a leaf. A decision allocates nothing, and does not look at the ACLs of other users or resources.
type Table struct {
	version atomic.Uint64
	denials atomic.Int64 // Deny ACLs on topics

	mu    sync.RWMutex
	users map[string]*userACLs // by the principal without its prefix
	count int
	// spellings has the keys of users that are distinguished names, by their tlsnames.Canonical form.
	spellings map[string][]string
}

// userACLs is never empty.
type userACLs struct {
	byResource map[resourceKey][]*entry
	// prefixes counts the prefixed ACLs by the length of their names. A decision tries only those lengths.
	prefixes []int32
	allows   int
	denials  [TwoPhaseCommit + 1]int32 // on topics, by operation
}

type resourceKey struct {
	name     string
	resource Resource
	pattern  Pattern
}

// entry is immutable.
type entry struct {
	ACL
	network netip.Prefix // invalid for all hosts
}

func (a *ACL) key() resourceKey { return resourceKey{a.Name, a.Resource, a.Pattern} }
func (a *ACL) user() string     { return strings.TrimPrefix(a.Principal, UserPrefix) }

// Add inserts a valid ACL, and reports whether it is new.
func (t *Table) Add(a ACL) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	u := t.users[a.user()]
	if u.index(&a) >= 0 {
		return false
	}
	if t.users == nil {
		t.users = map[string]*userACLs{}
		t.spellings = map[string][]string{}
	}
	if u == nil {
		u = &userACLs{byResource: map[resourceKey][]*entry{}}
		t.users[a.user()] = u
		if name := tlsnames.Canonical(a.user()); name != "" {
			t.spellings[name] = append(t.spellings[name], a.user())
		}
	}
	network, _ := parseHost(a.Host)
	u.byResource[a.key()] = append(u.byResource[a.key()], &entry{a, network})
	t.account(u, &a, 1)
	return true
}

// Remove reports whether the table had the ACL.
func (t *Table) Remove(a ACL) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	u := t.users[a.user()]
	i := u.index(&a)
	if i < 0 {
		return false
	}
	key := a.key()
	u.byResource[key] = slices.Delete(u.byResource[key], i, i+1)
	if len(u.byResource[key]) == 0 {
		delete(u.byResource, key)
	}
	if len(u.byResource) == 0 {
		t.removeUser(a.user())
	}
	t.account(u, &a, -1)
	return true
}

func (t *Table) removeUser(user string) {
	delete(t.users, user)
	name := tlsnames.Canonical(user)
	t.spellings[name] = slices.DeleteFunc(t.spellings[name], func(other string) bool { return other == user })
	if len(t.spellings[name]) == 0 {
		delete(t.spellings, name)
	}
}

// Has reports whether the table has the ACL.
func (t *Table) Has(a *ACL) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.users[a.user()].index(a) >= 0
}

func (u *userACLs) index(a *ACL) int {
	if u == nil {
		return -1
	}
	return slices.IndexFunc(u.byResource[a.key()], func(e *entry) bool { return e.ACL == *a })
}

func (t *Table) account(u *userACLs, a *ACL, n int32) {
	if a.Pattern == Prefixed {
		u.prefixes = append(u.prefixes, make([]int32, max(0, len(a.Name)+1-len(u.prefixes)))...)
		u.prefixes[len(a.Name)] += n
	}
	if a.Permission == Allow {
		u.allows += int(n)
	} else if a.Resource == Topic {
		u.denials[a.Operation] += n
		t.denials.Add(int64(n))
	}
	t.count += int(n)
	t.version.Add(1)
}

// Len returns the number of ACLs.
func (t *Table) Len() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.count
}

// List returns the matching ACLs in no order. They must not be changed.
func (t *Table) List(f Filter) (found []*ACL) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	collect := func(entries []*entry) {
		for _, e := range entries {
			if f.Matches(&e.ACL) {
				found = append(found, &e.ACL)
			}
		}
	}
	// Tools find and delete each of their ACLs with an exact filter, which must not scan the others.
	search := func(u *userACLs) {
		if f.namesResource() {
			collect(u.byResource[resourceKey{*f.Name, f.Resource, f.Pattern}])
			return
		}
		for _, entries := range u.byResource {
			collect(entries)
		}
	}
	if f.Principal == nil {
		for _, u := range t.users {
			search(u)
		}
	} else if u := t.users[strings.TrimPrefix(*f.Principal, UserPrefix)]; u != nil {
		search(u)
	}
	return found
}

// Version changes whenever a decision may have changed. It is 0 for a table that was always empty.
func (t *Table) Version() uint64 { return t.version.Load() }

// DeniesTopics reports whether any user has a Deny on a topic.
func (t *Table) DeniesTopics() bool { return t.denials.Load() > 0 }

// TopologyChanged changes the version if a Deny may now cover other streams, queues or exchanges.
func (t *Table) TopologyChanged() {
	if t.DeniesTopics() {
		t.version.Add(1)
	}
}
