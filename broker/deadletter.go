package broker

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/firemq/firemq/broker/internal/headers"
	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/internal/trash"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/dedup"
	"github.com/firemq/firemq/internal/flow"
)

// buryBatch and buryBytes bound the dead letters of one turn, and upkeep publishes the rest. Queues that
// dead-letter into each other multiply a message, so one publish could otherwise keep an event loop for
// minutes. Flow control cannot help, because it pauses neither rejecting consumers nor expiry.
const (
	buryBatch = 4096
	buryBytes = flow.MaxBacklog / 2
)

// bury carries out what left queues unsettled: each message goes to its queue's dead-letter
// exchange, if it has one, and is then settled where it was. One that cannot be forwarded
// is retained: see retry.go.
//
// Each queue's line keeps the order of its dead letters: see deadletterline.go. What dies by such a
// publish follows behind what has died already. So of a message that reached several queues the
// copy with fewer deaths comes first, as it does in RabbitMQ, whose queues work side by side.
func (t *turn) bury() {
	g := burial{now: t.dead}
	t.dead = nil
	if len(g.now) == 0 {
		return
	}
	// Earlier ones still wait there, or these would only wait for the disk, and take memory until then.
	later := t.b.upkeep.burying.Load() || t.b.store.Pending() > min(2*t.b.backlog.Target(), store.HighWater) || t.b.pager.behind(false)
	if later && slices.ContainsFunc(g.now, deadItem.needsForwarding) {
		t.b.upkeep.buryLater(g)
		return
	}
	list := g.now
	if t.burySome(&g, buryBatch); !g.done() {
		t.b.upkeep.buryLater(g)
		return
	}
	t.recycleDeadList(list)
}

func (d deadItem) needsForwarding() bool { return d.inLine || d.lettered() }

// lettered says that it is to be published, and not dropped.
func (d deadItem) lettered() bool { return d.q.settings.Load().DeadLetterExchange != nil }

// burial is dead letters that wait to be published: now, then next, what died by those of now, then later,
// the last first. Where messages multiply, next goes before what is left of now: so what waits is no more
// than the first ones and buryBatch for each queue of the longest chain.
type burial struct {
	now, next []deadItem
	later     [][]deadItem
	growth    int // messages that have died by its dead letters, minus those dead letters
}

// maxOrderedDepth bounds burial.later for dead letters that multiply. In a cycle, a ticket in next
// also stands for the older letters of its queue, so the order would defeat the bound of a burial.
// Beyond this depth, new dead letters therefore bypass their lines, instead of filling the memory
// with n! copies.
const maxOrderedDepth = 8

func (g *burial) explodes() bool {
	return len(g.later) >= maxOrderedDepth && g.growth >= maxOrderedDepth*buryBatch
}

func (g *burial) done() bool { return len(g.now)+len(g.next)+len(g.later) == 0 }

// add takes the messages that have died by a step. The copy of a refused dead letter goes first under a
// limit on bytes. No queue counts it and checkLimits cannot retain it, so the next check must see its result.
func (g *burial) add(dead []deadItem) {
	g.growth += len(dead)
	urgent := 0
	for i := range dead {
		q := dead[i].q
		if q.Meter() != nil && q.settings.Load().Config.Overflow == queue.RejectPublishDLX {
			g.now = slices.Insert(g.now, urgent, dead[i])
			urgent++
		} else {
			g.next = append(g.next, dead[i])
		}
	}
}

// first returns the first one of those that are left.
func (g *burial) first() *deadItem {
	switch {
	case len(g.next) >= buryBatch:
		if len(g.now) > 0 {
			g.later = append(g.later, g.now)
		}
		g.now, g.next = g.next, nil
	case len(g.now) > 0:
	case len(g.next) > 0:
		g.now, g.next = g.next, nil
	default:
		last := len(g.later) - 1
		g.now, g.later[last] = g.later[last], nil
		g.later = g.later[:last]
	}
	return &g.now[0]
}

