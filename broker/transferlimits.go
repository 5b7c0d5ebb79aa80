package broker

import (
	"cmp"
	"slices"

	"github.com/firemq/firemq/broker/internal/browse"
	"github.com/firemq/firemq/broker/internal/forecast"
	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
)

// A transfer asks each destination before it adds a message. Left to itself, a full queue would drop
// its oldest message, or dead-letter a copy of a message that then also returns to the source.

// TransferGuard selects when a transfer without AllowDrops stops.
type TransferGuard uint8

const (
	// GuardLosses stops before a destination loses a message. A forwarded dead letter is not lost.
	GuardLosses TransferGuard = iota
	// GuardLimits stops at every length limit and at a TTL of 0.
	GuardLimits
	// GuardOff makes AllowDrops the default.
	GuardOff
)

// guardsClients reports whether imports have the guard by default. Closes also need Rules.GuardClosing.
func (b *Broker) guardsClients() bool {
	return b.opt.TransferGuard != GuardOff && !b.opt.GuardOnlyTransfers
}

// admit returns the reason why a bounded queue must not get a message, or nil. displaced is the number
// of retained oversized messages whose space it needs.
func (x *transfer) admit(q *Queue, hasRoom bool, displaced int) *Error {
	cfg := &q.settings.Load().Config
	const advice = ` %s, or add --allow-drops ("allow_drops": true)`
	fix := "; the remaining messages stay in the source queue." + advice
	if x.trash != nil {
		fix = "; the remaining messages stay in the trash." + advice
	} else if x.from == nil { // an import
		fix = ". %s, or add --allow-drops"
	}
	switch {
	case x.stopped[q] != nil:
	case !hasRoom && cfg.Overflow != queue.DropHead:
		return refusal{q: q, why: full}.err(1)
	case x.AllowDrops:
	case displaced > 0:
		x.stopped[q] = refuse(ResourceError, "%s is full and would drop messages that it retains because of their size"+fix,
			queueName(q.name, q.vhost), "Give it a dead-letter queue")
	case x.mayOverflow && q.deadLettersExcess():
	case x.guardsLosses() && q.deadLettersExcess() && (!hasRoom || cfg.MessageTTL == 0):
		verb := "would"
		if x.from == nil { // an import has only an upper bound
			verb = "may"
		}
		x.stopped[q] = refuse(ResourceError, "%s %s drop messages, because its dead-letter queue is missing, full or part of a cycle"+fix,
			queueName(q.name, q.vhost), verb, "Raise its limits or those of that queue")
	case x.guardsLosses() && q.IsStream() && !hasRoom:
		x.stopped[q] = refuse(ResourceError, "%s is a stream at its size limit, and would drop messages that this action has added"+fix,
			queueName(q.name, q.vhost), "Repeating the action would drop them too. Raise the limit first")
	case !hasRoom:
		x.stopped[q] = refuse(ResourceError, "%s is full and would drop messages"+fix, queueName(q.name, q.vhost), "Raise its length limit")
	case cfg.MessageTTL == 0:
		x.stopped[q] = refuse(ResourceError, "%s would drop messages because its TTL is 0"+fix, queueName(q.name, q.vhost), "Raise its TTL")
	}
	return x.stopped[q]
}

// admitNow is admit for the queue as it is. q.mu must be held.
func (x *transfer) admitNow(q *Queue, m *message.Message) *Error {
	s, size := q.settings.Load(), len(m.Body())
	if !q.isBounded(s) {
		return nil
	}
	displaced := q.sm.Displaces(&s.Config, 1, int64(size))
	if s.Config.Overflow == queue.DropHead { // a consumer's room does not count, because it may leave
		n, bytes := 1, int64(size)
		if m.Delay > 0 && x.From.Stage.Scheduled() { // the limit meets delayed messages only when they are due
			retries, retryBytes := q.sm.Retries()
			n += q.sm.Delayed() - retries
			bytes += q.sm.DelayedBytes() - retryBytes
		}
		return x.admit(q, q.sm.HasRoom(&s.Config, n, bytes), displaced)
	}
	return x.admit(q, !q.sm.Rejects(size), displaced)
}

