package broker

import (
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/firemq/firemq/broker/internal/access"
	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/internal/guard"
	"github.com/firemq/firemq/internal/acl"
)

// MaxACLs limits the ACLs of a vhost.
const MaxACLs = 250_000

// aclsPerRecord keeps a change within one journal record, and its hold of the topology lock short.
const aclsPerRecord = 500

// These types are internal to FireMQ, and can change in any release.
type (
	// KafkaRequest is one of Kafka's operations on a named resource.
	KafkaRequest = access.Request
	// ACLGuard applies the ACLs to one client.
	ACLGuard = guard.Guard
	// ACLObject is a queue or an exchange for an ACLGuard.
	ACLObject = guard.Object
)

// Rights returns the permissions of a connection, for its reader. Their type is internal to FireMQ.
func (c *Conn) Rights() *access.Rights { return &c.rights }

// ACLs are the Kafka ACLs of a vhost. The methods check no permission. Any goroutine that holds no
// lock may call them, but changes can wait for the disk. Broker.Settled says when they are durable.
type ACLs struct {
	b     *Broker
	v     *VHost
	table acl.Table // changed under the topology lock

	copied atomic.Pointer[[]string] // see guardedTopology.CopiedTopics

	changing sync.Mutex // covers the steps of one change; taken before the topology lock
}

// ACLs returns nil if the vhost does not exist.
func (b *Broker) ACLs(vhost string) *ACLs {
	v := b.findVHost(vhost)
	if v == nil {
		return nil
	}
	return v.acls
}

// ACLs returns those of the vhost.
func (s State) ACLs() *ACLs { return s.v.acls }

// Len returns the number of ACLs.
func (a *ACLs) Len() int { return a.table.Len() }

// Version changes whenever a decision may have changed.
func (a *ACLs) Version() uint64 { return a.table.Version() }

// List returns the matching ACLs in order. They must not be changed.
func (a *ACLs) List(f acl.Filter) []*acl.ACL {
	found := a.table.List(f)
	slices.SortFunc(found, acl.Compare)
	return found
}

// Summarize describes the ACLs of a user.
func (a *ACLs) Summarize(user string) acl.Summary {
	return a.table.Summarize(a.table.SubjectOf(user, acl.Aliases{}, nil))
}

// Guard decides one request to the management API, which needs no access to the vhost.
func (a *ACLs) Guard(user string, remote net.Addr) *ACLGuard {
	return guard.New(&a.table, (*guardedTopology)(a), user, acl.Aliases{}, &ConnInfo{VHost: a.v.name, Remote: remote})
}

// EnableACLs raises the data format, so that no release which would ignore a Deny can open the data.
// It can wait for the disk. Error: PreconditionFailed.
func (b *Broker) EnableACLs() *Error {
	if b.opt.EnableACLs != nil {
		if err := b.opt.EnableACLs(); err != nil {
			return refuse(PreconditionFailed, "cannot store Kafka ACLs: %v", err)
		}
	}
	b.usedACLs.Store(true)
	return nil
}

// Enabled reports whether Kafka clients may manage ACLs by default. Releases before 0.3.0 refused
// them, so a MirrorMaker that ran then must not begin to copy Allows. It is internal to FireMQ.
func (a *ACLs) Enabled() bool {
	return a.Len() > 0 || a.b.usedACLs.Load() || a.b.aclDefault() == "true"
}

// StoreACLDefault records once whether the data is from before release 0.3.0. It must precede
// StoreKafkaClusterID, and is internal to FireMQ.
func (b *Broker) StoreACLDefault(fresh bool) {
	if b.aclDefault() != "" {
		return
	}
	// The only mark of 0.3.0 on its own directories is a random cluster ID. An ID from an earlier
	// name looks the same, but then 0.3.0 has already offered ACLs to this directory's clients.
	enabled := fresh || b.KafkaClusterID() != b.derivedClusterID()
	b.SetGlobal(acl.DefaultParameter, strconv.AppendBool(nil, enabled))
}

func (b *Broker) aclDefault() string {
	b.topo.RLock()
	defer b.topo.RUnlock()
	return string(b.topo.globals[acl.DefaultParameter])
}

