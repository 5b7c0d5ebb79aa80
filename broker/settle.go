package broker

import (
	"cmp"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker/internal/stats"
	"github.com/firemq/firemq/broker/queue"
)

// The settlements that only the broker itself uses.
const (
	verbClose   = VerbReject + 1 + iota // the channel closed with the delivery unacked
	verbRelease                         // requeued without a failed attempt
	verbFail                            // a nack after a failed attempt
)

// maxOps is how many settlements a channel collects before they are carried out.
// Every channel that acks in bursts keeps about 100 bytes for each.
const maxOps = 64

// op is one collected ack, nack or reject.
type op struct {
	tag      uint64
	verb     Verb
	multiple bool
	requeue  bool
}

// settling is one delivery taken off the unacked ring, and what becomes of it.
type settling struct {
	slot
	verb    Verb
	requeue bool
	apart   bool // what is before it of the same queue has its consequences first
}

// settlements are deliveries that ops have named, taken off the ring: one by one, and very many at a time.
type settlements struct {
	list  []settling
	whole []settleAll
	acks  ackTally // not counted yet
}

// Ack settles the delivery tag, with multiple every outstanding one up to it (tag 0: all of them).
//
// Like Nack and Reject it is collected: an unknown tag's error (PreconditionFailed, "unknown
// delivery tag N") is returned by this call, a later verb of the channel or EndTurn, and
// FailedVerb tells which verb it belongs to.
func (ch *Channel) Ack(tag uint64, multiple bool) *Error {
	return ch.addOp(op{tag: tag, verb: VerbAck, multiple: multiple})
}

// Nack refuses deliveries: back to their queue's original position with requeue, else
// dead-lettered or dropped.
func (ch *Channel) Nack(tag uint64, multiple, requeue bool) *Error {
	return ch.addOp(op{tag: tag, verb: VerbNack, multiple: multiple, requeue: requeue})
}

// Reject is Nack of one, except that its requeue counts in Delivery.Failures.
func (ch *Channel) Reject(tag uint64, requeue bool) *Error {
	return ch.addOp(op{tag: tag, verb: VerbReject, requeue: requeue})
}

func (ch *Channel) addOp(o op) *Error {
	if ch.tx != nil {
		return ch.addTxOp(o)
	}
	ch.ops = append(ch.ops, o)
	ch.collect()
	if len(ch.ops) >= maxOps {
		return ch.Settle()
	}
	return nil
}

// FailedVerb tells which collected verb the last error of this channel came from; VerbNone when the
// error was the called verb's own.
func (ch *Channel) FailedVerb() Verb {
	v := ch.failed
	ch.failed = VerbNone
	return v
}

// Settle carries out the collected acks and nacks. Every verb of the channel does it first by itself;
// sessions need it only to tell a collected error from a verb's own. After an error, what was collected
// behind the wrong one is still there: the session calls Settle again, or closes the channel.
func (ch *Channel) Settle() *Error {
	if len(ch.ops) == 0 {
		return nil
	}
	ch.peer.Lock()
	done, err := ch.resolve(ch.ops, &ch.settling)
	ch.countAcks(&ch.settling.acks)
	ch.peer.Unlock()
	ch.ops = ch.ops[:copy(ch.ops, ch.ops[done:])]
	ch.finish(settleNow)
	return err
}

// warm asks for the memory of the message, which the settlement gives back.
func (s *slot) warm() {
	if m := s.e.Msg; m != nil {
		m.Warm()
	}
}

// resolve takes the deliveries that ops name off the ring. It stops at the first unknown tag with the
// error, and tells how many ops it has dealt with, the wrong one included. Peer locked.
func (ch *Channel) resolve(ops []op, to *settlements) (done int, err *Error) {
	for n, o := range ops {
		late := ch.timedOut != nil && ch.timedOut.settle(o)
		if late && !o.multiple {
			continue
		}
		if !o.multiple {
			i := ch.unacked.find(o.tag)
			if i < 0 {
				return n + 1, ch.unknownTag(o)
			}
			s := ch.unacked.take(i)
			if n := len(to.list); n == 0 || to.list[n-1].q != s.q {
				s.q.warm()
			}
			if n := len(to.list); s.c != nil && (n == 0 || to.list[n-1].c != s.c) {
				s.c.warm()
			}
			s.warm()
			to.list = append(to.list, settling{s, o.verb, o.requeue, o.requeue})
			if o.verb == VerbAck {
				ch.tallyAck(&to.acks, s.q)
			}
			continue
		}
		upto := ch.unacked.n
		if late {
			upto = ch.unacked.from(o.tag)
		} else if o.tag != 0 {
			if upto = ch.unacked.find(o.tag) + 1; upto == 0 {
				return n + 1, ch.unknownTag(o)
			}
		}
		if upto > settleNow {
			whole := settleAll{ch.unacked.cut(upto), o.verb, o.requeue}
			if o.verb == VerbAck {
				ch.tallyAcks(&to.acks, &whole.left)
			}
			to.whole = append(to.whole, whole)
			continue
		}
		from := len(to.list)
		for i := range upto {
			s := ch.unacked.at(i)
			if s.q == nil {
				continue
			}
			s.warm()
			to.list = append(to.list, settling{*s, o.verb, o.requeue, false})
			if o.verb == VerbAck {
				ch.tallyAck(&to.acks, s.q)
			}
			*s = slot{tag: s.tag}
			ch.unacked.live--
		}
		ch.unacked.trim()
		arrange(to.list[from:])
	}
	return len(ops), nil
}