// advance takes one step for the first item, and removes the item unless its line has more that is
// due.
func (t *turn) advance(g *burial, by forwarder) (step lineStep) {
	d := g.first()
	switch {
	case d.inLine:
		step = d.q.forwardNext(t, d.ticket, by)
	case by == byStop:
		t.finishDeadLetter(d, errStopping)
	case !d.lettered():
		t.finishDeadLetter(d, t.drop(d))
		g.growth--
	case d.Entry.Msg != nil: // it bypasses the line, or a policy has just added the exchange
		step = lineStep{found: true, size: d.Entry.Size}
		t.forward(d, nil)
	default: // only a line reads from disk
		d.q.mu.Lock()
		*d = d.q.lineUp(t, &d.Dead)
		d.q.mu.Unlock()
		step.more = true
	}
	if step.found {
		g.growth--
	}
	if !step.more {
		*d = deadItem{}
		g.now = g.now[1:]
	}
	return step
}

// burySome publishes dead letters of g until it reaches limit or a step of the backlog.
func (t *turn) burySome(g *burial, limit int) {
	// A drop costs about as much as the enqueue that caused it, so a turn can afford all of its own.
	// Leaving them to upkeep would let a wide fanout into full queues build an unbounded backlog.
	drops, enqueues := 4*flow.TurnBudget, t.enqueues+flow.TurnBudget
	for bytes, step := int64(0), t.b.backlog.Step(); limit > 0 && drops > 0 && bytes < step && t.enqueues < enqueues && !g.done(); drops-- {
		t.bypassesLines = g.explodes()
		taken := t.advance(g, byTicket)
		t.bypassesLines = false
		if taken.found {
			limit--
			bytes += int64(taken.size)
		}
		g.add(t.dead)
		clear(t.dead)
		t.dead = t.dead[:0]
	}
}

// forward publishes and settles a dead letter, or retains it if loading it gave an error.
func (t *turn) forward(d *deadItem, err error) {
	s := d.q.settings.Load()
	switch {
	case err != nil:
	case s.DeadLetterExchange == nil:
		err = t.drop(d)
	case d.Entry.Msg == nil: // a policy has added the exchange since the line skipped the read
		err = errBehind
		d.q.line.Obstacles.NoteUnknown()
	default:
		if d.q.role == roleHolder {
			err = t.routeHeld(d)
		} else {
			err = t.deadLetter(d, &s.Settings)
		}
		t.b.pager.grew(int64(d.Entry.Size) + messageCost)
		t.b.upkeep.deadLetters.Add(int64(d.Entry.Size) + messageCost)
		if err == ErrNoSpace && d.ordered {
			d.q.line.Obstacles.NoteUnknown()
		}
	}
	t.finishDeadLetter(d, err)
}

var errStopping = errors.New("the broker is stopping")

