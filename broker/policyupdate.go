package broker

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/private"
	"github.com/firemq/firemq/internal/queuekey"
	"github.com/firemq/firemq/route"
)

// PolicyUpdate is a set of policy changes that take effect together. Applied one by one, a length
// limit could drop messages before the policy that outranks it exists. No lock is held for its methods.
type PolicyUpdate struct {
	b       *Broker
	changes map[string][]*change // by vhost
	puts    []PolicyDef
	// unordered lists the queues whose order per key ends. Review sets it.
	unordered []*Queue

	// Bindings are those that the caller adds between Commit and Apply.
	Bindings []route.Binding
	// Parameters are those that the caller sets after Apply.
	Parameters []Parameter
	// Imported is like QueueDeclare.Imported.
	Imported bool
}

// policiesPerRecord keeps a batch of large policies within one journal record.
const policiesPerRecord = 1000

// NewPolicyUpdate returns an update without changes.
func NewPolicyUpdate(b *Broker) *PolicyUpdate {
	return &PolicyUpdate{b: b, changes: map[string][]*change{}}
}

// Put adds the creation or replacement of a policy. Error: PreconditionFailed (a cluster node is too
// old for one of its keys, a value is invalid, or it asks for tiered storage in vain).
func (u *PolicyUpdate) Put(d PolicyDef) *Error {
	err := u.b.requireFormat(queuekey.PolicyFormat(d.Definition, d.RabbitMQSemantics()))
	if !u.Imported { // an import warns instead, because an error would stop a start
		err = cmp.Or(private.Of(d.Policy).CheckValues(), err)
	}
	if d.SetsOffloading() && !u.Imported {
		// A stored policy can still be edited after the bucket has been removed.
		stored := u.b.Policy(d.VHost, d.Name, d.Operator).SetsOffloading()
		err = cmp.Or(policy.CheckOffloading(nil, d.Definition, stored || u.b.HasBucket()), err)
	}
	if _, keeps := d.Definition.Get("keep-acknowledged"); keeps && !u.Imported && !u.b.trash.enabled() {
		err = errors.New("keep-acknowledged needs the trash; start the broker with --trash-keep")
	}
	if federates(d.Policy) { // this error precedes the others
		err = cmp.Or(u.b.requireFormat(dataformat.Federation), err)
	}
	if err != nil {
		return refuse(PreconditionFailed, "cannot set policy '%s': %v", d.Name, err)
	}
	u.puts = append(u.puts, d)
	u.changes[d.VHost] = append(u.changes[d.VHost], &change{Op: catalog.OpPutPolicy, VHost: d.VHost, Policy: catalog.PutPolicy(d)})
	return nil
}

// Delete adds the deletion of a policy. Error: NotFound.
func (u *PolicyUpdate) Delete(vhost, name string, operator bool) *Error {
	if u.b.Policy(vhost, name, operator) == nil {
		return refuse(NotFound, "no policy '%s' in vhost '%s'", name, vhost)
	}
	deletion := &catalog.PolicyChange{Name: name, Operator: operator}
	u.changes[vhost] = append(u.changes[vhost], &change{Op: catalog.OpDeletePolicy, VHost: vhost, Policy: deletion})
	return nil
}

// Run is Review, Commit and Apply.
func (u *PolicyUpdate) Run(r *Review) *Error {
	if e := u.Review(r); e != nil {
		return e
	}
	defer u.Apply()
	return u.Commit()
}

// Commit stores the changes, which then govern new objects. Apply must follow, also after an error.
// Errors: NotFound (a vhost), PreconditionFailed (a cluster node cannot store one of the keys).
func (u *PolicyUpdate) Commit() (e *Error) {
	if e := u.raiseClusterVersion(); e != nil {
		return e
	}
	for _, vhost := range slices.Sorted(maps.Keys(u.changes)) {
		for batch := range slices.Chunk(u.changes[vhost], policiesPerRecord) {
			u.b.topo.Lock()
			_, err := u.b.topo.commit(batch...)
			u.b.topo.Unlock()
			if err != nil {
				e = refuse(NotFound, "vhost %s not found", vhost)
			}
		}
	}
	for _, d := range u.puts {
		if ignored := d.Ignored(); len(ignored) > 0 {
			u.b.log.Warn("policy has keys without effect", "policy", d.Name, "vhost", d.VHost, "ignored", ignored)
		}
	}
	for _, q := range u.unordered {
		u.b.log.Warn("a policy change ends the order per key", "queue", q.name, "vhost", q.vhost,
			"fix", "set group-concurrency to 1")
	}
	return e
}

