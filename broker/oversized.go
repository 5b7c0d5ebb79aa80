package broker

import (
	"fmt"
	"strings"

	"github.com/firemq/firemq/broker/internal/queuestate"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/broker/queue"
)

// A message that is too large for a consumer returns to its queue, and then ends the next consumer
// too. The broker cannot know whether another client will take it, so it keeps and reports it.

type (
	// Excess describes a delivery that exceeds a limit of its client.
	Excess = queuestate.Excess
	// Oversized is a message that was too large for a consumer.
	Oversized = queuestate.Oversized
)

// OversizedMode selects what happens to a message of 1 MiB or more that reaches its delivery limit
// through a disconnection, and has no dead-letter target.
type OversizedMode uint8

const (
	// OversizedBounded retains the message until it expires or a live message needs its space.
	OversizedBounded OversizedMode = iota
	// OversizedKeep retains the message regardless of its TTL and the queue's length limits.
	OversizedKeep
	// OversizedDrop applies the delivery limit regardless of sizes.
	OversizedDrop
)

const (
	// maxSpared bounds spareCompanions for one message, which could itself be the cause.
	maxSpared = 1000
	// oversizedShownMillis is how long a message is reported whose effect cannot be checked.
	oversizedShownMillis = 3600_000
)

// sparesOversized reports whether the size of a message affects its delivery limit.
func (b *Broker) sparesOversized() bool { return b.opt.OversizedMessages != OversizedDrop }

// Oversized returns the message that obstructs a queue, or nil. A message of a stream and a skipped
// one are returned for an hour.
func (q *Queue) Oversized() *Oversized {
	o := q.oversized.Latest()
	if o == nil {
		return nil
	}
	current := q.b.Now()-o.At < oversizedShownMillis
	if !o.Skipped && !q.IsStream() {
		q.mu.Lock()
		current = !q.deleted && o.Obstructs(&q.sm)
		q.mu.Unlock()
	}
	if !current {
		return nil
	}
	shown := *o
	shown.Seq = q.shownPosition(o)
	return &shown
}

// shownPosition returns the number that selects the message in a command. A crash shifts it.
func (q *Queue) shownPosition(o *Oversized) uint64 {
	if q.IsStream() {
		return o.Seq
	}
	return q.numbering.Shown(o.Seq)
}

// takeOversized moves the session's report out of a delivery, which is reused.
func takeOversized(d *Delivery, e *queue.Entry) *Oversized {
	o := &Oversized{Excess: *d.Excess, Seq: e.Seq}
	if d.HasOffset {
		o.Seq = d.Offset
	}
	d.Excess = nil
	e.Oversized = true
	return o
}

// suspectOversized is called for a delivery whose channel has closed. The second such end of a large
// message's delivery is the only sign of a limit that the protocol cannot state.
func (q *Queue) suspectOversized(t *turn, c *Conn, e *queue.Entry) {
	if e.Size >= queue.SuspectSize && e.Redelivered {
		q.reportOversized(t, c, &Oversized{Excess: Excess{Size: int(e.Size)}, Seq: e.Seq})
	}
	e.Oversized = e.Size >= queue.SuspectSize && q.isLastAttempt(e) // for diedOfSize
}

func (q *Queue) isLastAttempt(e *queue.Entry) bool {
	return q.DeliveryLimit() != queue.None && int64(e.Deliveries) >= q.DeliveryLimit()
}