// finishDeadLetter removes a dead message from its queue, or retains it if err says that it was not
// forwarded.
func (t *turn) finishDeadLetter(d *deadItem, err error) {
	q, e := d.q, &d.Entry
	if err == nil && q.role != roleHolder {
		countDead(&t.b.counters, &q.settings.Load().Settings, d.Reason)
	}
	if e.Seq == 0 { // a refused publish: it was never queued, and its publisher got a nack
		t.release(e)
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.countLimbo(e, -1)
	if keepsSlot(&d.Dead) {
		t.releaseGroupLater(q, e)
	}
	var purged *trash.Label
	if e.Death != 0 {
		purged = q.retryPurged
		q.retrying--
		if q.retrying == 0 {
			q.retryPurged = nil
		}
	}
	switch {
	case err == nil:
		if e.Death != 0 {
			q.line.Retry.CountForwarded()
		}
		label := d.label()
		q.removeAs(t, e, Removal(d.Reason), &label)
	case q.deleted:
		q.remove(t, e, RemovedQueueDeleted)
	case purged != nil:
		q.removeAs(t, e, RemovedPurged, purged)
	case !q.removeIfCorrupt(t, e, err):
		q.retainDeadLetter(t, &d.Dead, err)
	}
}

func countDead(c *Counters, s *policy.Settings, reason queue.Reason) {
	if s.DeadLetterExchange != nil && s.AtLeastOnce() {
		c.DeadAtLeastOnce[reason].Add(1)
		return
	}
	forwarded := 0
	if s.DeadLetterExchange != nil {
		forwarded = 1
	}
	byType := &c.DeadClassic
	if s.Type == policy.Quorum {
		byType = &c.DeadQuorum
	}
	c.Dead[forwarded][reason].Add(1)
	byType[forwarded][reason].Add(1)
}

// checkTargets returns an error unless all queues would accept the message. Checking
// first keeps retries from duplicating the message in the targets that do have capacity.
func (d *deadItem) checkTargets(queues []*Queue, s *policy.Settings) error {
	if len(queues) == 0 {
		d.noteUnroutable(s)
		return fmt.Errorf("dead-letter exchange '%s' does not exist, has no matching binding, or forms a cycle", *s.DeadLetterExchange)
	}
	for _, q := range queues {
		q.mu.Lock()
		full := !q.deleted && q.sm.Rejects(len(d.Entry.Msg.Body()))
		q.mu.Unlock()
		if full {
			return d.refusedBy(q)
		}
	}
	return nil
}

// targetFullError is the name of a queue that refuses a dead letter.
type targetFullError string

func (e targetFullError) Error() string { return fmt.Sprintf("target queue '%s' is full", string(e)) }

func targetFull(q *Queue) error { return targetFullError(q.name) }

var reasons = [...]string{
	queue.Rejected: "rejected", queue.Expired: "expired", queue.MaxLen: "maxlen", queue.DeliveryLimit: "delivery_limit",
}

// deadRoute is where a dead letter goes, and with which properties.
type deadRoute struct {
	queues     []*Queue
	exchange   string
	key, blind []byte
	properties *table.Properties
	deaths     int
	claims     dedup.Claims
}

// routeDeadLetter routes a loaded message with the given settings, which have a dead-letter exchange.
// trial is nil unless the route is only previewed.
func routeDeadLetter(d *deadItem, s *policy.Settings, now int64, trial dedup.Trial) (deadRoute, error) {
	b, q, m := d.q.b, d.q, d.Entry.Msg
	p, err := b.properties(m)
	if err != nil {
		return deadRoute{}, fmt.Errorf("decode message properties: %w", err)
	}
	seen := append([][]byte{m.Key()}, headers.CCKeys(p.Headers)...)
	keys, blind := seen, m.Blind()
	if s.DeadLetterKey != nil {
		// It alone routes the message, whatever its sender selected.
		keys, blind = [][]byte{[]byte(*s.DeadLetterKey)}, nil
		p.Headers = headers.Without(p.Headers, headers.CC)
	} else if len(blind) > 0 {
		keys = append(slices.Clip(seen), headers.BCCKeys(m)...)
	}
	deaths := headers.AddDeath(&p, headers.Death{Reason: reasons[d.Reason], Queue: q.name, Exchange: string(m.Exchange()), Keys: seen, Seconds: now / 1000}, headers.OwnDeaths(&m.Attributes))

	var queues []*Queue
	routed := &republished{decoded{Claims: dedup.Revocable(), p: &p, trial: trial}, b, b.findVHost(q.vhost)}
	if routed.vhost != nil {
		queues, _ = b.routes.RouteKeys(nil, q.vhost, *s.DeadLetterExchange, keys, routed)
	}
	if d.Reason != queue.Rejected {
		queues = slices.DeleteFunc(queues, func(to *Queue) bool { return headers.Cycle(deaths, to.name) })
	}
	return deadRoute{queues, *s.DeadLetterExchange, keys[0], blind, &p, len(deaths), routed.Claims}, nil
}

// propertyBufferBytes has room for the usual properties with a few deaths. Larger ones allocate.
const propertyBufferBytes = 2 << 10

var propertyBuffers = sync.Pool{New: func() any { return new([propertyBufferBytes]byte) }}

// deadLetterOf returns the copy of m that the targets receive.
func (r *deadRoute) deadLetterOf(b *Broker, m *message.Message) *message.Message {
	buffer := propertyBuffers.Get().(*[propertyBufferBytes]byte)
	defer propertyBuffers.Put(buffer)
	props := b.reencodeInto(buffer[:0], m, r.properties)
	a := m.Attributes
	a.HasHeaders, a.Delay = true, 0
	headers.SetOwnDeaths(&a, r.deaths)
	out := message.NewBlind(a, []byte(r.exchange), r.key, r.blind, props, len(m.Body()))
	copy(out.Body(), m.Body())
	return out
}

// deadLetter publishes one message to its queue's dead-letter exchange. An error means that the
// queue must keep the message. Under the at-most-once strategy a missing or full target is not an error.
func (t *turn) deadLetter(d *deadItem, s *policy.Settings) (err error) {
	err = t.checkOrder(d, s)
	if err != nil {
		return err
	}
	route, err := routeDeadLetter(d, s, t.now, nil)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil { // the retry routes it again
			route.claims.Revoke()
		}
	}()
	b, m, exchange, kept := t.b, d.Entry.Msg, *s.DeadLetterExchange, route.queues
	if len(kept) == 0 && !b.HasVHost(d.q.vhost) {
		return nil
	}
	if s.AtLeastOnce() {
		if err := d.checkTargets(kept, s); err != nil {
			return err
		}
	}
	if len(kept) == 0 {
		return t.drop(d)
	}
	out := route.deadLetterOf(b, m)
	pub := publish{msg: out, queues: kept, claims: route.claims, dead: true}
	if err := d.checkLimits(&pub, route.properties.Headers, route.deaths); err != nil {
		out.Release()
		return err
	}
	if !t.reservePublish(&pub) {
		if d.Entry.Seq == 0 {
			d.awaitSpace(pub)
			return nil
		}
		out.Release()
		return ErrNoSpace
	}
	var span *Span
	if b.opt.Tracer != nil {
		from := d.q.spanEntry(d.Entry.Seq, d.Entry.Journaled && !d.Entry.Transient)
		span = t.tracing().BeginDeadLetter(d.Entry.Msg, from, reasons[d.Reason], t.now)
	}
	b.enqueue(t, []publish{pub})
	d.forwarded = t.accepted(kept)
	if b.opt.Tracer != nil {
		t.tracing().EndDeadLetter(span, exchange, route.key)
	}
	switch {
	case !s.AtLeastOnce():
		if t.refused[0].why != taken && len(kept) == 1 {
			err = t.drop(d)
		}
	case t.refused[0].why != taken:
		err = d.refusedBy(t.refused[0].q)
	case allGone(kept):
		err = errors.New("the target queue was deleted")
	}
	return err
}

