package broker

import (
	"slices"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
)

// With GuardLosses, a transfer may exceed a destination's limits if the displaced messages reach a
// dead-letter queue. A forecast decides that: once for a whole preview, and before each batch of an
// action. A message without its approval meets the limits in admit, under the destination's lock.

func (x *transfer) guardsLosses() bool {
	return !x.AllowDrops && x.c.b.opt.TransferGuard != GuardLimits
}

// deadLettersExcess reports whether a publish can make the queue dead-letter a message that it has
// accepted.
func (q *Queue) deadLettersExcess() bool {
	s := q.settings.Load()
	displaces := s.Config.Overflow == queue.DropHead || s.Config.MessageTTL == 0
	return displaces && q.isBounded(s) && s.DeadLetterExchange != nil
}

func (x *transfer) newForecast() *forecast {
	f := newForecast(x.c.b)
	f.of(x.from).busy = x.from.isBounded(x.from.settings.Load())
	if x.guardsLosses() {
		f.guarded = x
	}
	return f
}

// approveOverflow sets picked.mayOverflow in the batch. It returns nil if that needed no forecast.
func (x *transfer) approveOverflow() *forecast {
	needed := func(p picked) bool { return slices.ContainsFunc(p.to, (*Queue).deadLettersExcess) }
	if !x.guardsLosses() || !slices.ContainsFunc(x.batch, needed) {
		return nil
	}
	f := x.newForecast()
	for i := range x.batch {
		p := &x.batch[i]
		// A publisher can take the room that the forecast has found, so the route matters even then.
		p.mayOverflow = f.addWithoutLoss(p.copy, p) && !slices.ContainsFunc(p.to, f.lacksTarget)
	}
	f.latest = nil
	return f
}

// addWithoutLoss adds the message of a guarded transfer to all its destinations. It reports false, and
// leaves the effects unchanged, if a destination would reject it or any queue would lose a message.
func (f *forecast) addWithoutLoss(m *message.Message, pick *picked) bool {
	f.latest = m
	size := len(m.Body())
	var overflowing []*Queue
	for _, q := range pick.to {
		p := f.of(q)
		cfg := &p.settings.Config
		switch {
		case p.lossy, p.displaces(1, size) > 0:
			return false
		case p.fits(size):
		case !q.deadLettersExcess(), cfg.Overflow != queue.DropHead && !p.hasRoom(size):
			return false
		default:
			overflowing = append(overflowing, q)
		}
	}
	if len(overflowing) == 0 {
		f.addToAll(m, pick)
		return true
	}
	lost := f.losses()
	restore := f.saveEffects()
	f.addToAll(m, pick)
	if f.losses() == lost && !slices.ContainsFunc(overflowing, f.lacksTarget) {
		return true
	}
	restore()
	for _, q := range overflowing {
		f.of(q).lossy = true
	}
	return false
}

func (f *forecast) addToAll(m *message.Message, pick *picked) {
	for _, q := range pick.to {
		if q.IsStream() { // admitToStream has charged it
			f.of(q).add(len(m.Body()))
		} else {
			f.of(q).force(m, f.sourceOf(f.guarded, pick))
		}
	}
}

// lacksTarget reports whether a queue's excess may reach no other queue. Until the forecast has seen
// one of its dead letters, it judges by the route of the latest message.
func (f *forecast) lacksTarget(q *Queue) bool {
	p := f.of(q)
	if p.DeadLettered > 0 || p.hasTarget || !q.deadLettersExcess() {
		return false
	}
	if p.settings.DeadLetterExchange != nil { // a policy may have changed since the forecast began
		route, err := p.route(f.latest, queue.MaxLen)
		p.hasTarget = err == nil && len(route.queues) > 0
	}
	return !p.hasTarget
}

// losses counts the messages that have left any queue without reaching another.
func (f *forecast) losses() (n int) {
	for _, p := range f.order {
		n += p.Lost.Total() + p.retained + p.displaces(0, 0)
	}
	return n
}

// saveEffects returns a function that resets all counts to their present values. Trials cannot be
// reset, so they stay fuller than their queues, which can only stop a transfer earlier.
func (f *forecast) saveEffects() (restore func()) {
	var saved []queueOutcome
	for _, p := range f.order {
		saved = append(saved, p.queueOutcome)
	}
	return func() {
		for i, p := range f.order {
			p.queueOutcome = queueOutcome{Effect: Effect{Object: p.Object}}
			if i < len(saved) {
				p.queueOutcome = saved[i]
			}
		}
	}
}

// awaitDeadLetters waits for the batch's dead letters that have to be read from disk, if their targets
// have limits. The next forecast would otherwise assign their room again. f may be nil.
func (f *forecast) awaitDeadLetters() *Error {
	if f == nil {
		return nil
	}
	for _, p := range f.order {
		if !p.feedsBounded {
			continue
		}
		finished := p.q.finishTrim(f.deadline, (*Queue).isForwarding)
		if !finished {
			return refuse(ResourceError, "%s has not forwarded its dead letters within %v; repeat the action when it has none in transit",
				queueName(p.q.name, p.q.vhost), forecastTime)
		}
	}
	return nil
}
