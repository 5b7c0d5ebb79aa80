package broker

import (
	"cmp"

	"github.com/firemq/firemq/broker/internal/browse"
	"github.com/firemq/firemq/broker/internal/headers"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
)

// Peek shows the ready message that follows cursor, or the first one if cursor is empty. It is not a
// delivery and changes nothing; ok is false at the end of the queue. send is called with the Peer
// locked and receives the number of ready messages and the cursor for the next call. Errors: those of
// Conn.Browse, PreconditionFailed (invalid cursor), ResourceError (the message cannot be read).
// If ok is false, a session on an event loop must check RetryGet.
func (ch *Channel) Peek(name, cursor string, send func(d *Delivery, ready int, next string)) (ok bool, err *Error) {
	return ch.PeekIn(name, "", cursor, send)
}

// PeekIn is Peek for the messages in a state: ready (or ""), delayed, retrying or held. For held, name
// is an exchange. A message that its publisher has delayed gets its due time in x-delay-until.
func (ch *Channel) PeekIn(name, state, cursor string, send func(d *Delivery, ready int, next string)) (ok bool, err *Error) {
	if e := ch.settleAndFlush(); e != nil {
		return false, e
	}
	c := ch.conn
	q, from, err := c.peekSource(name, state, cursor)
	if err != nil {
		return false, err
	}
	browser := q.browser()
	browser.SkipBodies = c.onEventLoop()
	if from.Stage.Scheduled() {
		c.pace.Charge(q.Counts().Delayed / delayedPerUnit)
	}
	browser.Page(&Browse{From: from, Limit: 1}, func(m *Browsed) bool {
		c.pace.Charge(browse.Batch + m.Size/bytesPerUnit)
		err = ch.loadPeeked(q, m)
		if m.Msg != nil && q.role == roleHolder && c.isTopic(name) && !c.mayReadHeld(q, m.Msg) {
			err = refuse(AccessRefused, "%s holds a message whose topic user '%s' may not read; browse it instead, which omits such messages",
				exchangeName(name, q.vhost), c.User())
		}
		ok = m.Msg != nil && err == nil
		if ok {
			ch.sendPeeked(q, m, send)
		}
		return false
	})
	return ok, err
}

// delayedPerUnit prices a peek's search of the delayed messages, of which those in memory are unsorted.
const delayedPerUnit = 64

func (c *Conn) peekSource(name, state, cursor string) (q *Queue, from Cursor, err *Error) {
	stage, known := ParseStage(cmp.Or(state, "ready"))
	switch {
	case state == "held":
		stage = StageDelayed
		q, err = c.readableHolder(name, false)
	case !known || stage != StageReady && !stage.Scheduled():
		err = refuse(PreconditionFailed, "invalid state '%.20s': use ready, delayed, retrying or held", state)
	default:
		q, err = c.readable(name)
	}
	if err != nil || cursor == "" {
		return q, Before(stage), err
	}
	from, invalid := ParseCursor(cursor)
	if invalid != nil || from.Stage != stage {
		err = refuse(PreconditionFailed, "invalid cursor: use the cursor of the previous peek, or none")
	}
	return q, from, err
}

// loadPeeked leaves m.Msg nil without an error if the peek must be repeated after a read.
func (ch *Channel) loadPeeked(q *Queue, m *Browsed) *Error {
	if m.Msg == nil && ch.conn.onEventLoop() {
		_, pos, _ := browse.Location(m)
		var cause error
		m.Msg, cause = ch.conn.load(pos)
		if cause == ErrReadWait {
			ch.getAwaitsRead = true
			return nil
		}
		if cause != nil {
			q.browser().LogUnreadable(m.Seq, pos, cause)
		}
	}
	if m.Msg == nil {
		return refuse(ResourceError, "cannot read a message of %s from disk; see the broker's log", queueName(q.name, q.vhost))
	}
	return nil
}

func (ch *Channel) sendPeeked(q *Queue, m *Browsed, send func(d *Delivery, ready int, next string)) {
	d := Delivery{Msg: m.Msg, Redelivered: m.Redelivered}
	if _, _, counted := browse.Location(m); q.countsDeliveries() {
		d.Count = int64(counted)
	}
	if due := browse.PublishersDue(m); due != 0 {
		d.Msg = q.b.withDueHeader(m.Msg, due)
		defer d.Msg.Release()
	}
	ready := q.Counts().Ready
	ch.peer.Lock()
	send(&d, ready, browse.After(m).String())
	if ch.peer.Unlock() {
		ch.conn.begin().touch(ch.peer)
	}
}

// withDueHeader returns a copy whose publish would be due at the same time. The caller gets its reference.
func (b *Broker) withDueHeader(m *message.Message, due int64) *message.Message {
	p, err := b.Codec(m).Decode(m.Props())
	if err != nil { // the session reports that
		m.Retain(1)
		return m
	}
	p.Has |= table.HasHeaders
	p.Headers = headers.With(p.Headers, "x-delay-until", table.IntValue(due))
	return copyWith(m, m.Attributes, b.reencode(m, &p))
}