// accepted reports whether any queue has taken the single message of the last enqueue. No lock is held.
func (t *turn) accepted(queues []*Queue) bool {
	return t.counts[0] > 0 || slices.ContainsFunc(queues, func(q *Queue) bool {
		refused := slices.ContainsFunc(t.rejections, func(r rejection) bool { return r.q == q })
		return !refused && !q.abandoned() && !q.isDeleted()
	})
}

// decoded is a message whose properties are, as route.Message.
type decoded struct {
	dedup.Claims
	p     *table.Properties
	trial dedup.Trial // nil unless it is only previewed
}

func (d decoded) Trial() dedup.Trial           { return d.trial }
func (d decoded) Headers() table.Table         { return d.p.Headers }
func (d decoded) Properties() table.Properties { return *d.p }

// deadLists recycles long turn.dead lists. A wide fanout into full queues fills one in every turn,
// and regrowing it would keep the garbage collector running.
var deadLists sync.Pool // of *[]deadItem

// longDeadList is the length from which a list is worth recycling.
const longDeadList = 256

func (t *turn) addDead(d deadItem) {
	if len(t.dead) == longDeadList {
		if list, ok := deadLists.Get().(*[]deadItem); ok {
			t.dead = append(*list, t.dead...)
		}
	}
	t.dead = append(t.dead, d)
}

// recycleDeadList takes a list whose items have all been served, which zeroes them.
func (t *turn) recycleDeadList(list []deadItem) {
	switch {
	case cap(list) <= 2*longDeadList:
		t.dead = list[:0]
	case cap(list) <= 4*flow.TurnBudget:
		deadLists.Put(new(list[:0]))
	}
}
