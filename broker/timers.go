package broker

import (
	"github.com/firemq/firemq/broker/internal/timers"
	"github.com/firemq/firemq/broker/queue"
)

// queueTimers wakes queues whose head message expires, and deletes queues whose x-expires lease ran
// out. It is one goroutine and one timer for the broker; a queue has at most one
// entry of each kind. Entries of the kind headExpiry have wall-clock times, and all others
// monotonic ones.
type queueTimers struct {
	b        *Broker
	schedule *timers.Schedule[timerKey]

	vacantExchanges map[vacantExchange]int64 // monotonic deadlines; guarded by Broker.topo
}

type timerKind uint8

const (
	headExpiry timerKind = iota
	idleLease
	readRetry
	deadLetterRetry
	markIdle
	deliveryLogDue
	queueVacancy
	holderCheck
	takeoverDue
	tokenDue
	exchangeVacancy // has no queue
	timerKinds
)

// deletesUnused reports whether the timer deletes a queue or an exchange.
func (k timerKind) deletesUnused() bool {
	return k == idleLease || k == queueVacancy || k == exchangeVacancy
}

type timerKey struct {
	q    *Queue
	kind timerKind
}

func newTimers(b *Broker) *queueTimers {
	return &queueTimers{b: b, schedule: timers.New[timerKey](b.clocks), vacantExchanges: make(map[vacantExchange]int64)}
}

func (t *queueTimers) start() { t.schedule.Start(t.fire) }
func (t *queueTimers) stop()  { t.schedule.Stop() }

// expiry asks for q to be looked at when its head expires. q's lock is held.
//
// The head of a busy queue changes with every batch, and all queues share the schedule's lock. So the
// timer is never postponed. It fires early instead, and is then set again.
func (t *queueTimers) expiry(q *Queue, at int64) {
	if q.expiryTimer == 0 || at < q.expiryTimer {
		q.expiryTimer = at
		t.set(timerKey{q, headExpiry}, at)
	}
}

// lease asks for q's idle time to be looked at in ms from now.
func (t *queueTimers) lease(q *Queue, ms int64) { t.set(timerKey{q, idleLease}, t.b.mono()+ms) }

// forget drops what is set for q.
func (t *queueTimers) forget(q *Queue) {
	var keys [timerKinds]timerKey
	for kind := range timerKinds {
		keys[kind] = timerKey{q, kind}
	}
	t.schedule.Cancel(keys[:]...)
}

func (k timerKey) clock() timers.Clock {
	if k.kind == headExpiry {
		return timers.Wall
	}
	return timers.Monotonic
}

func (t *queueTimers) set(k timerKey, at int64) { t.schedule.Set(k, k.clock(), at) }

// setEarlier is set, except that it never postpones the timer.
func (t *queueTimers) setEarlier(k timerKey, at int64) { t.schedule.SetEarlier(k, k.clock(), at) }

// fireBatch is how many queues one turn of the timers serves.
const fireBatch = 64

// fire serves what is due. What expires at the same time does so in all queues before dead letters of one
// reach another, as in RabbitMQ.
func (t *queueTimers) fire() {
	turn := t.b.newTurn()
	defer turn.free()
	for n := 0; n < fireBatch && len(turn.dead) < deadBatch; n++ {
		it, ok := t.schedule.PopDue(turn.now, turn.mono)
		if !ok {
			return
		}
		if it.kind.deletesUnused() && t.b.ExpiryDisabled() {
			continue
		}
		switch it.kind {
		case headExpiry:
			it.q.expire(turn)
		case idleLease:
			t.idle(it.q, turn)
		case readRetry:
			it.q.locked(turn, (*Queue).retryRead)
		case deadLetterRetry:
			it.q.locked(turn, (*Queue).retryDeadLetters)
		case markIdle:
			it.q.locked(turn, (*Queue).checkMark)
		case deliveryLogDue:
			it.q.locked(turn, (*Queue).flushDeliveryLog)
		case queueVacancy:
			it.q.endVacancy(turn)
		case holderCheck:
			it.q.checkHolder(turn)
		case takeoverDue:
			it.q.locked(turn, (*Queue).endReleaseWait)
		case tokenDue:
			it.q.locked(turn, (*Queue).dispatch)
		case exchangeVacancy:
			t.b.endExchangeVacancies(turn.mono)
		}
	}
}

// locked calls f with q.mu held, unless q is deleted.
func (q *Queue) locked(t *turn, f func(*Queue, *turn)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.deleted {
		f(q, t)
	}
}

// expire removes what has expired at q's head.
func (q *Queue) expire(t *turn) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.expiryTimer = 0
	if q.deleted {
		return
	}
	if q.line != nil && q.line.Reading {
		return // endReading sets the timer again
	}
	if q.limbo > 0 {
		// Further dead letters would only wait behind these, where the pager does not find them.
		wait := int64(1)
		if q.b.upkeep.burying.Load() || q.line != nil && q.line.Due() { // as long as the disk has no room, perhaps
			wait = roomRetry.Milliseconds()
		}
		q.b.timers.expiry(q, t.now+wait)
		return
	}
	q.sm.Expire(t.now, &t.fx)
	q.apply(t)
	q.dispatch(t)
}

// idle deletes q when nobody used it for its x-expires, else looks again when that could be.
func (t *queueTimers) idle(q *Queue, turn *turn) {
	ms := q.settings.Load().Config.Expires
	if ms == queue.None { // a policy went
		return
	}
	q.mu.Lock()
	if q.consumers.Len() > 0 {
		q.used.Store(turn.mono)
	}
	left := q.used.Load() + ms - turn.mono
	deleted := q.deleted
	q.mu.Unlock()
	if deleted {
		return
	}
	if left > 0 {
		t.lease(q, left)
		return
	}
	t.b.deleteQueue(q, turn, func() bool { return q.consumers.Len() == 0 && q.used.Load()+ms <= turn.mono })
}
