package broker

import (
	"slices"

	"github.com/firemq/firemq/broker/queue"
)

// A client library prefetches messages. When it gives back one that its application never received,
// no attempt has failed, so the requeue does not count toward a delivery limit.

// Release is Nack with requeue for deliveries that did not fail.
func (ch *Channel) Release(tag uint64, multiple bool) *Error {
	return ch.addOp(op{tag: tag, verb: verbRelease, multiple: multiple, requeue: true})
}

// ReleaseOnClose makes the close of the channel release every delivery except the listed ones. It
// takes ownership of the list. Only the connection's reader may call it, before that close.
func (ch *Channel) ReleaseOnClose(except []uint64) {
	slices.Sort(except)
	ch.countedOnClose = &except
}

// closeCounts reports whether the close of the channel is a failed attempt for a delivery.
func (ch *Channel) closeCounts(s *slot) bool {
	oversized := s.Entry.Oversized && ch.conn.b.sparesOversized()
	if ch.conn.InHandover() || s.Consumer != nil && s.Consumer.spares || oversized {
		return false
	}
	if ch.conn.severed != nil && ch.conn.severed() {
		return false
	}
	if ch.countedOnClose == nil {
		return true
	}
	_, listed := slices.BinarySearch(*ch.countedOnClose, s.Tag)
	return listed
}

// countedOnCrash returns the pending deliveries for which a crash of the broker is a failed attempt.
// A count in the journal cannot decrease, so that excludes the ones that may wait in a client's buffer
// and then be released. A failover excludes them for all clients. The queue's lock must be held.
func (c *Consumer) countedOnCrash() []queue.Entry {
	switch {
	case !c.q.countsCrashes() || c.NoAck || c.spares || len(c.pending) == 0:
		return nil
	case !c.releases && !c.q.b.opt.SpareFailovers:
		return c.pending
	case c.state().Unacked() == len(c.pending): // the application is waiting for the first one
		return c.pending[:1]
	}
	return nil
}

// countsCrashes reports whether a crash of the broker can count toward the queue's delivery limit. That
// removes a message which crashes the broker. A failover usually has another cause, so it counts only
// if a dead-letter exchange receives the message.
func (q *Queue) countsCrashes() bool {
	return q.quorum && (!q.b.opt.SpareFailovers || q.settings.Load().DeadLetterExchange != nil)
}
