package broker

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/route"
)

// Review submits the effects of the update. Errors: those of Review.Approve.
func (u *PolicyUpdate) Review(r *Review) *Error {
	if !r.canStop() {
		return nil
	}
	r.update = u
	f := newForecast(u.b)
	for v, changes := range u.existingVHosts {
		f.rerouted = slices.ContainsFunc(u.Bindings, func(b route.Binding) bool { return b.VHost == v.name && !u.b.routes.Has(b) })
		f.changePolicies(r, v, changes)
	}
	f.report(r)
	return r.Approve()
}

func (f *forecast) changePolicies(r *Review, v *VHost, changes []*catalog.PolicyChange) {
	f.b.topo.RLock()
	future := &VHost{name: v.name, policies: v.policies}
	f.b.topo.RUnlock()
	for _, c := range changes {
		future.policies.Apply(c)
	}
	exchanges, queues := f.b.affectedBy(v, changes)
	f.changeExchanges(r, future, exchanges)
	feeders := sync.OnceValue(func() []*Queue { return f.b.withWaitingMessages(v.name) })
	var pace pacer
	for _, q := range queues { // all first, because one can be the dead-letter queue of another
		f.settings[q] = future.settingsOf(q)
		if !samePolicies(&q.settings.Load().Governing, &f.settings[q].Governing) && q.shrinks(f.settings[q]) {
			f.untrimmed[q] = true
		}
		pace.count()
	}
	for _, q := range queues {
		if old := q.settings.Load(); !samePolicies(&old.Governing, &f.settings[q].Governing) {
			f.of(q).reconfigure(old, feeders)
		}
		pace.count()
	}
}

func (f *forecast) changeExchanges(r *Review, future *VHost, exchanges []ExchangeRef) {
	change, effects := routeChange{alternates: map[string]string{}}, map[string]Effect{}
	var pace pacer
	for _, x := range exchanges {
		before, after := x.View(), future.governing(f.b, policy.Exchanges, x.Name())
		if !samePolicies(&before.Governing, &after) {
			e := Effect{Object: Object{Kind: inventory.Exchange, VHost: future.name, Name: x.Name()}}
			notePolicies(&e, &before.Governing, &after)
			effects[e.Name] = e
		}
		if alternate := policy.Alternate(x.x.alternate, after.Definition); alternate != before.Alternate {
			change.alternates[x.Name()] = alternate
			f.rerouted = true
		}
		pace.count()
	}
	for _, q := range f.b.holders(future.name) {
		if e, affected := change.effectOn(q); affected {
			e.Notes = append(e.Notes, effects[e.Name].Notes...)
			effects[e.Name] = e
		}
	}
	for _, name := range slices.Sorted(maps.Keys(effects)) {
		r.Add(effects[name])
	}
}

// withWaitingMessages lists the holders and queues with messages that are meant for another queue.
func (b *Broker) withWaitingMessages(vhost string) []*Queue {
	return slices.DeleteFunc(append(b.holders(vhost), b.queuesOf(vhost)...), func(q *Queue) bool {
		held := q.Contents().Messages
		return held[inventory.Held]+held[inventory.DeadLetters] == 0
	})
}

func samePolicies(a, b *Governing) bool { return a.User == b.User && a.Operator == b.Operator }

func notePolicies(e *Effect, before, after *Governing) {
	note := func(kind string, before, after *policy.Policy) {
		switch {
		case before == after:
		case after == nil:
			e.Note("%s '%s' no longer applies.", kind, before.Name)
		case before == nil || before.Name == after.Name:
			e.Note("%s '%s' applies.", kind, after.Name)
		default:
			e.Note("%s '%s' takes over from '%s'.", kind, after.Name, before.Name)
		}
	}
	note("Policy", before.User, after.User)
	note("Operator policy", before.Operator, after.Operator)
}

// reconfigure computes the effect of the queue's new policies.
func (p *queueForecast) reconfigure(old *effective, feeders func() []*Queue) {
	q, s := p.q, p.settings
	notePolicies(&p.Effect, &old.Governing, &s.Governing)
	held := q.Contents().Messages
	if q.IsStream() {
		settings, lost := q.stream.Preview(s.User, s.Operator)
		p.Lost[inventory.Stored] += lost
		if settings.Compacts && !q.stream.Settings().Compacts {
			p.AtRisk = held.Total() - lost
			p.Note("Compaction will keep only the newest message of each key among %s.", inventory.Messages(p.AtRisk))
		}
		return
	}
	if p.f.untrimmed[q] {
		p.startTrial()
		p.trial.Reconfigure(s.Config, p.remove)
	}
	// Retained dead letters get one last attempt under the new settings.
	switch n := held[inventory.DeadLetters]; {
	case old.DeadLetterExchange == nil: // they are oversized, and report counts those that lose their space
	case s.DeadLetterExchange == nil:
		p.Lost[inventory.DeadLetters] = n
	case old.AtLeastOnce() && !s.AtLeastOnce():
		p.Lost[inventory.DeadLetters] = n
		p.Uncertain += n
	}
	remaining := held.Total() - p.Lost.Total() - p.DeadLettered
	if lowered(old.Config.Expires, s.Config.Expires) {
		p.warn(remaining, "It will be deleted with %s once it is unused for %d ms.", s.Config.Expires)
	}
	if lowered(old.Config.DeliveryLimit, s.Config.DeliveryLimit) {
		p.warn(remaining, "For its %s, earlier deliveries count toward the new delivery limit of %d.", s.Config.DeliveryLimit)
	}
	if dropsSooner(&old.Config, &s.Config) {
		later := held[inventory.Delayed] + held[inventory.Retrying] + held[inventory.Unacked]
		later += p.receiveWaiting(feeders(), old.Config.Overflow != queue.DropHead && s.Config.Overflow == queue.DropHead)
		p.warn(later, "The limit can drop more later, because up to %s can still become ready or arrive from other objects.")
	}
}

func lowered(before, after int64) bool { return after >= 0 && (before < 0 || after < before) }

func dropsSooner(old, cfg *queue.Config) bool {
	tighter := old.Overflow != queue.DropHead || lowered(old.MaxLength, cfg.MaxLength) || lowered(old.MaxBytes, cfg.MaxBytes)
	return cfg.Overflow == queue.DropHead && cfg.Bounded() && tighter || cfg.MessageTTL == 0 && old.MessageTTL != 0
}

// warn notes that n messages are at risk. Their number is the first argument of format.
func (p *queueForecast) warn(n int, format string, args ...any) {
	if n > 0 {
		p.AtRisk = max(p.AtRisk, n)
		p.Note(format, append([]any{inventory.Messages(n)}, args...)...)
	}
}

// receiveWaiting returns the number of messages that other objects may pass to the queue later. If it
// stops rejecting publishes, those that they retain arrive at once instead.
func (p *queueForecast) receiveWaiting(feeders []*Queue, unblocks bool) (later int) {
	for _, q := range feeders {
		if !p.f.feeds(q, cmp.Or(p.f.settings[q], q.settings.Load()), p.q) {
			continue
		}
		counts, held := q.Counts(), q.Contents().Messages
		later += held[inventory.Held] + held[inventory.DeadLetters]
		for i := 0; unblocks && i < counts.DeadLetters; i++ {
			p.enqueue(new(message.Attributes), int(counts.DeadLetterBytes)/counts.DeadLetters, queue.Source{})
			later--
		}
	}
	return later
}
