package broker

import (
	"cmp"
	"maps"
	"slices"

	"github.com/firemq/firemq/broker/internal/forecast"
	"github.com/firemq/firemq/broker/internal/inventory"
)

// Closing a connection requeues its deliveries, which can exceed a queue's limits, and deletes its
// temporary queues. No lock is held for the functions of this file.

// departure is a forecast.Departure with its causes.
type departure struct {
	*forecast.Departure
	users   []*Conn // the consumers' connections and the owner
	holders []*Conn // the connections with a delivery that has not expired
}

type departureSet map[*Queue]*departure

// guarded returns the number of messages at which a guard stops. A guard ignores the messages of
// temporary queues, because their clients have asked for that lifetime.
func (d *departure) guarded(rule TransferGuard) int {
	if rule == GuardLimits {
		return max(d.Removed, d.Lost)
	}
	return d.Lost
}

func departuresOf(conns []ConnRef) departureSet {
	all := departureSet{}
	for _, c := range conns {
		all.add(c.c)
	}
	return all
}

// guardsClosing reports whether a close has the guard. allowDrops is the caller's choice, or nil.
func (b *Broker) guardsClosing(allowDrops *bool) bool {
	if allowDrops != nil {
		return !*allowDrops
	}
	return b.opt.Rules.guardClosing && b.guardsClients()
}

// AddClosing adds the effects of closing the connections. It returns the number of requeued messages
// at which the broker's TransferGuard stops. The guard applies if allowDrops is false, or if that is
// nil and the broker has Rules.guardClosing.
func (r *Review) AddClosing(b *Broker, conns []ConnRef, allowDrops *bool) (guarded int) {
	deleted := map[string][]string{} // by vhost
	all := departuresOf(conns)
	closing := all.forecast(b)
	r.expired += closing.Expired
	for _, d := range all {
		guarded += d.guarded(b.opt.TransferGuard)
	}
	for _, e := range closing.Effects {
		r.Add(e)
		if e.Deleted {
			deleted[e.VHost] = append(deleted[e.VHost], e.Name)
		}
	}
	for _, vhost := range slices.Sorted(maps.Keys(deleted)) {
		r.addStranded(b, vhost, routeChange{queues: deleted[vhost]})
	}
	effects, _ := r.Effects()
	b.trash.predictUndo(r, effects) // while the temporary queues exist
	if !b.guardsClosing(allowDrops) {
		return 0
	}
	return guarded
}

// closable returns the connections that have no part in the refusal of a close that the review has
// judged. Closing them together passes the guard and MaxLost.
func (r *Review) closable(b *Broker, conns []ConnRef, allowDrops *bool) []ConnRef {
	guards := b.guardsClosing(allowDrops)
	refused := func(d *departure) bool {
		return guards && d.guarded(b.opt.TransferGuard) > 0 || r.MaxLost != nil && d.Lost+d.Contents > 0
	}
	conns = b.withoutCauses(conns, refused)
	rest := Review{MaxLost: r.MaxLost}
	rest.AddClosing(b, conns, allowDrops)
	if rest.Exceeded() { // deleting an empty queue strands the messages that are on their way to it
		conns = b.withoutCauses(conns, func(d *departure) bool { return d.Deletes || refused(d) })
	}
	return conns
}

// withoutCauses omits the connections that cause a refused effect.
func (b *Broker) withoutCauses(conns []ConnRef, refused func(*departure) bool) []ConnRef {
	conns = slices.Clone(conns)
	// A connection that stays can keep an auto-delete queue alive, where the deliveries of the others
	// then overflow. The search therefore repeats, with fewer connections each time.
	for {
		staying := map[*Conn]bool{}
		all := departuresOf(conns)
		all.forecast(b)
		for _, d := range all {
			if !refused(d) {
				continue
			}
			causes := d.holders
			if d.Deletes {
				causes = d.users
			}
			for _, c := range causes {
				staying[c] = true
			}
		}
		if len(staying) == 0 {
			return conns
		}
		conns = slices.DeleteFunc(conns, func(c ConnRef) bool { return staying[c.c] })
	}
}

