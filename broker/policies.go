package broker

import (
	"cmp"
	"slices"

	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/dataformat"
)

// PolicyDef is a policy or an operator policy of a vhost.
type PolicyDef struct {
	VHost    string
	Operator bool
	*policy.Policy
}

// policies are those of one vhost. The slices are never changed in place.
type policies struct {
	user, operator []*policy.Policy
}

func (p *policies) of(operator bool) *[]*policy.Policy {
	if operator {
		return &p.operator
	}
	return &p.user
}

// Governing says which policies apply to a queue or exchange; nil for none.
type Governing struct {
	User, Operator *policy.Policy
	Definition     table.Table // the two merged
}

// governing finds what applies to one object.
func (p *policies) governing(b *Broker, vhost string, t policy.Target, name string) Governing {
	if len(p.user) == 0 && len(p.operator) == 0 {
		return Governing{}
	}
	user, userErr := policy.Select(p.user, t, name, b.Extensions())
	operator, operatorErr := policy.Select(p.operator, t, name, b.Extensions())
	if err := cmp.Or(userErr, operatorErr); err != nil {
		// Any other policy, or the default delivery limit, might drop what the undecided one keeps.
		b.log.Error("cannot match policy; no policy applies to this object until the pattern is simplified", "vhost", vhost, "name", name, "error", err)
		return Governing{Definition: table.Table{{Name: "delivery-limit", Value: table.IntValue(-1)}}}
	}
	return Governing{user, operator, policy.Effective(user, operator)}
}

// effective is what arguments and policies make of a queue. Immutable.
type effective struct {
	policy.Settings
	Governing
}

func (p *policies) settle(q *Queue) *effective { return p.resolve(q, q.ownSettings()) }

func (p *policies) resolve(q *Queue, own *policy.Settings) *effective {
	g := p.governing(q.b, q.vhost, policy.Target(own.Type), q.name)
	return &effective{Settings: q.b.compatibility().Resolve(own, g.Definition, g.User, g.Operator), Governing: g}
}

func (b *Broker) compatibility() policy.Compatibility {
	return policy.Compatibility{Series: b.opt.Compatibility, Extensions: b.Extensions()}
}

// DeliveryLimit is the effective delivery limit, or queue.None.
func (q *Queue) DeliveryLimit() int64 { return q.settings.Load().Config.DeliveryLimit }

// Ignored describes the queue's arguments and policy keys that have no effect.
func (q *Queue) Ignored() []string {
	s := q.settings.Load()
	return s.Ignored(q.arguments(), s.Definition)
}

// PutPolicy makes or replaces the policy of that name in its vhost and applies it at once to what
// exists: queues over a new limit shrink, leases and expiries start. Any goroutine, no lock held.
// Errors: NotFound (the vhost), PreconditionFailed (a cluster node is too old for one of its keys).
func (b *Broker) PutPolicy(d PolicyDef) *Error {
	err := b.requireFormat(dataformat.Federation)
	if err != nil && federates(d.Policy) {
		return refuse(PreconditionFailed, "cannot set policy '%s': %v", d.Name, err)
	}
	if err := b.requireFormat(dataformat.Cleanup); err != nil && d.Policy != nil && policy.SetsCompaction(d.Definition) {
		return refuse(PreconditionFailed, "cannot set policy '%s': %v", d.Name, err)
	}
	if err := b.requireFormat(dataformat.RabbitMQ43); err != nil && d.Policy != nil && d.NeedsFormat10() {
		return refuse(PreconditionFailed, "cannot set policy '%s': %v", d.Name, err)
	}
	if !b.changePolicy(&change{Op: opPutPolicy, VHost: d.VHost, Policy: describe(d)}) {
		return refuse(NotFound, "vhost %s not found", d.VHost)
	}
	if ignored := d.Ignored(); len(ignored) > 0 {
		b.log.Warn("policy has keys without effect", "policy", d.Name, "vhost", d.VHost, "ignored", ignored)
	}
	return nil
}

// DeletePolicy takes a policy away from what it applied to. Error: NotFound.
func (b *Broker) DeletePolicy(vhost, name string, operator bool) *Error {
	if !b.changePolicy(&change{Op: opDeletePolicy, VHost: vhost, Policy: &policyChange{Name: name, Operator: operator}}) {
		return refuse(NotFound, "no policy '%s' in vhost '%s'", name, vhost)
	}
	return nil
}

// changePolicy commits c and reconfigures the vhost's queues. It reports whether anything changed.
func (b *Broker) changePolicy(c *change) bool {
	b.topo.Lock()
	if _, err := b.topo.commit(c); err != nil || !c.changed {
		b.topo.Unlock()
		return false
	}
	v := b.topo.vhosts[c.VHost]
	b.topo.Unlock()
	b.applyPolicy(v, c.Policy)
	b.federationChanged()
	return true
}

