package broker

import "slices"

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
	if ch.conn.InHandover() || s.c != nil && s.c.spares {
		return false
	}
	if ch.countedOnClose == nil {
		return true
	}
	_, listed := slices.BinarySearch(*ch.countedOnClose, s.tag)
	return listed
}
