package broker

import (
	"iter"
	"slices"

	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/internal/guard"
	"github.com/firemq/firemq/broker/internal/provenance"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/route"
)

// This file connects package provenance to the topology and the journal. The topology lock is held,
// unless a comment says otherwise.

// trackedVHost implements provenance.VHost.
type trackedVHost struct{ *VHost }

// CopyRoutes includes the routes of the stored policies. A PolicyUpdate applies those later, and a
// message can take them before the tracker hears of it.
func (v trackedVHost) CopyRoutes(o guard.Object) []guard.Route {
	routes := (*guardedTopology)(v.acls).routes(o)
	var coming []guard.Route
	if x := v.exchanges[o.Name]; o.IsExchange && x != nil {
		coming = alternateRoutes(x.alternate, v.governing(v.acls.b, policy.Exchanges, o.Name))
		routes = slices.DeleteFunc(routes, func(r guard.Route) bool { return v.staysInTopic(o.Name, r) })
	} else if q := v.queues[o.Name]; !o.IsExchange && q != nil {
		coming = deadLetterRoutes(&v.settingsOf(q).Settings)
	}
	return append(routes, coming...)
}

// staysInTopic reports whether a route leads from a topic to its own partition. The definition of a
// deleted stream names that topic.
func (v *VHost) staysInTopic(exchange string, r guard.Route) bool {
	return v.topics.List(exchange) != nil && v.isPartitionOf(exchange, r.To)
}

func (v trackedVHost) QueueID(o guard.Object) uint64 {
	q := v.queues[o.Name]
	if o.IsExchange {
		q = v.hidden[holderPrefix+o.Name]
	}
	if q == nil || !q.durable {
		return 0
	}
	return q.id
}

func (v trackedVHost) Stored() iter.Seq[guard.Object] {
	return func(yield func(guard.Object) bool) {
		for _, q := range v.allQueues() {
			if q.role != roleState && !yield(q.guarded()) {
				return
			}
		}
	}
}

// guarded returns the object whose ACLs apply to the queue's messages. It needs no lock.
func (q *Queue) guarded() guard.Object {
	if q.role == roleHolder {
		return guard.Exchange(q.heldExchange())
	}
	return guard.Queue(q.name)
}

// enableTrash takes the lock, so that no route can end between the first entry and its sources.
func (t *topology) enableTrash() {
	t.Lock()
	defer t.Unlock()
	t.b.trash.on.Store(true)
	recovered := map[string]map[uint64]guard.Object{}
	for id := range t.provenance.Queues() {
		q := t.byID[id]
		if q == nil || t.deleted.Keeps(id) {
			continue
		}
		if recovered[q.vhost] == nil {
			recovered[q.vhost] = map[uint64]guard.Object{}
		}
		recovered[q.vhost][id] = q.guarded()
	}
	for name, v := range t.vhosts {
		v.copies.Resume(v.topics.SuperStreams(), recovered[name], t.b.trash.account.LastID())
	}
	t.logProvenance()
}

// trackRoutes follows all steps of a commit, so it sees the partitions of a new topic as such.
func (t *topology) trackRoutes(steps []*change) {
	if !t.b.trash.enabled() {
		return
	}
	lastID := t.b.trash.account.LastID()
	var governed *VHost // a commit changes the policies of at most one
	for _, c := range steps {
		switch v := t.vhosts[c.VHost]; {
		case v == nil:
		case c.Op == catalog.OpPutPolicy || c.Op == catalog.OpDeletePolicy:
			governed = v
		case c.Local.changed || c.Op == catalog.OpExtendTopic: // that can also give a topic its exchange
			v.trackChange(c, lastID)
		}
	}
	if governed != nil {
		governed.copies.Reconsider(governed.hasAlternatePolicy(), lastID)
	}
	t.logProvenance()
}

func (v *VHost) hasAlternatePolicy() bool {
	return slices.ContainsFunc(v.policies.AppendDefs(nil, v.name), func(p PolicyDef) bool {
		return policy.Alternate("", p.Definition) != ""
	})
}

