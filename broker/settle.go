package broker

import (
	"cmp"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker/internal/stats"
	"github.com/firemq/firemq/broker/internal/unacked"
	"github.com/firemq/firemq/broker/queue"
)

// The settlements that only the broker itself uses.
const (
	verbClose    = VerbReject + 1 + iota // the channel closed with the delivery unacked
	verbRelease                          // requeued without a failed attempt
	verbFail                             // a nack after a failed attempt
	verbWithdraw                         // taken back from a consumer that has ended or timed out
)

// maxOps is how many settlements a channel collects before they are carried out.
// Every channel that acks in bursts keeps about 100 bytes for each.
const maxOps = 64

type (
	slot        = unacked.Slot[Queue, Consumer]
	unackedRing = unacked.Ring[Queue, Consumer]
)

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

// warmMessage asks for the memory of the message, which the settlement gives back.
func warmMessage(s *slot) {
	if m := s.Entry.Msg; m != nil {
		m.Warm()
	}
}

// resolve takes the deliveries that ops name off the ring. It stops at the first unknown tag with the
// error, and tells how many ops it has dealt with, the wrong one included. Peer locked.
func (ch *Channel) resolve(ops []op, to *settlements) (done int, err *Error) {
	for n, o := range ops {
		late := ch.timedOut != nil && ch.timedOut.Settle(o.tag, o.multiple)
		if late && !o.multiple {
			continue
		}
		if !o.multiple {
			i := ch.unacked.Find(o.tag)
			if i < 0 {
				return n + 1, ch.unknownTag(o)
			}
			s := ch.unacked.Take(i)
			if n := len(to.list); n == 0 || to.list[n-1].Queue != s.Queue {
				s.Queue.warm()
			}
			if n := len(to.list); s.Consumer != nil && (n == 0 || to.list[n-1].Consumer != s.Consumer) {
				s.Consumer.warm()
			}
			warmMessage(&s)
			to.list = append(to.list, settling{s, o.verb, o.requeue, o.requeue})
			if o.verb == VerbAck {
				ch.tallyAck(&to.acks, s.Queue)
			}
			continue
		}
		upto := ch.unacked.End()
		if late {
			upto = ch.unacked.From(o.tag)
		} else if o.tag != 0 {
			if upto = ch.unacked.Find(o.tag) + 1; upto == 0 {
				return n + 1, ch.unknownTag(o)
			}
		}
		if upto > settleNow {
			whole := settleAll{left: ch.unacked.Cut(upto), verb: o.verb, requeue: o.requeue}
			if o.verb == VerbAck {
				ch.tallyAcks(&to.acks, &whole.left)
			}
			to.whole = append(to.whole, whole)
			continue
		}
		from := len(to.list)
		for i := range upto {
			s := ch.unacked.At(i)
			if s.Queue == nil {
				continue
			}
			warmMessage(s)
			to.list = append(to.list, settling{*s, o.verb, o.requeue, false})
			if o.verb == VerbAck {
				ch.tallyAck(&to.acks, s.Queue)
			}
			ch.unacked.Clear(s)
		}
		ch.unacked.Trim()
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
		mixed = list[i].Queue != list[0].Queue || list[i].Consumer != list[0].Consumer
		ranked = ranked || list[i].Entry.Priority != list[0].Entry.Priority
	}
	if mixed || ranked && list[0].dies() {
		slices.SortFunc(list, func(a, b settling) int {
			if c := byQueue(&a, &b); c != 0 {
				return c
			}
			if c := strings.Compare(a.Consumer.tag(), b.Consumer.tag()); c != 0 {
				return c
			}
			if a.Consumer != nil && a.dies() && a.Entry.Priority != b.Entry.Priority && !a.Queue.own.Config.Quorum {
				return cmp.Compare(b.Entry.Priority, a.Entry.Priority)
			}
			return cmp.Compare(a.slot.Tag, b.slot.Tag)
		})
	}
	for i := range list {
		s := &list[i]
		s.apart = s.requeue && (i == 0 || s.Consumer == nil) || mixed && i > 0 && s.Consumer.tag() != list[i-1].Consumer.tag()
	}
}

// dies says whether the delivery is rejected for good.
func (s *settling) dies() bool { return s.verb != VerbAck && !s.requeue }

func byQueue(a, b *settling) int {
	if a.Queue == b.Queue {
		return 0
	}
	return strings.Compare(a.Queue.name, b.Queue.name)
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
	c.limits.Acked()
	c.pace.CountMessages(len(s.list), t.mono)
	c.pace.Charge(len(s.list) + len(s.whole)*settleNow)
	ch.applySettlements(t, s, now)
}

