package broker

import (
	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/internal/private"
)

// governing returns the policies that apply to one object. The topology lock must be held.
func (v *VHost) governing(b *Broker, t policy.Target, name string) Governing {
	g, err := v.policies.Select(t, name, b.Extensions())
	if err != nil {
		b.log.Error("cannot match policy; no policy applies to this object until the pattern is simplified", "vhost", v.name, "name", name, "error", err)
	}
	return g
}

type effective = catalog.Effective

func (v *VHost) settingsOf(q *Queue) *effective { return v.resolve(q, q.ownSettings()) }

func (v *VHost) resolve(q *Queue, own *policy.Settings) *effective {
	return newEffective(q.b, own, v.governing(q.b, policy.Target(own.Type), q.name))
}

func newEffective(b *Broker, own *policy.Settings, g Governing) *effective {
	s := &effective{Settings: b.compatibility().Resolve(own, g.Definition, g.User, g.Operator), Governing: g}
	// At-least-once promises to keep every dead letter.
	s.Config.SuspectsYield = b.opt.OversizedMessages != OversizedKeep && !s.AtLeastOnce()
	return s
}

func (b *Broker) compatibility() policy.Compatibility {
	c := policy.Compatibility{Series: b.opt.Compatibility, Extensions: b.Extensions(), LegacyDeduplication: b.LegacyDeduplication()}
	private.Of(&c).SetIgnoreWorkQueueArguments(b.opt.Rules.ignoreWorkQueueArguments)
	return c
}

// DeliveryLimit is the effective delivery limit, or queue.None.
func (q *Queue) DeliveryLimit() int64 { return q.settings.Load().Config.DeliveryLimit }

// Ignored describes the queue's arguments and policy keys that have no effect.
func (q *Queue) Ignored() []string {
	s := q.settings.Load()
	ignored := s.Ignored(q.arguments(), s.Definition)
	if q.IsStream() {
		return append(ignored, q.stream.Ignored()...)
	}
	if s.KeepAcknowledged > 0 && !q.b.trash.enabled() { // an import must not stop a start
		ignored = append(ignored, "keep-acknowledged (the trash is off)")
	}
	return ignored
}

// PutPolicy makes or replaces the policy of that name in its vhost and applies it at once to what
// exists: queues over a new limit shrink, leases and expiries start. Any goroutine, no lock held.
// Errors: those of PolicyUpdate.Put and Commit.
func (b *Broker) PutPolicy(d PolicyDef) *Error {
	u := NewPolicyUpdate(b)
	if e := u.Put(d); e != nil {
		return e
	}
	return u.Run(nil)
}

// DeletePolicy takes a policy away from what it applied to. Error: NotFound.
func (b *Broker) DeletePolicy(vhost, name string, operator bool) *Error {
	u := NewPolicyUpdate(b)
	if e := u.Delete(vhost, name, operator); e != nil {
		return e
	}
	return u.Run(nil)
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
		return v.policies.Find(name, operator)
	}
	return nil
}

// listPolicies is Policies. topo locked.
func (b *Broker) listPolicies() (list []PolicyDef) {
	for name, v := range b.topo.vhosts {
		list = v.policies.AppendDefs(list, name)
	}
	return list
}

// applyPolicies gives q the settings of its vhost's current policies. No lock is held.
func (q *Queue) applyPolicies(v *VHost) { q.adoptPolicies(v, false) }

// adoptPolicies is applyPolicies. With postponeTrim, a queue that would shrink gets all other settings,
// and applyPolicies must follow.
func (q *Queue) adoptPolicies(v *VHost, postponeTrim bool) (postponed bool) {
	t := q.b.newTurn()
	defer t.free()
	q.b.topo.RLock() // so that the last of several concurrent changes wins
	defer q.b.topo.RUnlock()
	s := v.settingsOf(q)
	postponed = postponeTrim && q.shrinks(s)
	if postponed {
		s = s.Untrimmed()
	}
	q.reconfigure(t, s)
	return postponed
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
	q.keepsAcks = e.KeepAcknowledged > 0
	if old.KeepAcknowledged != e.KeepAcknowledged {
		q.b.trash.expectExpiry(t.now)
	}
	if changed || old.DeadLetterExchange != nil && e.DeadLetterExchange == nil {
		q.protect()
	}
	q.rewindow(e.Dedup, t.now)
	if q.IsStream() {
		q.configureStream(q.arguments(), q.ownSettings())
	}
	relimited := old.Limits != e.Limits && !q.deleted
	if relimited {
		q.sm.SetLimits(e.Limits, q.b.startedAt)
	}
	if changed {
		q.used.Store(t.mono) // its lease begins anew, as in RabbitMQ
		q.sm.Reconfigure(e.Config, t.now, &t.fx)
		q.apply(t)
	}
	switched := q.configureEarly(e) && !q.deleted
	if changed || relimited || switched {
		q.dispatch(t)
	}
	q.mu.Unlock()
	if changed && old.Config.Expires != e.Config.Expires && e.Config.Expires != queue.None {
		q.b.timers.lease(q, e.Config.Expires)
	}
}
