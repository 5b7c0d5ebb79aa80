package broker

import (
	"runtime"
	"slices"

	"github.com/firemq/firemq/broker/internal/forecast"
	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/queue"
)

// outlook extends a forecast, in which time stands still, to the messages of a vhost that timers will
// pass to other queues. It reads no message and simulates no timer. A message is therefore lost only
// if no route remains, and at risk if anything on its way changes. No lock is held for its methods.
type outlook struct {
	b      *Broker
	vhost  string
	change *routeChange
	f      *forecast.Forecast

	reached map[deadLetterRoute]reach // after the change
	keyless map[string]bool           // the exchanges behind which the key does not matter
	inflows map[*Queue]inflow         // nil until inflowOf needs it
}

// reach is the result of routeChange.follow.
type reach struct {
	route  deadLetterRoute // without its key, if that does not matter
	cut    bool
	queues []*Queue
}

// inflow has upper bounds for the messages that timers will bring to a queue.
type inflow struct {
	arriving int
	passing  int // the part that the queue can dead-letter in turn
}

func (b *Broker) newOutlook(f *forecast.Forecast, vhost string, change *routeChange) *outlook {
	return &outlook{b: b, vhost: vhost, change: change, f: f, reached: map[deadLetterRoute]reach{}, keyless: map[string]bool{}}
}

// addTo adds the effects on queues to the forecast, which must have all others, and those on
// federation links to r.
func (o *outlook) addTo(r *Review) {
	today := o.b.newOutlook(forecast.New(o.b.opt.Now()), o.vhost, new(routeChange))
	var pace pacer
	for _, q := range o.b.queuesOf(o.vhost) {
		pace.count()
		if o.change.deletes(q.name) {
			continue
		}
		o.checkRoute(q, today)
		if source := (forecastSource{q}); o.f.EndangersArrivals(source) {
			o.f.Of(source).ExpectArrivals(o.inflowOf(q).arriving)
		}
	}
	o.addLinks(r)
	o.addShovels(r)
}

func (o *outlook) settingsOf(q *Queue) *effective { return o.f.SettingsOf(forecastSource{q}) }

// reachOf follows a route after the change. One walk serves all queues that share the route.
func (o *outlook) reachOf(route deadLetterRoute) reach {
	if route.hasKey && o.keyless[route.exchange] {
		route = routeThrough(route.exchange)
	}
	found, known := o.reached[route]
	if known {
		return found
	}
	all := o.change.follow(o.b, o.vhost, route)
	if route.hasKey && !all.keyMatters {
		o.keyless[route.exchange] = true
		route = routeThrough(route.exchange)
	}
	found = reach{route: route, cut: all.cut}
	for name := range all.remaining {
		if q, exists := o.b.Queue(o.vhost, name); exists {
			found.queues = append(found.queues, q)
		}
	}
	o.reached[route] = found
	return found
}

// removes reports whether a message can leave the queue without a client.
func (o *outlook) removes(q *Queue) bool {
	s := o.settingsOf(q)
	return q.isBounded(s) || q.isLimitedStream() || s.Config.MessageTTL != queue.None || s.Config.Expires != queue.None
}

// checkRoute reports the messages that a queue will dead-letter, if their route changes.
func (o *outlook) checkRoute(q *Queue, today *outlook) {
	old, s := today.settingsOf(q), o.settingsOf(q)
	after := o.reachOf(routeOf(s))
	if !after.cut && routeOf(old) == routeOf(s) && (s.AtLeastOnce() || !old.AtLeastOnce()) {
		return
	}
	doomedAnyway := len(today.reachOf(routeOf(old)).queues) == 0 && !old.AtLeastOnce()
	if doomedAnyway && !slices.ContainsFunc(after.queues, o.removes) {
		return
	}
	expiring, others := o.leaving(q)
	others += o.inflowOf(q).passing
	if expiring.Total()+others == 0 {
		return
	}
	p := o.f.Of(forecastSource{q})
	mayArrive := len(after.queues) > 0 || s.AtLeastOnce() || o.change.declares && s.DeadLetterExchange != nil
	if mayArrive {
		others += expiring.Total()
	} else if expiring.Total() > 0 {
		p.Lost.Add(expiring)
		p.Note("No dead-letter queue remains for %s that will expire.", inventory.Messages(expiring.Total()))
	}
	p.Warn(others, "Its dead-letter route changes, which puts up to %s at risk.")
}