// arrange puts deliveries that are settled together in the order of RabbitMQ: queue by queue, and of each queue
// first what was got, every message for itself, then consumer by consumer, in order of their tags. What one gives back
// goes out again, and its new room is used, before the next one's turn. Of what a consumer rejects for good the
// highest priorities go first.
func arrange(list []settling) {
	mixed, ranked := false, false
	for i := 1; i < len(list) && !mixed; i++ {
		mixed = list[i].q != list[0].q || list[i].c != list[0].c
		ranked = ranked || list[i].e.Priority != list[0].e.Priority
	}
	if mixed || ranked && list[0].dies() {
		slices.SortFunc(list, func(a, b settling) int {
			if c := byQueue(&a, &b); c != 0 {
				return c
			}
			if c := strings.Compare(a.c.tag(), b.c.tag()); c != 0 {
				return c
			}
			if a.c != nil && a.dies() && a.e.Priority != b.e.Priority && !a.q.own.Config.Quorum {
				return cmp.Compare(b.e.Priority, a.e.Priority)
			}
			return cmp.Compare(a.slot.tag, b.slot.tag)
		})
	}
	for i := range list {
		s := &list[i]
		s.apart = s.requeue && (i == 0 || s.c == nil) || mixed && i > 0 && s.c.tag() != list[i-1].c.tag()
	}
}

// dies says whether the delivery is rejected for good.
func (s *settling) dies() bool { return s.verb != VerbAck && !s.requeue }

func byQueue(a, b *settling) int {
	if a.q == b.q {
		return 0
	}
	return strings.Compare(a.q.name, b.q.name)
}

func (ch *Channel) unknownTag(o op) *Error {
	ch.failed = o.verb
	return refuse(PreconditionFailed, "unknown delivery tag %d", o.tag)
}

// finish carries out resolved settlements, one lock of a queue for each run of its deliveries, and of
// each ring the oldest now, see settleAll.
func (ch *Channel) finish(now int) {
	s, c := &ch.settling, ch.conn
	if ch.timedOut != nil {
		ch.resumeConsumers()
	}
	if len(s.list)+len(s.whole) == 0 {
		return
	}
	t := c.begin()
	if c.info.TimeoutFromLastAck {
		ch.settledAt.Store(t.mono)
	}
	c.account.Acked()
	c.carried(len(s.list), t.mono)
	c.charge(len(s.list) + len(s.whole)*settleNow)
	ch.applySettlements(t, s, now)
}

// applySettlements is the part of finish that any goroutine may run. It empties all.
func (ch *Channel) applySettlements(t *turn, all *settlements, now int) {
	if list := all.list; len(list) > 0 {
		for i := 0; i < len(list); {
			q := list[i].q
			q.mu.Lock()
			for first := i; i < len(list) && list[i].q == q; i++ {
				s := &list[i]
				if s.apart && i > first {
					q.served(t)
				}
				ch.conclude(t, &s.slot, s.verb, s.requeue)
			}
			q.served(t)
			q.mu.Unlock()
		}
		ch.roomier(t)
		clear(list)
		all.list = kept(list)
	}
	if whole := all.whole; len(whole) > 0 {
		for i := range whole {
			ch.settleAll(t, whole[i], now)
			whole[i] = settleAll{}
		}
		all.whole = whole[:0]
	}
}

// conclude settles one delivery. The lock of its queue is held, and the caller ends with served.
func (ch *Channel) conclude(t *turn, s *slot, verb Verb, requeue bool) {
	q := s.q
	ch.unreserve(s.c)
	if t.b.spans.Unsettled.Load() > 0 {
		ch.observeSettlement(t, s, verb, requeue)
	}
	if q.quorum {
		q.mark.log.cancel(s.e.Seq)
	}
	switch {
	case q.deleted:
		q.remove(t, &s.e, RemovedQueueDeleted)
	case verb == VerbAck:
		q.stats.Ack++
		t.changes.Acked = true
		q.sm.Ack(s.c.state(), &s.e)
		q.remove(t, &s.e, RemovedAcknowledged)
	case q.role == roleCursor: // a stream neither requeues nor dead-letters
		q.sm.Ack(s.c.state(), &s.e)
		t.release(&s.e)
	case verb == verbRelease, verb == verbClose && !ch.closeCounts(s):
		q.reclaim(s.c, &s.e)
	case requeue:
		q.requeue(t, s.c, &s.e, verb)
	default:
		q.sm.Ack(s.c.state(), &s.e)
		q.die(t, queue.Dead{Entry: s.e, Reason: queue.Rejected})
	}
}