// admitAll asks all destinations of a message first. Otherwise a repeated replay would duplicate the
// message in those that have room.
func (x *transfer) admitAll(p *picked) (e *Error) {
	for _, q := range p.to {
		q.mu.Lock()
		e = cmp.Or(e, x.admitNow(q, p.copy))
		q.mu.Unlock()
	}
	return e
}

// needsSingles reports whether messages for these queues must be added one at a time. That is so for
// admitAll, and for a TTL of 0, whose messages would otherwise take room until the batch ends.
func needsSingles(queues []*Queue) bool {
	return slices.ContainsFunc(queues, func(q *Queue) bool {
		s := q.settings.Load()
		return q.isBounded(s) && (len(queues) > 1 || s.Config.MessageTTL == 0)
	})
}

// Stopped implements browse.Executor. A replay continues, because its messages have many destinations.
func (x *transfer) Stopped() bool { return x.Deed != Replay && len(x.stopped) > 0 }

// BatchBytes implements browse.Executor.
func (x *transfer) BatchBytes() int64 { return x.c.b.backlog.Step() }

// NeedsBodies implements browse.Executor.
func (x *transfer) NeedsBodies() bool {
	if x.Deed == Delete || x.Stopped() {
		return false
	}
	// A preview needs them for the origin, the priority, the delivery mode, the size in a stream or a
	// dead letter's route.
	if x.forecast == nil || x.Deed == Replay || x.AllowDrops {
		return true
	}
	to := x.queue(x.To).q
	return to.IsStream() || x.guardsLosses() && to.deadLettersExcess() || forecast.LosesPersistence(forecastSource{x.from}, forecastSource{to})
}

// preview adds a message to the forecast instead of the batch.
func (x *transfer) preview(m *Browsed, pick *picked) {
	f := x.forecast
	to := x.futuresOf(f, pick)
	if f.Guarded() && x.NeedsBodies() && m.Msg != nil && f.AddWithoutLoss(m.Msg, pick.place, to) {
		x.previewed(m, pick, to)
		return
	}
	var e *Error
	for i, p := range to {
		if p.Bounded() {
			e = cmp.Or(e, x.admit(pick.to[i], p.HasRoom(m.Size), p.Displaces(1, m.Size)))
		}
	}
	if e != nil {
		x.fail(e)
		return
	}
	x.previewed(m, pick, to)
	for _, p := range to {
		if x.AllowDrops {
			x.result.Dropped += p.AddWithDrops(m.Msg, pick.place)
		} else {
			p.Add(m.Size)
		}
	}
}

// previewed counts a message that the destinations accept.
func (x *transfer) previewed(m *Browsed, pick *picked, to []*forecast.Queue) {
	x.noteArrival(m, pick.to)
	x.result.Done++
	x.selected[browse.StateOf(m)]++
	expires := m.Expiry != 0 && (m.Msg == nil || m.Msg.Expiration >= 0)
	for _, p := range to {
		p.Inspect(forecastSource{x.from}, m.Msg, expires)
	}
}

// endPreview reports the forecast.
func (x *transfer) endPreview(r *Review) *Error {
	source := x.forecast.Of(forecastSource{x.from})
	if x.Held {
		x.selected = Inventory{inventory.Held: x.result.Done}
	}
	if x.Deed == Delete {
		source.Lost.Add(x.selected)
	} else if x.Deed != Copy {
		source.Note("It passes on %s.", inventory.Messages(x.result.Done))
	}
	if others := browse.Others(x.from.Contents().Messages, x.From.Stage); others.Total() > 0 {
		source.Note("The action skips its messages that are not %s (%s).", x.From.Stage, others)
	}
	x.c.b.newOutlook(x.forecast, x.from.vhost, new(routeChange)).addTo(r)
	r.addForecast(x.forecast)
	return r.Approve()
}