// leaving counts the messages of a queue that will expire, and the others that timers can remove.
func (o *outlook) leaving(q *Queue) (expiring Inventory, others int) {
	held := q.Contents().Messages
	if q.role != roleQueue {
		return expiring, held[inventory.Held]
	}
	done := o.f.Outcome(forecastSource{q})
	expiring = q.countExpiring()
	// The action may remove some of them at once, and the forecast has counted those.
	expiring[inventory.Ready] = max(0, min(expiring[inventory.Ready], held[inventory.Ready]-done.Removed))
	others = held[inventory.DeadLetters] + held[inventory.InTransit] - done.Retained
	if o.removes(q) {
		others += done.Added + held[inventory.Delayed] - expiring[inventory.Delayed]
	}
	return expiring, max(others, 0)
}

// expiryPage is the number of entries that countExpiring reads under one lock.
const expiryPage = 1024

// countExpiring must look at the entries, because a TTL can come from a publisher or a former policy.
func (q *Queue) countExpiring() (n Inventory) {
	if q.b.ExpiryDisabled() {
		return n
	}
	var page []queue.Entry
	held := q.Contents().Messages.Total()
	for _, at := range []queue.Place{queue.Before(false), queue.Before(true)} {
		for left, more := held, true; more && left > 0; left -= len(page) { // publishers could outrun the scan
			page = page[:0]
			q.mu.Lock()
			more = !q.deleted && q.sm.Browse(&at, expiryPage, &page)
			q.mu.Unlock()
			for i := range page {
				switch e := &page[i]; {
				case e.Expiry == 0:
				case !at.Delayed:
					n[inventory.Ready]++
				case e.Retried:
					n[inventory.Retrying]++
				default:
					n[inventory.Delayed]++
				}
			}
			runtime.Gosched() // lets the queue's clients have the lock
		}
	}
	return n
}

func (o *outlook) inflowOf(target *Queue) inflow {
	if o.inflows != nil {
		return o.inflows[target]
	}
	waiting := map[deadLetterRoute]inflow{}
	for _, q := range append(o.b.holders(o.vhost), o.b.queuesOf(o.vhost)...) {
		route := o.reachOf(routeOf(o.settingsOf(q))).route
		if !route.exists || o.change.deletes(q.name) {
			continue
		}
		expiring, others := o.leaving(q)
		sum := waiting[route]
		sum.arriving += expiring.Total() + others
		if q.role == roleHolder { // unlike a dead letter, a held message keeps its own TTL
			sum.passing += others
		}
		if sum.arriving > 0 {
			waiting[route] = sum
		}
	}
	o.inflows = map[*Queue]inflow{}
	for route, n := range waiting {
		for q := range o.downstream(route, n.passing > 0) {
			sum := o.inflows[q]
			sum.arriving += n.arriving
			if o.removes(q) {
				sum.passing += n.arriving
			} else {
				sum.passing += n.passing
			}
			o.inflows[q] = sum
		}
	}
	return o.inflows[target]
}

// downstream returns the queues that the messages of a route can reach without a client.
func (o *outlook) downstream(first deadLetterRoute, ownTTL bool) map[*Queue]bool {
	queues := map[*Queue]bool{}
	seen := map[deadLetterRoute]bool{first: true}
	for pending := []deadLetterRoute{first}; len(pending) > 0; pending = pending[1:] {
		for _, q := range o.reachOf(pending[0]).queues {
			queues[q] = true
			next := o.reachOf(routeOf(o.settingsOf(q))).route
			if !seen[next] && (o.removes(q) || ownTTL && pending[0] == first) {
				seen[next] = true
				pending = append(pending, next)
			}
		}
	}
	return queues
}
