package broker

import (
	"slices"
	"sync"
)

// PartialPublishes remembers which queues have accepted the publishes that other queues rejected. A
// publisher within the process can then retry such a publish without duplicates, which no protocol
// can express. It must retry every rejected publish, one at a time, or close its channel.
//
// The zero value is ready for one channel, and is safe for concurrent use.
type PartialPublishes struct {
	mu       sync.Mutex          // a leaf
	accepted map[uint64][]*Queue // by sequence number, until the publish is retried
	retry    uint64              // the sequence number of the last retry
	omitted  []*Queue            // from that retry
}

// rejection is one queue's refusal of a publish of the current run.
type rejection struct {
	index int
	q     *Queue
}

// TrackPartial makes the channel use p, which may be nil. It must precede the first publish.
func (ch *Channel) TrackPartial(p *PartialPublishes) { ch.partial = p }

// Retry announces that the publish seq will repeat the publish failed.
func (p *PartialPublishes) Retry(seq, failed uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if failed != p.retry {
		p.omitted = nil
	}
	p.retry = seq
	p.omitted = append(p.omitted, p.accepted[failed]...)
	delete(p.accepted, failed)
}

// narrow removes the queues that already have the message from the route of a retry.
func (p *PartialPublishes) narrow(pub *publish) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if pub.seq != p.retry || len(p.omitted) == 0 {
		return
	}
	pub.queues = slices.DeleteFunc(slices.Clone(pub.queues), func(q *Queue) bool { return slices.Contains(p.omitted, q) })
	pub.mandatory = false // it has been routed, even if the rejecting queue is gone
}

// reject records that a queue has not taken a publish of the current run.
func (t *turn) reject(index int, r refusal) {
	r.count = t.refused[index].count + 1
	t.refused[index] = r
	t.rejections = append(t.rejections, rejection{index, r.q})
}

// notePartial follows the enqueue of a run, and precedes its confirms.
func (ch *Channel) notePartial(t *turn, pubs []publish) {
	p := ch.partial
	if p == nil || len(t.rejections) == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.accepted == nil {
		p.accepted = map[uint64][]*Queue{}
	}
	for _, r := range t.rejections {
		pub := &pubs[r.index]
		queues, known := p.accepted[pub.seq]
		if !known {
			queues = slices.Clone(pub.queues)
		}
		p.accepted[pub.seq] = without(queues, r.q)
	}
}