// AddRevocations adds the risks of a change of permissions. mayCancel judges a consumer; ownBindings
// means that it also needs to read exchanges. Many clients disconnect after a cancellation, so
// everything that closing the connection would lose is at risk.
func (r *Review) AddRevocations(b *Broker, mayCancel func(user, vhost, queue string, ownBindings bool) bool) {
	if !r.canStop() {
		return
	}
	all := departureSet{}
	for _, c := range b.connections() {
		c.mu.Lock()
		consumers := slices.Collect(maps.Keys(c.consumers))
		c.mu.Unlock()
		cancelled := func(k *Consumer) bool {
			return mayCancel(c.User(), c.vhost.name, k.Queue, k.Subscriptions != nil || k.q.exclusive)
		}
		if slices.ContainsFunc(consumers, cancelled) {
			all.add(c)
		}
	}
	outlooks := map[string]*outlook{} // by vhost
	for _, e := range all.forecast(b).Effects {
		risk := Effect{Object: e.Object, AtRisk: e.Lost.Total() + e.AtRisk}
		if e.Deleted {
			if outlooks[e.VHost] == nil {
				outlooks[e.VHost] = b.newOutlook(forecast.New(b.opt.Now()), e.VHost, new(routeChange))
			}
			q, _ := b.Queue(e.VHost, e.Name)
			risk.AtRisk += outlooks[e.VHost].Arriving(forecastSource{q})
			risk.Note("The new permissions can cancel its consumers, which deletes it and loses up to %s.", inventory.Messages(risk.AtRisk))
		} else {
			risk.Note("The new permissions can cancel consumers, and it can then drop %s.", inventory.Messages(risk.AtRisk))
		}
		if risk.AtRisk > 0 {
			r.Add(risk)
		}
	}
}

func (all departureSet) of(q *Queue) *departure {
	if all[q] == nil {
		all[q] = &departure{Departure: forecast.NewDeparture(forecastSource{q}, q.b.ExpiryDisabled())}
	}
	return all[q]
}

func (all departureSet) add(c *Conn) {
	c.mu.Lock()
	for k := range c.consumers {
		d := all.of(k.q)
		d.Consumers++
		d.users = append(d.users, c)
	}
	for q := range c.exclusive {
		d := all.of(q)
		d.Owned = true
		d.users = append(d.users, c)
	}
	channels := slices.Clone(c.channels)
	c.mu.Unlock()
	for _, ch := range slices.Backward(channels) { // as Conn.release closes them
		ch.addDeliveriesTo(all)
	}
}

// departureStep is the number of deliveries that addDeliveriesTo reads under one lock.
const departureStep = 4096

func (ch *Channel) addDeliveriesTo(all departureSet) {
	now := ch.conn.b.opt.Now()
	for tag, more := uint64(0), true; more; {
		ch.peer.Lock()
		first := ch.unacked.From(tag)
		end := min(first+departureStep, ch.unacked.End())
		more = end < ch.unacked.End()
		for i := first; i < end; i++ {
			s := ch.unacked.At(i)
			tag = s.Tag + 1
			if s.Queue == nil || s.Queue.role != roleQueue {
				continue
			}
			d := all.of(s.Queue)
			expired := d.Requeue(&s.Entry, ch, s.Tag, now)
			if !expired && (len(d.holders) == 0 || d.holders[len(d.holders)-1] != ch.conn) {
				d.holders = append(d.holders, ch.conn)
			}
		}
		ch.peer.Unlock()
	}
}

// forecast also sets the results in each departure.
func (all departureSet) forecast(b *Broker) forecast.Closing {
	var list []*forecast.Departure
	byName := func(p, q *Queue) int { return cmp.Or(cmp.Compare(p.vhost, q.vhost), cmp.Compare(p.name, q.name)) }
	for _, q := range slices.SortedFunc(maps.Keys(all), byName) {
		if q.role == roleQueue {
			list = append(list, all[q].Departure)
		}
	}
	return forecast.Close(b.opt.Now(), list)
}