// applySettlements is the part of finish that any goroutine may run. It empties all.
func (ch *Channel) applySettlements(t *turn, all *settlements, now int) {
	if list := all.list; len(list) > 0 {
		for i := 0; i < len(list); {
			q := list[i].Queue
			q.mu.Lock()
			t.urgency.Raise(settleUrgency(&list[i])) // the first of a run stands for all
			for first := i; i < len(list) && list[i].Queue == q; i++ {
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
	q := s.Queue
	ch.unreserve(s.Consumer)
	if s.Consumer != nil {
		s.Consumer.settledAt = t.mono
	}
	if t.b.spans.Unsettled.Load() > 0 {
		ch.observeSettlement(t, s, verb, requeue)
	}
	if q.quorum {
		q.mark.Log.Cancel(s.Entry.Seq)
	}
	if verb == verbClose { // the returned messages can exceed a length limit
		q.trash.protected = max(q.trash.protected, s.Entry.Seq+1)
	}
	switch {
	case q.deleted:
		q.concludeDeleted(t, s, verb)
	case verb == VerbAck:
		q.stats.Ack++
		t.changes.Acked = true
		q.sm.Ack(s.Consumer.state(), &s.Entry)
		q.remove(t, &s.Entry, RemovedAcknowledged)
	case q.role == roleCursor: // a stream neither requeues nor dead-letters
		q.sm.Ack(s.Consumer.state(), &s.Entry)
		t.release(&s.Entry)
	case verb == verbRelease, verb == verbClose && !ch.closeCounts(s):
		s.Entry.Oversized = false
		q.reclaim(s.Consumer, &s.Entry)
	case requeue:
		s.Entry.Oversized = false
		if verb == verbClose {
			q.suspectOversized(t, ch.conn, &s.Entry)
		}
		delayed := q.requeue(t, s.Consumer, &s.Entry, verb)
		if !delayed && !ch.conn.info.Internal { // the management API requeues the messages that it shows
			q.faults.CountRequeue(s.Entry.Seq, s.Entry.Requeues()+1, t.mono)
		}
	default:
		q.sm.Ack(s.Consumer.state(), &s.Entry)
		if len(t.fx.Dead) > 0 { // an earlier delivery of the batch has reached its limit
			q.apply(t)
		}
		q.die(t, queue.Dead{Entry: s.Entry, Reason: queue.Rejected})
	}
	if c := s.Consumer; c != nil && c.leaving && c.Unacked() == 0 {
		q.setLeaving(nil)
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
func (ch *Channel) giveBack(t *turn, left unackedRing) {
	ch.spareCompanions(&left)
	if left.Len() > settleNow {
		ch.settleAll(t, settleAll{left: left, verb: verbClose, requeue: true}, settleNow)
		return
	}
	for left.Trim(); left.Len() > 0; {
		ch.settling.list = append(ch.settling.list, settling{slot: left.Pop(), verb: verbClose, requeue: true})
	}
	slices.SortStableFunc(ch.settling.list, func(a, b settling) int { return byQueue(&a, &b) })
	ch.finish(settleNow)
}

// settleAll is a ring of deliveries that have one fate.
type settleAll struct {
	left    unackedRing
	verb    Verb
	requeue bool
	held    []*Queue // their deliveries wait until left is empty
}

// settleNow is how many deliveries of a settleAll are settled in the turn that asked for it, unless it is
// a transaction, whose settlements are one record. Those
// beyond it follow in the background, oldest first, so that neither the queue nor other connections of
// the same reader wait for a million of them.
const settleNow = 16 << 10

// settleAll settles a ring: the oldest now deliveries as part of t.
func (ch *Channel) settleAll(t *turn, s settleAll, now int) {
	if s.left.Trim(); s.left.Len() == 0 {
		return
	}
	if s.requeue {
		s.held = holdOrderedQueues(&s.left)
	}
	ch.settleSome(t, &s, now)
	if s.left.Len() > 0 {
		ch.conn.b.upkeep.settle(ch, s)
	}
}

// settleSome settles the oldest limit deliveries of a ring. Any goroutine, no lock held.
func (ch *Channel) settleSome(t *turn, s *settleAll, limit int) {
	for limit > 0 && s.left.Len() > 0 {
		q := s.left.At(0).Queue
		q.mu.Lock()
		for n := 0; n < sweepBatch && s.left.Len() > 0 && s.left.At(0).Queue == q; n++ {
			d := s.left.Pop()
			ch.conclude(t, &d, s.verb, s.requeue)
			limit--
		}
		q.served(t)
		q.mu.Unlock()
	}
	if s.left.Len() == 0 {
		for _, q := range s.held {
			q.locked(t, (*Queue).endHold)
		}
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
	last := ch.unacked.Find(tag)
	sole := ch.timedOut == nil // no other consumer has an earlier delivery, even a timed-out one
	for i := range last {
		if s := ch.unacked.At(i); s.Queue != nil && s.Consumer != ch.unacked.At(last).Consumer {
			sole = false
		} else if s.Queue != nil {
			ch.ops = append(ch.ops, op{tag: s.Tag, verb: verb, requeue: requeue})
		}
	}
	ch.peer.Unlock()
	ch.conn.pace.Charge(last / 8)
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
	if ch.inflight.Add(-int64(len(entries))); ch.waiters.Len() > 0 {
		t.refunded = append(t.refunded, ch)
	}
}