// spareCompanions is called with the deliveries of a closed channel. The small messages that were
// prefetched with a suspect fail as often as it does, and their delivery limit would drop them. So the
// close counts only for the large ones, which leave the queue first.
func (ch *Channel) spareCompanions(left *unackedRing) {
	if !ch.conn.b.sparesOversized() {
		return
	}
	var suspected, repeated bool
	// A client reads no further than the suspect, so few deliveries are unacknowledged before it.
	for i := range min(left.End(), settleNow) {
		if s := left.At(i); s.Queue != nil && s.Entry.Size >= queue.SuspectSize && ch.closeCounts(s) {
			suspected = true
			repeated = repeated || s.Entry.Redelivered
		}
	}
	if !suspected {
		return
	}
	for i := range left.End() {
		s := left.At(i)
		q, e := s.Queue, &s.Entry
		// A limit of 0 asks for at most one delivery.
		atRisk := q != nil && e.Size < queue.SuspectSize && q.DeliveryLimit() > 0 && q.settings.Load().DeadLetterExchange == nil
		// The first close with a large message usually has another cause, unless it follows another suspect.
		if atRisk && (repeated || e.Uncounted > 0 || q.isLastAttempt(e)) && e.Uncounted < maxSpared && ch.closeCounts(s) {
			e.Oversized = true
			e.Uncounted++
		}
	}
}

// OversizedError is the Faults.DeadLetterError of a message that is retained instead of dropped,
// because no consumer may have received it.
type OversizedError struct {
	Seq  uint64
	Size int // of the body
}

func (e OversizedError) Error() string {
	return fmt.Sprintf("the message with sequence number %d has %d bytes, which may be too large for its consumers, "+
		"and it needs a dead-letter exchange with a bound queue", e.Seq, e.Size)
}

// diedOfSize reports whether a dead letter must not be dropped. Entry.Oversized is not stored, so a
// letter that is already retained gets the benefit of the doubt. No lock is held.
func diedOfSize(d *deadItem, now int64) bool {
	e := &d.Entry
	retained := e.Death != 0
	switch d.Reason {
	case queue.DeliveryLimit:
		return e.Size >= queue.SuspectSize && (retained || e.Oversized) && d.q.mayRetainSuspect(e, now)
	case queue.Rejected:
		return (retained || e.Oversized && d.q.b.opt.MQTTKeepOversized) && strings.HasPrefix(d.q.name, policy.MQTTQueuePrefix)
	}
	return false
}

func (q *Queue) mayRetainSuspect(e *queue.Entry, now int64) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.b.sparesOversized() && q.sm.MayRetain(e, now)
}

// displaceSuspects gives a last attempt to the suspects whose space new messages have taken. The retry
// timer finds those that lose it in other ways. q.mu must be held, and apply must follow.
func (q *Queue) displaceSuspects(t *turn) {
	if q.sm.HasSuspects() && q.retryPurged == nil {
		q.retrying += q.sm.RetryDisplaced(&t.fx)
	}
}

// ReportOversized is for a session that delivers chunks, and so has no Delivery.Excess. Only the
// connection's reader may call it.
func (c *Consumer) ReportOversized(o *Oversized) {
	t := c.q.b.newTurn()
	defer t.free()
	c.q.reportOversized(t, c.ch.conn, o)
}

// reportOversized records and logs a message. The Peer must not be locked.
func (q *Queue) reportOversized(t *turn, c *Conn, o *Oversized) {
	position, fix := "seq", "upgrade the client or raise its limit, or pause the queue and set the message aside with firemq ctl move --sequence"
	if q.role == roleCursor {
		q = q.cursor.source
		position, fix = "offset", "upgrade the client or raise its limit, or start the consumer at the next offset"
	}
	o.Protocol, o.Connection, o.User, o.At = c.info.Protocol, c.info.Name, c.User(), t.now
	if !q.oversized.Record(*o, t.mono) || o.Skipped { // the session logs each skipped message
		return
	}
	details := []any{"queue", q.name, "vhost", q.vhost, position, q.shownPosition(o), "size", o.Size, "protocol", o.Protocol, "peer", o.Connection, "user", o.User}
	if o.Limit == "" {
		q.b.log.Warn("message may be too large for its consumers, which disconnect while they have it; "+fix, details...)
		return
	}
	q.b.log.Warn("message is too large for a consumer; "+fix, append(details, "limit", o.Limit, "max", o.Max)...)
}