// applyPolicy reconfigures the exchanges and queues that a changed policy affects. No lock is held.
func (b *Broker) applyPolicy(v *VHost, c *policyChange) {
	var exchanges []*Exchange
	var governing []Governing
	var queues []*Queue
	b.topo.RLock()
	reading := &pacer{lock: b.topo.RLocker()}
	for _, x := range v.exchanges {
		exchanges = append(exchanges, x)
		governing = append(governing, x.governing)
		reading.count()
	}
	for _, q := range v.queues {
		queues = append(queues, q)
		reading.count()
	}
	b.topo.RUnlock()

	var p pacer
	for i, x := range exchanges {
		if c.affects(b, &governing[i], policy.Exchanges, x.Name) {
			b.topo.Lock()
			if v.exchanges[x.Name] == x {
				b.topo.governExchange(v, x)
			}
			b.topo.Unlock()
		}
		p.count()
	}
	for _, q := range queues {
		s := q.settings.Load()
		if c.affects(b, &s.Governing, policy.Target(s.Type), q.name) {
			q.applyPolicies(v)
		}
		p.count()
	}
}

// affects reports whether the change can alter the policies of an object. It tests only the
// changed pattern: a policy that neither matches nor applied before has no influence.
func (c *policyChange) affects(b *Broker, g *Governing, t policy.Target, name string) bool {
	applied := g.User
	if c.Operator {
		applied = g.Operator
	}
	undecided := g.User == nil && g.Operator == nil && len(g.Definition) > 0 // a pattern timed out
	if undecided || applied != nil && applied.Name == c.Name {
		return true
	}
	if c.compiled == nil {
		return false
	}
	match, timeout := policy.Select([]*policy.Policy{c.compiled}, t, name, b.Extensions())
	return match != nil || timeout != nil
}

// replace replaces or adds the named policy, or deletes it if with is nil.
func (p *policies) replace(name string, operator bool, with *policy.Policy) (changed bool) {
	list := p.of(operator)
	n := len(*list)
	*list = slices.DeleteFunc(slices.Clone(*list), func(p *policy.Policy) bool { return p.Name == name })
	if with != nil {
		*list = append(*list, with)
	}
	return with != nil || len(*list) < n
}

// Policies lists all policies and operator policies.
func (b *Broker) Policies() (list []PolicyDef) {
	b.topo.RLock()
	defer b.topo.RUnlock()
	return b.listPolicies()
}

// Policy returns nil if the vhost has no policy with that name.
func (b *Broker) Policy(vhost, name string, operator bool) *policy.Policy {
	b.topo.RLock()
	defer b.topo.RUnlock()
	if v := b.topo.vhosts[vhost]; v != nil {
		for _, p := range *v.policies.of(operator) {
			if p.Name == name {
				return p
			}
		}
	}
	return nil
}

// listPolicies is Policies. topo locked.
func (b *Broker) listPolicies() (list []PolicyDef) {
	for name, v := range b.topo.vhosts {
		for _, p := range v.policies.user {
			list = append(list, PolicyDef{name, false, p})
		}
		for _, p := range v.policies.operator {
			list = append(list, PolicyDef{name, true, p})
		}
	}
	return list
}

// applyPolicies gives q the settings of its vhost's current policies. No lock is held.
func (q *Queue) applyPolicies(v *VHost) {
	t := q.b.newTurn()
	defer t.free()
	q.b.topo.RLock() // so that the last of several concurrent changes wins
	defer q.b.topo.RUnlock()
	q.reconfigure(t, v.policies.settle(q))
}

// reconfigure applies new settings at once.
func (q *Queue) reconfigure(t *turn, e *effective) {
	q.mu.Lock()
	old := q.settings.Swap(e)
	changed := old.Config != e.Config && !q.deleted
	if old.ConsumerTimeout != e.ConsumerTimeout {
		q.b.timeouts.note(e.ConsumerTimeout)
		q.b.timeouts.changed.Store(true)
	}
	q.rewindow(e.Dedup, t.now)
	if q.IsStream() {
		q.configureStream(q.arguments(), q.ownSettings())
	}
	if changed {
		q.used.Store(t.mono) // its lease begins anew, as in RabbitMQ
		q.sm.Reconfigure(e.Config, t.now, &t.fx)
		q.apply(t)
		q.dispatch(t)
	}
	q.mu.Unlock()
	if changed && old.Config.Expires != e.Config.Expires && e.Config.Expires != queue.None {
		q.b.timers.lease(q, e.Config.Expires)
	}
}