// raiseClusterVersion precedes the keys that a leader of an earlier release would drop, possibly with their
// whole policy. That step is final, so a preview must not take it.
func (u *PolicyUpdate) raiseClusterVersion() *Error {
	for _, feature := range []struct {
		name   string
		usedBy func(PolicyDef) bool
		enable func() error // may be nil
	}{
		{"a local retention", PolicyDef.NeedsFormat11, u.b.opt.Offloading.MayOffload},
		{"a delivery rate or max-unacked", PolicyDef.LimitsDeliveries, func() error { return u.b.enableWorkQueues(false) }},
		{"deliver-early", func(d PolicyDef) bool { return private.Of(d.Policy).SetsEarlyDelivery() }, u.b.opt.enableEarlyDelivery},
		{queuekey.RequireGroupKey, setsRequireGroupKey, u.b.opt.enableRequiredGroupKey},
	} {
		i := slices.IndexFunc(u.puts, feature.usedBy)
		if i < 0 || feature.enable == nil {
			continue
		}
		err := feature.enable()
		if err != nil && !u.Imported {
			return refuse(PreconditionFailed, "cannot set %s in policy '%s': %v", feature.name, u.puts[i].Name, err)
		}
		if err != nil {
			u.b.log.Warn("a leader of an earlier release would drop the policy's "+strings.TrimPrefix(feature.name, "a "),
				"policy", u.puts[i].Name, "error", err)
		}
	}
	return nil
}

// Apply reconfigures the existing exchanges and queues. It can wait for dead letters to be read from disk.
func (u *PolicyUpdate) Apply() {
	b := u.b
	deadline := time.Now().Add(trimWait)
	var p pacer
	for v, changes := range u.existingVHosts {
		exchanges, queues := b.affectedBy(v, changes)
		for _, ref := range exchanges {
			b.topo.Lock()
			if v.exchanges[ref.Name()] == ref.x {
				b.topo.governExchange(v, ref.x)
			}
			b.topo.Unlock()
			p.count()
		}
		// No queue shrinks before all have their new settings, which decide the fate of its dead letters.
		var shrinking []*Queue
		for _, q := range queues {
			postponed := q.adoptPolicies(v, true)
			if postponed {
				shrinking = append(shrinking, q)
			}
			p.count()
		}
		v.acls.table.TopologyChanged()
		b.topo.policiesApplied(v)
		b.federationChanged()
		b.trimInTurn(v, shrinking, deadline)
	}
}

// trimInTurn applies the postponed limits to one queue after the other, as previewVHost does.
// After the deadline, the remaining queues shrink concurrently.
func (b *Broker) trimInTurn(v *VHost, queues []*Queue, deadline time.Time) {
	var p pacer
	routes := b.routesAfter(v.name, new(routeChange))
	for i, q := range queues {
		q.applyPolicies(v)
		if i < len(queues)-1 && q.settings.Load().DeadLetterExchange != nil {
			q.finishChain(routes, deadline)
		}
		p.count()
	}
}

// existingVHosts yields each vhost with its changes.
func (u *PolicyUpdate) existingVHosts(yield func(*VHost, []*catalog.PolicyChange) bool) {
	for _, name := range slices.Sorted(maps.Keys(u.changes)) {
		var changes []*catalog.PolicyChange
		for _, c := range u.changes[name] {
			changes = append(changes, c.Policy)
		}
		if v := u.b.findVHost(name); v != nil && !yield(v, changes) {
			return
		}
	}
}

// affectedBy lists the objects whose policies the changes can alter.
func (b *Broker) affectedBy(v *VHost, changes []*catalog.PolicyChange) (exchanges []ExchangeRef, queues []*Queue) {
	var p pacer
	affected := func(g *Governing, t policy.Target, name string) bool {
		p.count()
		return slices.ContainsFunc(changes, func(c *catalog.PolicyChange) bool { return c.Affects(g, t, name, b.Extensions()) })
	}
	for _, x := range v.listExchanges() {
		ref := ExchangeRef{b, v, x}
		if view := ref.View(); affected(&view.Governing, policy.Exchanges, x.Name) {
			exchanges = append(exchanges, ref)
		}
	}
	for _, q := range v.listedQueues.Snapshot().Scan {
		if s := q.settings.Load(); affected(&s.Governing, policy.Target(s.Type), q.name) {
			queues = append(queues, q)
		}
	}
	return exchanges, queues
}