// served carries out what settlements made possible. Lock held.
func (q *Queue) served(t *turn) {
	if q.deleted {
		return
	}
	q.sm.Requeued(&t.fx)
	if len(t.fx.Dead) > 0 {
		q.apply(t)
	}
	q.dispatch(t)
}

// giveBack requeues what a channel held that is closed: all of a queue at once, as RabbitMQ does.
func (ch *Channel) giveBack(t *turn, left unacked) {
	if left.live > settleNow {
		ch.settleAll(t, settleAll{left: left, verb: verbClose, requeue: true}, settleNow)
		return
	}
	for left.trim(); left.live > 0; {
		ch.settling.list = append(ch.settling.list, settling{slot: left.pop(), verb: verbClose, requeue: true})
	}
	slices.SortStableFunc(ch.settling.list, func(a, b settling) int { return byQueue(&a, &b) })
	ch.finish(settleNow)
}

// settleAll is a ring of deliveries that have one fate.
type settleAll struct {
	left    unacked
	verb    Verb
	requeue bool
}

// settleNow is how many deliveries of a settleAll are settled in the turn that asked for it, unless it is
// a transaction, whose settlements are one record. Those
// beyond it follow in the background, oldest first, so that neither the queue nor other connections of
// the same reader wait for a million of them.
const settleNow = 16 << 10

// settleAll settles a ring: the oldest now deliveries as part of t.
func (ch *Channel) settleAll(t *turn, s settleAll, now int) {
	if s.left.trim(); s.left.live == 0 {
		return
	}
	ch.settleSome(t, &s, now)
	if s.left.live > 0 {
		ch.conn.b.upkeep.settle(ch, s)
	}
}

// settleSome settles the oldest limit deliveries of a ring. Any goroutine, no lock held.
func (ch *Channel) settleSome(t *turn, s *settleAll, limit int) {
	for limit > 0 && s.left.live > 0 {
		q := s.left.at(0).q
		q.mu.Lock()
		for n := 0; n < sweepBatch && s.left.live > 0 && s.left.at(0).q == q; n++ {
			d := s.left.pop()
			ch.conclude(t, &d, s.verb, s.requeue)
			limit--
		}
		q.served(t)
		q.mu.Unlock()
	}
	ch.roomier(t)
}

// Flush executes the channel's batched publishes and settlements. Errors: those of Settle.
func (ch *Channel) Flush() *Error { return ch.settleAndFlush() }

// AwaitSettlements applies the collected acks and makes the next Fence wait for them.
func (ch *Channel) AwaitSettlements() *Error {
	e := ch.Settle()
	ch.conn.changed = max(ch.conn.changed, ch.conn.begin().record())
	return e
}

// SettleUpTo acks or rejects a delivery, and the earlier ones of the same consumer.
func (ch *Channel) SettleUpTo(tag uint64, verb Verb, requeue bool) *Error {
	if e := ch.Settle(); e != nil {
		return e
	}
	ch.peer.Lock()
	last := ch.unacked.find(tag)
	sole := true // no other consumer has an earlier delivery
	for i := range last {
		if s := ch.unacked.at(i); s.q != nil && s.c != ch.unacked.at(last).c {
			sole = false
		} else if s.q != nil {
			ch.ops = append(ch.ops, op{tag: s.tag, verb: verb, requeue: requeue})
		}
	}
	ch.peer.Unlock()
	ch.conn.charge(last / 8)
	earlier := ch.ops
	ch.ops = kept(ch.ops)
	for i := 0; i < len(earlier) && !sole; i++ { // addOp never writes ahead of i
		if e := ch.addOp(earlier[i]); e != nil {
			return e
		}
	}
	return ch.addOp(op{tag: tag, verb: verb, multiple: sole && last > 0, requeue: requeue})
}

// settleOnDelivery acks the entries for which the session set Delivery.Settled. The lock of the
// consumer's queue must be held.
func (ch *Channel) settleOnDelivery(t *turn, c *Consumer, entries []queue.Entry) {
	q := c.q
	for i := range entries {
		q.sm.Ack(c.state(), &entries[i])
		q.remove(t, &entries[i], RemovedAcknowledged)
	}
	stats.CountDeliveries(&q.stats, true, uint64(len(entries)), 0)
	t.reopened = true
	if ch.inflight.Add(-int64(len(entries))); ch.denials.Load() > 0 {
		t.refunded = append(t.refunded, ch)
	}
}
