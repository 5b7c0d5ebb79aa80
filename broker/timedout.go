package broker

import (
	"maps"
	"slices"
)

// With policy.Settings.TimeoutSuspends, a late delivery does not close its channel. The queue takes the
// message back and suspends the consumer. The delivery's tag stays valid without effect, and the consumer
// resumes when the client has settled all such tags.

// timedOut belongs to the connection's reader.
type timedOut struct {
	tags    map[uint64]*Consumer
	open    map[*Consumer]int // the number of each consumer's tags
	resumed []*Consumer       // have none left, and are still suspended
}

// Suspends reports whether the session should call Channel.Suspend, if its client can be told.
func (l Late) Suspends() bool { return l.Consumer != nil && l.queue.settings.Load().TimeoutSuspends }

// BeforeClose precedes the close of a channel for a late delivery. Where a timeout is no failure, it
// returns the consumer's messages. Only the connection's reader may call it.
func (ch *Channel) BeforeClose(l Late) {
	if l.queue.settings.Load().TimeoutSuspends {
		ch.Withdraw(l)
	}
}

// Suspend requeues the late deliveries of a consumer and returns their tags in order. first is false if
// the consumer was suspended or cancelled before. Only the connection's reader may call it.
func (ch *Channel) Suspend(l Late) (tags []uint64, first bool) {
	t, c, q := ch.conn.begin(), l.Consumer, l.queue
	q.mu.Lock()
	_, member := q.members[c]
	first = member && !c.Suspended()
	q.sm.Suspend(&c.Consumer, true)
	q.mu.Unlock()
	if ch.timedOut == nil {
		ch.timedOut = &timedOut{tags: map[uint64]*Consumer{}, open: map[*Consumer]int{}}
	}
	var late unacked
	ch.extract(l, func(s *slot) *unacked {
		if s.tag != l.Tag && s.at+l.Timeout >= t.mono {
			return nil
		}
		tags = append(tags, s.tag)
		ch.timedOut.tags[s.tag] = c
		return &late
	})
	ch.timedOut.open[c] += len(tags)
	ch.settleAll(t, settleAll{left: late, verb: VerbNack, requeue: true}, settleNow)
	return tags, first
}

// settle forgets the tags that an operation names, and reports whether its own tag was one of them.
func (x *timedOut) settle(o op) bool {
	_, found := x.tags[o.tag]
	if found {
		x.forget(o.tag)
	}
	if !o.multiple {
		return found
	}
	for tag := range x.tags {
		if tag < o.tag || o.tag == 0 {
			x.forget(tag)
		}
	}
	return found
}

func (x *timedOut) forget(tag uint64) {
	c := x.tags[tag]
	delete(x.tags, tag)
	x.open[c]--
	if x.open[c] == 0 {
		delete(x.open, c)
		x.resumed = append(x.resumed, c)
	}
}

// drop forgets the tags of a consumer whose client can no longer settle them. x may be nil.
func (x *timedOut) drop(c *Consumer) {
	if x != nil {
		maps.DeleteFunc(x.tags, func(_ uint64, of *Consumer) bool { return of == c })
		delete(x.open, c)
	}
}

// resumeConsumers follows resolve. No lock is held.
func (ch *Channel) resumeConsumers() {
	x := ch.timedOut
	for _, c := range x.resumed {
		c.q.locked(ch.conn.begin(), func(q *Queue, t *turn) {
			q.sm.Suspend(&c.Consumer, false)
			q.dispatch(t)
		})
	}
	x.resumed = slices.Delete(x.resumed, 0, len(x.resumed))
	if len(x.tags) == 0 {
		ch.timedOut = nil
	}
}