// Create adds the ACLs that do not exist yet, and returns them. Errors: NotFound (the vhost), and
// PreconditionFailed, after which nothing has changed.
func (a *ACLs) Create(wanted []*acl.ACL) (created []*acl.ACL, e *Error) {
	a.changing.Lock()
	defer a.changing.Unlock()
	seen := map[acl.ACL]bool{}
	for _, x := range wanted {
		if err := x.Validate(); err != nil {
			return nil, refuse(PreconditionFailed, "%v", err)
		}
		if !seen[*x] && !a.table.Has(x) {
			seen[*x] = true
			created = append(created, x)
		}
	}
	if len(created) == 0 {
		return nil, nil
	}
	if a.Len()+len(created) > MaxACLs {
		return nil, refuse(PreconditionFailed, "vhost '%s' can have at most %d Kafka ACLs; use prefixed ones instead", a.v.name, MaxACLs)
	}
	if e := a.b.EnableACLs(); e != nil {
		return nil, e
	}
	if e := a.commit(catalog.OpCreateACLs, created, acl.Deny); e != nil {
		return nil, e
	}
	if slices.ContainsFunc(created, func(x *acl.ACL) bool { return x.Permission == acl.Deny }) {
		a.recheckConsumers()
	}
	return created, nil
}

// Delete removes ACLs, and returns those that existed. Error: NotFound (the vhost).
func (a *ACLs) Delete(unwanted []*acl.ACL) (deleted []*acl.ACL, e *Error) {
	a.changing.Lock()
	defer a.changing.Unlock()
	seen := map[acl.ACL]bool{}
	for _, x := range unwanted {
		if !seen[*x] && a.table.Has(x) {
			seen[*x] = true
			deleted = append(deleted, x)
		}
	}
	if e := a.commit(catalog.OpDeleteACLs, deleted, acl.Allow); e != nil {
		return nil, e
	}
	return deleted, nil
}

// commit starts with the ACLs that have the permission first. Neither a concurrent request nor a
// crash then finds an Allow without the Deny that limits it.
func (a *ACLs) commit(op string, list []*acl.ACL, first acl.Permission) *Error {
	var early, late []*acl.ACL
	for _, x := range list {
		if x.Permission == first {
			early = append(early, x)
		} else {
			late = append(late, x)
		}
	}
	t := &a.b.topo
	for step := range slices.Chunk(append(early, late...), aclsPerRecord) {
		t.Lock()
		exists := t.vhosts[a.v.name] == a.v
		if exists {
			t.mustCommit(&change{Op: op, VHost: a.v.name, ACLs: step})
		}
		t.Unlock()
		if !exists {
			return refuse(NotFound, "vhost %s not found", a.v.name)
		}
	}
	return nil
}

// apply is the part of topology.apply for ACLs.
func (a *ACLs) apply(c *change) error {
	for _, x := range c.ACLs {
		if err := x.Validate(); err != nil {
			return err
		}
		if c.Op == catalog.OpCreateACLs {
			a.table.Add(*x)
		} else {
			a.table.Remove(*x)
		}
	}
	return nil
}

// followUp cancels the consumers of a stream that has just become part of a denied topic. The
// topology lock is held.
func (a *ACLs) followUp(c *change) {
	joins := c.Op == catalog.OpExtendTopic || c.Op == catalog.OpDeleteTopic
	if joins && c.Local.changed && a.table.DeniesTopics() {
		a.b.inBackground(a.recheckConsumers)
	}
}

// recheckConsumers omits Kafka clients, because each of their fetches is checked.
func (a *ACLs) recheckConsumers() {
	var affected []*Conn
	a.b.connMu.Lock()
	for c := range a.b.conns {
		if c.vhost == a.v && c.info.Protocol != ProtocolKafka {
			affected = append(affected, c)
		}
	}
	a.b.connMu.Unlock()
	for _, c := range affected {
		p, ok := c.peer.(reader)
		if !ok || !c.rights.HasDeniedTopics() {
			continue
		}
		p.Post(func() { c.cancelDenied() })
	}
}
