package broker

import (
	"cmp"

	"github.com/firemq/firemq/broker/internal/commit"
	"github.com/firemq/firemq/broker/internal/store"
)

// warmAhead is the distance at which the memory of a waiting queue is prefetched.
const warmAhead = 4

// commitPass serves the queues and channels that waited for a commit. Its first stage encodes their
// deliveries and replies into outboxes, and its second writes those to the sockets.
//
// With two stages, a connection gets one write per pass whichever shares have output for it, and the
// writes to the consumers of a single queue are divided too. Shares need no lock of their own,
// because event loops also dispatch and confirm during a pass.
type commitPass struct {
	b           *Broker
	workers     *commit.Workers[Peer]
	partitioner commit.Partitioner
	shares      []*passShare

	// Valid during a pass, and read-only while its shares run.
	queues    []*Queue
	channels  []*Channel
	committed store.Position
	dirty     []Peer
}

// passShare is the state of one worker. Its lists are used only in a divided pass.
type passShare struct {
	turn     turn
	queues   []*Queue
	channels []*Channel
}

func newCommitPass(b *Broker) *commitPass {
	p := &commitPass{b: b}
	p.workers = commit.NewWorkers[Peer](p.encodeShare)
	return p
}

// run is one pass. Calls do not overlap.
func (p *commitPass) run(queues []*Queue, channels []*Channel, committed store.Position) {
	p.queues, p.channels, p.committed = queues, channels, committed
	items := len(queues) + len(channels)
	shares := p.partition(p.workers.Shares(items))
	p.workers.Encode(shares, items)
	for _, s := range p.shares[:shares] {
		p.dirty = append(p.dirty, s.turn.dirty...)
		s.turn.dirty = cleared(s.turn.dirty)
		s.queues = cleared(s.queues)
		s.channels = cleared(s.channels)
	}
	p.b.openGate()
	p.workers.Flush(p.dirty)
	p.dirty = cleared(p.dirty)
}

// partition fills the lists of up to limit shares, and returns the number to run. A connection's
// channels and the queues that last delivered to it stay together and in order, so that workers
// rarely contend for an outbox.
func (p *commitPass) partition(limit int) int {
	for len(p.shares) < limit {
		p.shares = append(p.shares, &passShare{turn: turn{b: p.b}})
	}
	if limit == 1 {
		return 1
	}
	p.partitioner.Reset(limit)
	for _, q := range p.queues {
		s := p.shares[p.partitioner.Share(cmp.Or(q.servesConn.Load(), uint32(q.id)))]
		s.queues = append(s.queues, q)
	}
	for _, ch := range p.channels {
		s := p.shares[p.partitioner.Share(ch.conn.number)]
		s.channels = append(s.channels, ch)
	}
	return max(p.partitioner.Used(), 1)
}

func (p *commitPass) encodeShare(share, shares int) {
	s := p.shares[share]
	queues, channels := p.queues, p.channels
	if shares > 1 {
		queues, channels = s.queues, s.channels
	}
	t := &s.turn
	t.now, t.mono = p.b.clocks()
	p.dispatch(t, queues)
	p.reply(t, channels)
	t.endWithoutFlush()
}

func (p *commitPass) dispatch(t *turn, queues []*Queue) {
	for i, q := range queues {
		if ahead := i + warmAhead; ahead < len(queues) {
			queues[ahead].warm()
		}
		if ahead := i + warmAhead/2; ahead < len(queues) {
			queues[ahead].warmConsumer()
		}
		q.mu.Lock()
		q.waiting = false
		if q.deleted {
			q.adopt(t)
		} else {
			q.dispatch(t)
		}
		if q.hasOrphans {
			q.await(p.committed) // the publisher may have seen q.waiting and not registered q again
		}
		q.mu.Unlock()
	}
}

func (p *commitPass) reply(t *turn, channels []*Channel) {
	for _, ch := range channels {
		ch.peer.Lock()
		again, answered := false, false
		if !ch.gone {
			again, answered = ch.sendReplies(p.committed)
		}
		ch.awaiting = again
		if ch.peer.Unlock() {
			t.touch(ch.peer)
		}
		if answered {
			ch.peer.Answered()
		}
		if again {
			p.b.done.KeepChannel(ch)
		}
	}
}

// cleared empties a list for reuse, without keeping its elements in memory.
func cleared[T any](list []T) []T {
	clear(list)
	return list[:0]
}
