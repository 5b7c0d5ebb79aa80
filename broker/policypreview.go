package broker

import (
	"maps"
	"slices"
	"sync"

	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/internal/forecast"
	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/route"
)

// Review submits the effects of the update. Errors: those of Review.Approve.
func (u *PolicyUpdate) Review(r *Review) *Error {
	u.warnOfEndedOrder(r)
	if !r.canStop() {
		return nil
	}
	r.update = u
	f := forecast.New(u.b.opt.Now())
	for v, changes := range u.existingVHosts {
		f.Rerouted = slices.ContainsFunc(u.Bindings, func(b route.Binding) bool { return b.VHost == v.name && !u.b.routes.Has(b) })
		u.previewVHost(f, r, v, changes)
	}
	linksOnly := map[string]bool{}
	for _, p := range u.Parameters {
		if u.changes[p.VHost] == nil && !linksOnly[p.VHost] {
			linksOnly[p.VHost] = true
			r.addStranded(u.b, p.VHost, routeChange{parameters: u.Parameters})
		}
	}
	r.addForecast(f)
	return r.Approve()
}

// afterChanges returns a vhost that has only the future policies of v.
func (u *PolicyUpdate) afterChanges(v *VHost, changes []*catalog.PolicyChange) *VHost {
	u.b.topo.RLock()
	future := &VHost{name: v.name, policies: v.policies}
	u.b.topo.RUnlock()
	for _, c := range changes {
		future.policies.Apply(c)
	}
	return future
}

func (u *PolicyUpdate) previewVHost(f *forecast.Forecast, r *Review, v *VHost, changes []*catalog.PolicyChange) {
	future := u.afterChanges(v, changes)
	exchanges, queues := u.b.affectedBy(v, changes)
	change := &routeChange{alternates: map[string]string{}, declares: u.Imported, policies: future, parameters: u.Parameters}
	u.previewExchanges(f, r, change, exchanges)
	feeders := sync.OnceValue(func() []forecast.Source { return forecastSources(u.b.withWaitingMessages(v.name)) })
	var pace pacer
	for _, q := range queues {
		f.SetPolicies(forecastSource{q}, future.settingsOf(q))
		pace.count()
	}
	for _, q := range queues {
		f.ApplyPolicies(forecastSource{q}, feeders)
		pace.count()
	}
	u.b.newOutlook(f, v.name, change).addTo(r)
}

func (u *PolicyUpdate) previewExchanges(f *forecast.Forecast, r *Review, change *routeChange, exchanges []ExchangeRef) {
	future := change.policies
	effects := map[string]Effect{}
	var pace pacer
	for _, x := range exchanges {
		before, after := x.View(), future.governing(u.b, policy.Exchanges, x.Name())
		if !forecast.SamePolicies(&before.Governing, &after) {
			e := Effect{Object: Object{Kind: inventory.Exchange, VHost: future.name, Name: x.Name()}}
			forecast.NotePolicies(&e, &before.Governing, &after)
			effects[e.Name] = e
		}
		if alternate := policy.Alternate(x.x.alternate, after.Definition); alternate != before.Alternate {
			change.alternates[x.Name()] = alternate
			f.Rerouted = true
		}
		pace.count()
	}
	for _, e := range u.b.routesAfter(future.name, change).StrandedHolders() {
		e.Notes = append(e.Notes, effects[e.Name].Notes...)
		effects[e.Name] = e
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
