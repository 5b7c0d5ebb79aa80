package broker

import (
	"time"

	"github.com/firemq/firemq/internal/urgency"
)

const (
	// minBacklog is the number of messages that wait for a consumer in a backlogged queue. Coalesced
	// reads at a moderate rate bring fewer at once, so they cannot keep a queue in that state.
	minBacklog = 8
	// Acks are spare if the consumer could receive spareRoom more messages, and spareFactor times as
	// many as it holds. With more than maxSpareUnacked, acks come in batches already.
	spareRoom, spareFactor, maxSpareUnacked = 24, 3, 128
)

// hintedPeer is a Peer whose reads an event loop schedules. See loop.Conn for the methods.
type hintedPeer interface {
	SetGroup(key uint64)
	ReportUrgency(urgency.Level) (delay time.Duration)
}

// reportHints tells the peer about the turn that is ending: how urgent its input was, and which queue
// it has used, so that the publishers and consumers of a queue stay on one event loop.
func (c *Conn) reportHints() {
	t := c.turn
	peer, ok := c.peer.(hintedPeer)
	if !ok || t == nil {
		return
	}
	if t.lastQueue != 0 {
		peer.SetGroup(t.lastQueue)
	} else if len(t.waits) > 0 {
		peer.SetGroup(t.waits[0].id)
	}
	if c.requested || c.Kept() { // the client waits for a response
		t.urgency = urgency.Urgent
	}
	t.changes.AckAge = peer.ReportUrgency(t.urgency)
}

// publishUrgency requires q.mu.
func (q *Queue) publishUrgency() urgency.Level {
	if q.backlogged {
		return urgency.Backlogged
	}
	return urgency.Urgent
}

// settleUrgency requires the queue's lock, and that s has not been applied yet.
func settleUrgency(s *settling) urgency.Level {
	c := s.Consumer
	if s.Queue.backlogged {
		return urgency.Backlogged
	}
	if s.verb != VerbAck || c == nil || c.Unacked() > maxSpareUnacked {
		return urgency.Urgent
	}
	needed := max(spareRoom, spareFactor*c.Unacked())
	limit := c.ch.limit.Load()
	if c.Allowance() < uint64(needed) || limit > 0 && limit-c.ch.inflight.Load() < int64(needed) {
		return urgency.Urgent
	}
	return urgency.SpareAcks
}
