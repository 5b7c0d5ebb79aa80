package broker

import (
	"cmp"
	"maps"
	"slices"

	"github.com/firemq/firemq/broker/internal/forecast"
	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/queue"
)

// Closing a connection requeues its deliveries, which can exceed a queue's limits, and deletes its
// temporary queues. No lock is held for the functions of this file.

// departure is what closing some connections does to one queue.
type departure struct {
	consumers int
	owned     bool     // the queue is exclusive to one of them
	dying     int      // deliveries that have expired, or are at the delivery limit
	expired   int      // the part of dying that has expired
	sizes     []uint32 // of the other deliveries, oldest first
	largest   int      // body size
	expiring  int      // the part of sizes with a TTL

	users   []*Conn // the consumers' connections and the owner
	holders []*Conn // the connections with a delivery that has not expired
}

type departureSet map[*Queue]*departure

// closeEffect is the effect of a departure on its queue.
type closeEffect struct {
	Effect
	*departure
}

// avoidable omits the expired deliveries from n removed messages. They leave whenever their consumer
// does, so keeping the connection cannot save them.
func (e *closeEffect) avoidable(n int) int { return max(n-e.expired, 0) }

// guarded returns the number of messages at which a guard stops. A guard ignores temporary queues,
// because their clients have asked for that lifetime.
func (e *closeEffect) guarded(rule TransferGuard) int {
	switch {
	case e.Deleted:
		return 0
	case rule == GuardLimits:
		return e.avoidable(e.Lost.Total() + e.DeadLettered)
	}
	return e.avoidable(e.Lost.Total())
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
	for _, e := range departuresOf(conns).effects(b) {
		r.Add(e.Effect)
		r.expired += min(e.expired, e.Lost.Total())
		guarded += e.guarded(b.opt.TransferGuard)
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
	refused := func(e *closeEffect) bool {
		return guards && e.guarded(b.opt.TransferGuard) > 0 || r.MaxLost != nil && e.avoidable(e.Lost.Total()) > 0
	}
	conns = b.withoutCauses(conns, refused)
	rest := Review{MaxLost: r.MaxLost}
	rest.AddClosing(b, conns, allowDrops)
	if rest.Exceeded() { // deleting an empty queue strands the messages that are on their way to it
		conns = b.withoutCauses(conns, func(e *closeEffect) bool { return e.Deleted || refused(e) })
	}
	return conns
}

// withoutCauses omits the connections that cause a refused effect.
func (b *Broker) withoutCauses(conns []ConnRef, refused func(*closeEffect) bool) []ConnRef {
	conns = slices.Clone(conns)
	// A connection that stays can keep an auto-delete queue alive, where the deliveries of the others
	// then overflow. The search therefore repeats, with fewer connections each time.
	for {
		staying := map[*Conn]bool{}
		for _, e := range departuresOf(conns).effects(b) {
			if !refused(&e) {
				continue
			}
			causes := e.holders
			if e.Deleted {
				causes = e.users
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
	for _, e := range all.effects(b) {
		risk := Effect{Object: e.Object, AtRisk: e.Lost.Total() + e.AtRisk}
		if e.Deleted {
			if outlooks[e.VHost] == nil {
				outlooks[e.VHost] = b.newOutlook(forecast.New(b.opt.Now()), e.VHost, new(routeChange))
			}
			q, _ := b.Queue(e.VHost, e.Name)
			risk.AtRisk += outlooks[e.VHost].inflowOf(q).arriving
			risk.Note("The new permissions can cancel its consumers, which deletes it and loses up to %s.", inventory.Messages(risk.AtRisk))
		} else {
			risk.Note("The new permissions can cancel its consumers, and it can then drop %s.", inventory.Messages(risk.AtRisk))
		}
		if risk.AtRisk > 0 {
			r.Add(risk)
		}
	}
}

func (all departureSet) of(q *Queue) *departure {
	if all[q] == nil {
		all[q] = new(departure)
	}
	return all[q]
}

func (all departureSet) add(c *Conn) {
	c.mu.Lock()
	for k := range c.consumers {
		d := all.of(k.q)
		d.consumers++
		d.users = append(d.users, c)
	}
	for q := range c.exclusive {
		d := all.of(q)
		d.owned = true
		d.users = append(d.users, c)
	}
	channels := slices.Clone(c.channels)
	c.mu.Unlock()
	for _, ch := range channels {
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
			if s.Queue != nil && s.Queue.role == roleQueue {
				all.of(s.Queue).requeue(ch.conn, s.Queue, &s.Entry, now)
			}
		}
		ch.peer.Unlock()
	}
}

func (d *departure) requeue(holder *Conn, q *Queue, e *queue.Entry, now int64) {
	cfg := &q.settings.Load().Config
	d.largest = max(d.largest, int(e.Size))
	expires := e.Expiry != 0 && !q.b.ExpiryDisabled()
	if expires && e.Expiry <= now {
		d.dying++
		d.expired++
		return
	}
	if len(d.holders) == 0 || d.holders[len(d.holders)-1] != holder {
		d.holders = append(d.holders, holder)
	}
	if cfg.DeliveryLimit != queue.None && int64(e.Deliveries) >= cfg.DeliveryLimit {
		d.dying++
		return
	}
	d.sizes = append(d.sizes, e.Size)
	if expires {
		d.expiring++
	}
}

// effects omits the queues on which the close has no effect.
func (all departureSet) effects(b *Broker) (effects []closeEffect) {
	f := forecast.New(b.opt.Now()) // has the room that dead letters take
	byName := func(p, q *Queue) int { return cmp.Or(cmp.Compare(p.vhost, q.vhost), cmp.Compare(p.name, q.name)) }
	for _, q := range slices.SortedFunc(maps.Keys(all), byName) {
		e, leaving := q.afterDeparture(all[q])
		if leaving > 0 {
			q.addDeaths(f, &e, leaving, all[q].largest)
		}
		if e.Deleted || len(e.Notes) > 0 {
			effects = append(effects, closeEffect{e, all[q]})
		}
	}
	return effects
}

// afterDeparture also returns the number of messages that the requeue pushes out.
func (q *Queue) afterDeparture(d *departure) (e Effect, leaving int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.deleted || q.role != roleQueue {
		return e, 0
	}
	unused := d.consumers > 0 && d.consumers >= q.consumers.Len()
	if d.owned || unused && q.autoDelete {
		return q.contents().Deletion(), 0
	}
	e.Object = q.object()
	cfg := &q.settings.Load().Config
	var bytes int64
	for _, size := range d.sizes {
		bytes += int64(size)
	}
	staying := d.sizes
	for cfg.Overflow == queue.DropHead && len(staying) > 0 && !q.sm.HasRoom(cfg, len(staying), bytes) {
		bytes -= int64(staying[0])
		staying = staying[1:]
	}
	excess := len(d.sizes) - len(staying)
	leaving = d.dying + excess
	remaining := q.contents().Messages.Total() - leaving
	note := func(n int, atRisk bool, format string) {
		if n > 0 {
			e.Note(format, inventory.Messages(n))
		}
		if atRisk {
			e.AtRisk = max(e.AtRisk, n)
		}
	}
	note(d.dying+len(d.sizes), false, "The close requeues %s.")
	note(excess, false, "That exceeds its length limit by %s.")
	note(d.dying, false, "The TTL or the delivery limit removes %s.")
	note(min(d.expiring, len(staying)), true, "Up to %s can then expire.")
	if excess > 0 && cfg.MaxBytes != queue.None {
		note(remaining, true, "The limit is in bytes, so it can instead remove smaller ones of the other %s.")
	}
	if unused && cfg.Expires != queue.None {
		note(remaining, true, "It expires with %s unless a client uses it again.")
	}
	return e, leaving
}

// addDeaths adds the fate of n messages that leave the queue, without reading them.
func (q *Queue) addDeaths(f *forecast.Forecast, e *Effect, n, size int) {
	s := q.settings.Load()
	targets := q.b.newOutlook(f, q.vhost, new(routeChange)).reachOf(routeOf(s)).queues
	fitting := n
	if len(targets) == 0 && !s.AtLeastOnce() {
		fitting = 0
	}
	for _, target := range targets {
		p := f.Of(forecastSource{target})
		for i := 0; i < fitting && p.Bounded(); i++ {
			if target == q || !p.Fits(size) {
				fitting = i
			}
			p.Add(size)
		}
	}
	e.Lost[inventory.Unacked] = n - fitting
	if len(targets) > 0 {
		e.Uncertain = n - fitting
	}
	if fitting > 0 {
		e.DeadLettered = fitting
		e.AtRisk += fitting
		e.Note("Its dead letters are at risk, because the preview does not follow each one.")
	}
}