func (v *VHost) trackChange(c *change, lastID uint64) {
	switch c.Op {
	case catalog.OpDeclareQueue:
		v.copies.Declared(c.Local.queue.guarded())
	case catalog.OpDeleteQueue:
		v.copies.Removed(c.Local.removed[0].guarded(), lastID)
	case catalog.OpDeclareExchange:
		v.copies.Declared(guard.Exchange(c.Exchange.Name))
	case catalog.OpDeleteExchange:
		v.copies.Removed(guard.Exchange(c.Name), lastID)
	case catalog.OpBind:
		v.trackBinding(c.Binding)
	case catalog.OpUnbind:
		v.copies.Removed(guard.Exchange(c.Binding.Source), lastID)
	case catalog.OpExtendTopic:
		if topic := v.topics.List(c.Topic.Name); topic != nil && topic.SuperStream {
			v.copies.TopicAdded(topic.Name)
		}
	case catalog.OpDeleteTopic:
		v.copies.TopicRemoved(c.Name, lastID)
	}
}

func (v *VHost) trackBinding(b *route.Binding) {
	x := v.exchanges[b.Source]
	if x == nil { // a later step has deleted it
		return
	}
	if r := bindingRoute(x.kind, b); !v.staysInTopic(b.Source, r) {
		v.copies.Bound(guard.Exchange(b.Source), r)
	}
}

// policiesApplied ends the routes of earlier policies. It takes the lock.
func (t *topology) policiesApplied(v *VHost) {
	t.Lock()
	defer t.Unlock()
	if t.b.trash.enabled() && t.vhosts[v.name] == v {
		v.copies.Reconsider(false, t.b.trash.account.LastID())
		t.logProvenance()
	}
}

// sourcesOf returns the topics that cover entries of a queue of v. It takes the lock.
func (t *topology) sourcesOf(v *VHost, q *Queue) []provenance.Source {
	t.RLock()
	settled := v.copies.Settled()
	sources := t.provenance.Sources(q.id)
	t.RUnlock()
	if settled {
		return sources
	}
	t.Lock()
	defer t.Unlock()
	v.copies.Settle()
	t.logProvenance()
	return t.provenance.Sources(q.id)
}

// logProvenance needs the data format of the trash.
func (t *topology) logProvenance() {
	for _, r := range t.provenance.TakeChanges() {
		t.version.Add(1)
		t.log(&change{Op: catalog.OpForget, Deletion: new(catalog.Deletion), Provenance: r})
	}
}

// storedProvenance returns nil for data that has never had a trash.
func (t *topology) storedProvenance() *provenance.Record {
	if !t.b.trash.enabled() && t.b.trash.account.LastID() == 0 {
		return nil
	}
	return t.provenance.Snapshot()
}

// restoreProvenance precedes the replay. Release 0.4.0 drops the key when it saves the definitions.
func (r *recovery) restoreProvenance(s *Snapshot) {
	switch {
	case s.Provenance != nil:
		r.b.trash.account.Recovered(r.b.topo.provenance.Apply(s.Provenance))
	case len(s.Queues)+len(s.Omitted)+len(s.Deleted) > 0:
		r.b.topo.provenance.MarkIncomplete()
	}
}

// replayProvenance precedes the replay of a whole record.
func (r *recovery) replayProvenance(c *change) {
	switch {
	case !c.Tracked:
		r.b.topo.provenance.MarkIncomplete()
	case c.Provenance != nil:
		r.b.trash.account.Recovered(r.b.topo.provenance.Apply(c.Provenance))
	}
}

// completeProvenance follows the recovery of all entries.
func (r *recovery) completeProvenance() {
	t := &r.b.topo
	if len(r.replay.Damaged) > 0 { // the lost records may have had sources
		t.provenance.MarkIncomplete()
	}
	t.provenance.Complete(r.b.trash.account.LastID())
	for id := range t.provenance.Queues() {
		if t.byID[id] == nil && !t.deleted.Keeps(id) {
			t.provenance.Forget(id)
		}
	}
}
