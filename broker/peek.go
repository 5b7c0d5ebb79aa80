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
	page, err := ch.PeekPage(&PeekArgs{Source: name, Cursor: cursor, Count: 1}, func(d *Delivery, ready int, next string) bool {
		send(d, ready, next)
		return true
	})
	return page.Sent > 0, err
}

// PeekArgs select the messages of PeekPage.
type PeekArgs struct {
	Source string // a queue, or an exchange for the state held
	State  string // ready (or ""), delayed, retrying or held
	Cursor string
	Count  int // the most messages to send
}

// PeekedPage is the result of PeekPage.
type PeekedPage struct {
	Sent int
	More bool
	// Others describes the source's messages in other states, such as "5 delayed". It is empty if there are none.
	Others string
}

// maxPeekBytes ends a page, so that it does not fill the connection's outbox.
const maxPeekBytes = 256 << 10

// PeekPage is Peek for several messages of any state. send returns false for a message that it cannot
// send. A message that its publisher has delayed gets its due time in x-delay-until. An error concerns
// only the first message, because a later one ends the page instead. A session on an event loop must
// check RetryGet after each page.
func (ch *Channel) PeekPage(a *PeekArgs, send func(d *Delivery, ready int, next string) bool) (page PeekedPage, err *Error) {
	if e := ch.settleAndFlush(); e != nil {
		return page, e
	}
	c := ch.conn
	q, from, err := c.peekSource(a.Source, a.State, a.Cursor)
	if err != nil {
		return page, err
	}
	browser, counts := q.browser(), q.Counts()
	browser.SkipBodies = c.onEventLoop()
	c.pace.Charge(browse.Batch)
	if from.Stage.Scheduled() {
		c.pace.Charge(counts.Delayed / delayedPerUnit)
	}
	bytes, sent := 0, true
	checksTopics := q.role == roleHolder && c.isTopic(a.Source)
	scanned := browser.Page(&Browse{From: from, Limit: min(max(a.Count, 1), browse.Batch)}, func(m *Browsed) bool {
		c.pace.Charge(1 + m.Size/bytesPerUnit)
		err = ch.loadPeeked(q, m)
		if m.Msg != nil && checksTopics && !c.mayReadHeld(q, m.Msg) {
			err = refuse(AccessRefused, "%s holds a message whose topic user '%s' may not read; browse it instead, which omits such messages",
				exchangeName(a.Source, q.vhost), c.User())
		}
		sent = m.Msg != nil && err == nil && ch.sendPeeked(q, m, counts.Ready, send)
		if sent {
			page.Sent++
			bytes += len(m.Msg.Props()) + m.Size
		}
		return sent && bytes < maxPeekBytes
	})
	page.More = scanned.More || !sent
	if others := browse.Others(q.Contents().Messages, from.Stage); others.Total() > 0 {
		page.Others = others.String()
	}
	if page.Sent > 0 {
		err = nil
	}
	return page, err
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

func (ch *Channel) sendPeeked(q *Queue, m *Browsed, ready int, send func(d *Delivery, ready int, next string) bool) bool {
	d := Delivery{Msg: m.Msg, Redelivered: m.Redelivered}
	if _, _, counted := browse.Location(m); q.countsDeliveries() {
		d.Count = int64(counted)
	}
	if due := browse.PublishersDue(m); due != 0 {
		d.Msg = q.b.withDueHeader(m.Msg, due)
		defer d.Msg.Release()
	}
	ch.peer.Lock()
	sent := send(&d, ready, browse.After(m).String())
	if ch.peer.Unlock() {
		ch.conn.begin().touch(ch.peer)
	}
	return sent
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
