package forecast

import (
	"runtime"
	"slices"

	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/queue"
)

// Outlook extends a forecast, in which time stands still, to the messages of a vhost that timers will
// pass to other queues. It reads no message and simulates no timer. A message is therefore lost only
// if no route remains, and at risk if anything on its way changes.
type Outlook struct {
	*Routes
	f       *Forecast
	inflows map[Source]inflow // nil until inflowOf needs it
}

// inflow has upper bounds for the messages that timers will bring to a queue.
type inflow struct {
	arriving int
	passing  int // the part that the queue can dead-letter in turn
}

// Outlook returns the outlook for the vhost of the routes.
func (f *Forecast) Outlook(r *Routes) *Outlook { return &Outlook{Routes: r, f: f} }

// queuesPerYield is the number of queues after which AddEffects lets event loops run.
const queuesPerYield = 256

// AddEffects adds the later effects on queues to the forecast, which must have all others.
func (o *Outlook) AddEffects() {
	today := NewRoutes(o.topology, Change{})
	for i, q := range o.topology.Queues() {
		if (i+1)%queuesPerYield == 0 {
			runtime.Gosched()
		}
		if o.deletes(q.Object().Name) {
			continue
		}
		o.checkRoute(q, today)
		if o.f.endangersArrivals(q) {
			o.f.Of(q).expectArrivals(o.Arriving(q))
		}
	}
}

// Arriving returns an upper bound for the messages that timers will bring to a queue.
func (o *Outlook) Arriving(q Source) int { return o.inflowOf(q).arriving }

// Endangers reports whether the action changes anything on the way of an exchange's new messages.
func (o *Outlook) Endangers(exchange string) bool {
	route := routeThrough(exchange)
	for q := range o.downstream(route, true) {
		next := routeOf(o.f.SettingsOf(q))
		if o.f.endangersArrivals(q) || next != routeOf(q.Settings()) || o.reachOf(next).cut {
			return true
		}
	}
	return o.reachOf(route).cut
}

// removes reports whether a message can leave the queue without a client.
func (o *Outlook) removes(q Source) bool {
	s := o.f.SettingsOf(q)
	return Bounded(q, s) || q.IsLimitedStream() || s.Config.MessageTTL != queue.None || s.Config.Expires != queue.None
}

// checkRoute reports the messages that a queue will dead-letter, if their route changes.
func (o *Outlook) checkRoute(q Source, today *Routes) {
	old, s := q.Settings(), o.f.SettingsOf(q)
	after := o.reachOf(routeOf(s))
	if !after.cut && routeOf(old) == routeOf(s) && (s.AtLeastOnce() || !old.AtLeastOnce()) {
		return
	}
	doomedAnyway := len(today.reachOf(routeOf(old)).queues) == 0 && !old.AtLeastOnce()
	if doomedAnyway && !slices.ContainsFunc(after.queues, o.removes) {
		return
	}
	expiring, others := o.leaving(q)
	in := o.inflowOf(q)
	others += in.passing + displaced(q, &s.Config, in.arriving)
	if expiring.Total()+others == 0 {
		return
	}
	p := o.f.Of(q)
	mayArrive := len(after.queues) > 0 || s.AtLeastOnce() || o.change.Declares && s.DeadLetterExchange != nil
	if mayArrive {
		others += expiring.Total()
	} else if expiring.Total() > 0 {
		p.Lost.Add(expiring)
		p.Note("No dead-letter queue remains for %s that will expire.", inventory.Messages(expiring.Total()))
	}
	p.Warn(others, "Its dead-letter route changes, which puts up to %s at risk.")
}

// leaving counts the messages of a queue that will expire, and the others that timers can remove.
func (o *Outlook) leaving(q Source) (expiring inventory.Inventory, others int) {
	held := q.Contents().Messages
	if q.Object().Kind != inventory.Queue {
		return expiring, held[inventory.Held]
	}
	done := o.f.progressOf(q)
	expiring = o.countExpiring(q)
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
func (o *Outlook) countExpiring(q Source) (n inventory.Inventory) {
	if o.topology.ExpiryDisabled() {
		return n
	}
	var page []queue.Entry
	held := q.Contents().Messages.Total()
	for _, at := range []queue.Place{queue.Before(false), queue.Before(true)} {
		for left, more := held, true; more && left > 0; left -= len(page) { // publishers could outrun the scan
			page = page[:0]
			sm := q.LockState()
			more = !q.Deleted() && sm.Browse(&at, expiryPage, &page)
			q.UnlockState()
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

func (o *Outlook) inflowOf(target Source) inflow {
	if o.inflows != nil {
		return o.inflows[target]
	}
	waiting := map[deadLetterRoute]inflow{}
	for _, q := range append(o.topology.Holders(), o.topology.Queues()...) {
		route := o.reachOf(routeOf(o.f.SettingsOf(q))).route
		isHolder := q.Object().Kind == inventory.Exchange // it has the name of its exchange
		if !route.exists || !isHolder && o.deletes(q.Object().Name) {
			continue
		}
		expiring, others := o.leaving(q)
		sum := waiting[route]
		sum.arriving += expiring.Total() + others
		if isHolder { // unlike a dead letter, a held message keeps its own TTL
			sum.passing += others
		}
		if sum.arriving > 0 {
			waiting[route] = sum
		}
	}
	o.inflows = map[Source]inflow{}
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
func (o *Outlook) downstream(first deadLetterRoute, ownTTL bool) map[Source]bool {
	queues := map[Source]bool{}
	seen := map[deadLetterRoute]bool{first: true}
	for pending := []deadLetterRoute{first}; len(pending) > 0; pending = pending[1:] {
		for _, q := range o.reachOf(pending[0]).queues {
			queues[q] = true
			next := o.reachOf(routeOf(o.f.SettingsOf(q))).route
			if !seen[next] && (o.removes(q) || ownTTL && pending[0] == first) {
				seen[next] = true
				pending = append(pending, next)
			}
		}
	}
	return queues
}
