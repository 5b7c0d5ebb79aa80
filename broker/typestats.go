package broker

import "github.com/firemq/firemq/broker/policy"

// types allocates the counters once, at their first use, so that idle channels and those of classic
// queues do not pay for them. The Peer is locked.
func (ch *Channel) types() *TypeStats {
	if ch.byType == nil {
		ch.byType = new(TypeStats)
	}
	return ch.byType
}

// copyTypes is for readers of the counters. The Peer is locked.
func (ch *Channel) copyTypes() TypeStats {
	if ch.byType == nil {
		return TypeStats{}
	}
	return *ch.byType
}

// typeStats returns the channel's counters for the type of q, or nil for a classic queue. The Peer
// is locked.
func (ch *Channel) typeStats(q *Queue) *QueueStats {
	switch {
	case q.role == roleCursor:
		return &ch.types().Stream
	case q.isQuorum:
		return &ch.types().Quorum
	}
	return nil
}

// ackTally counts acks between their resolution and their commit.
type ackTally struct{ all, quorum, stream uint64 }

// tallyAck counts the ack of a delivery from q. A channel that has used only classic queues does
// not read q, which is still being prefetched. The Peer is locked.
func (ch *Channel) tallyAck(to *ackTally, q *Queue) {
	to.all++
	if ch.byType != nil {
		to.attribute(q)
	}
}

// tallyAcks is tallyAck for every outstanding delivery of a ring.
func (ch *Channel) tallyAcks(to *ackTally, ring *unackedRing) {
	to.all += uint64(ring.Len())
	if ch.byType == nil {
		return
	}
	for i := range ring.End() {
		if q := ring.At(i).Queue; q != nil {
			to.attribute(q)
		}
	}
}

func (a *ackTally) attribute(q *Queue) {
	switch {
	case q.role == roleCursor:
		a.stream++
	case q.isQuorum:
		a.quorum++
	}
}

// countAcks moves a tally to the channel's counters. The Peer is locked.
func (ch *Channel) countAcks(a *ackTally) {
	ch.stats.Ack += a.all
	ch.noteChange()
	if ch.byType != nil {
		ch.byType.Quorum.Ack += a.quorum
		ch.byType.Stream.Ack += a.stream
	}
	*a = ackTally{}
}

// Type is the type with which the queue was declared. Any goroutine may call it.
func (q *Queue) Type() policy.Type { return q.own.Type }
