package broker

import (
	"slices"

	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/route"
)

// The broker's part of federation: which objects a policy federates, and the changes that their
// links follow. The links themselves are AMQP clients outside the broker.

// Federated is an exchange or a queue whose policy selects upstreams. Two values are equal if they
// describe the same object under the same selection.
type Federated struct {
	VHost, Name string
	Policy      string // the policy's name
	Key, Value  string // see policy.Federation

	b        *Broker
	exchange *liveExchange // nil for a queue
	queue    *Queue
}

// Federated lists the federated exchanges and queues in no particular order.
func (b *Broker) Federated() (list []Federated) {
	b.topo.RLock()
	defer b.topo.RUnlock()
	// An object that changes between two steps may be listed twice. Its change causes another call.
	steps := &pacer{lock: b.topo.RLocker()}
	for _, v := range b.topo.vhosts {
		if !slices.ContainsFunc(v.policies.User, federates) {
			continue
		}
		for _, x := range v.exchanges {
			if x.federated() {
				list = append(list, Federated{VHost: v.name, Name: x.Name, b: b, exchange: x}.under(x.governing.User))
			}
			steps.count()
		}
		for _, q := range v.queues {
			p := q.federatingPolicy()
			if p != nil {
				list = append(list, Federated{VHost: v.name, Name: q.name, b: b, queue: q}.under(p))
			}
			steps.count()
		}
	}
	return list
}

func (f Federated) under(p *policy.Policy) Federated {
	f.Policy = p.Name
	f.Key, f.Value = policy.Federation(p.Definition)
	return f
}

func federates(p *policy.Policy) bool {
	if p == nil {
		return false
	}
	key, _ := policy.Federation(p.Definition)
	return key != ""
}

// federated excludes internal exchanges, which include those of other brokers' links. The topology
// lock is held.
func (x *liveExchange) federated() bool { return !x.Internal && federates(x.governing.User) }

// federatingPolicy returns nil unless q is federated. A stream never is: its consumers read the same
// messages, so none of them creates a demand for more.
func (q *Queue) federatingPolicy() *policy.Policy {
	s := q.settings.Load()
	if s == nil || !federates(s.User) || q.IsStream() {
		return nil
	}
	_, internal := q.arguments().Get(policy.InternalPurpose)
	if internal {
		return nil
	}
	return s.User
}

// IsQueue reports whether f is a queue rather than an exchange.
func (f Federated) IsQueue() bool { return f.queue != nil }

// Exchange returns the declaration of a federated exchange.
func (f Federated) Exchange() ExchangeDeclare {
	x := f.exchange
	return ExchangeDeclare{Name: x.Name, Type: x.Type, Durable: x.Durable, AutoDelete: x.AutoDelete, Args: x.Args}
}

// Queue returns the declaration of a federated queue.
func (f Federated) Queue() QueueDeclare {
	q := f.queue
	return QueueDeclare{Name: q.name, Durable: q.declared, AutoDelete: q.autoDelete, Args: q.arguments()}
}

// bindingWatcher follows the bindings of an exchange.
type bindingWatcher struct {
	watch func(r route.Binding, added bool) // called under the topology lock
	// cascades had started before the watch. It has never seen the bindings that they remove.
	cascades uint64
}

// WatchBindings reports the bindings of a federated exchange, and then every change until stop is
// called. watch runs under the topology lock, so it must not block or call the broker.
func (f Federated) WatchBindings(watch func(r route.Binding, added bool)) (stop func()) {
	t := &f.b.topo
	t.Lock()
	defer t.Unlock()
	w := &bindingWatcher{watch, f.b.cascades.started}
	f.b.routes.BindingsFrom(f.VHost, f.Name, func(r route.Binding) bool {
		watch(r, true)
		return true
	})
	f.exchange.watchers = append(f.exchange.watchers, w)
	return func() {
		t.Lock()
		defer t.Unlock()
		f.exchange.watchers = without(f.exchange.watchers, w)
	}
}

func without[T comparable](list []T, item T) []T {
	return slices.DeleteFunc(list, func(other T) bool { return other == item })
}

// notifyFederation reports a change that has been applied.
func (t *topology) notifyFederation(c *change) {
	if !c.Local.changed {
		return
	}
	for _, r := range c.Local.unbound {
		t.notifyWatchers(c, r, false)
	}
	if c.Op == catalog.OpBind {
		t.notifyWatchers(c, *c.Binding, true)
	}
	v := t.vhosts[c.VHost]
	switch c.Op {
	case catalog.OpDeclareQueue:
		if c.Local.queue.federatingPolicy() != nil {
			t.b.federationChanged()
		}
	case catalog.OpDeleteQueue:
		if c.Local.removed[0].federatingPolicy() != nil {
			t.b.federationChanged()
		}
	case catalog.OpGlobal, catalog.OpDeleteVHost: // a global parameter may be the cluster name
		t.b.federationChanged()
	case catalog.OpDeclareExchange, catalog.OpDeleteExchange:
		if slices.ContainsFunc(v.policies.User, federates) {
			t.b.federationChanged()
		}
	}
}

func (t *topology) notifyWatchers(c *change, r route.Binding, added bool) {
	source := t.vhosts[r.VHost].exchanges[r.Source]
	if source == nil {
		return
	}
	for _, w := range source.watchers {
		if c.Local.cascade == 0 || c.Local.cascade > w.cascades {
			w.watch(r, added)
		}
	}
}

func (b *Broker) federationChanged() {
	if b.opt.OnFederation != nil {
		b.opt.OnFederation()
	}
}

// demand is whether a federated queue wants messages from its upstreams. Queue.mu guards it.
type demand struct {
	wanted   bool
	watchers []*func(wanted bool)
}

// WatchDemand reports whether a federated queue has a consumer that waits for a message, now and at
// every change until stop is called. Consumers with a negative priority do not count: they are the
// links of other brokers, which would otherwise pass messages around in a circle. watch runs under
// the queue's lock, so it must not block or call the broker.
func (f Federated) WatchDemand(watch func(wanted bool)) (stop func()) {
	q := f.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.watched {
		q.watched = true
		q.demand = &demand{wanted: q.sm.HasTaker(0)}
	}
	q.demand.watchers = append(q.demand.watchers, &watch)
	watch(q.demand.wanted)
	return func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.demand.watchers = without(q.demand.watchers, &watch)
		q.watched = len(q.demand.watchers) > 0
	}
}

// updateDemand follows a dispatch. Lock held.
func (q *Queue) updateDemand() {
	if !q.watched || q.demand.wanted == q.sm.HasTaker(0) {
		return
	}
	q.demand.wanted = !q.demand.wanted
	for _, watch := range q.demand.watchers {
		(*watch)(q.demand.wanted)
	}
}
