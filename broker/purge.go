package broker

import (
	"sync/atomic"

	"github.com/firemq/firemq/journal"
)

// purges tracks when the purges of a durable queue are on disk. A large backlog is settled in the
// background, so the journal position is not known when PurgeQueue returns. Any goroutine may read
// the fields; they change under Queue.mu.
type purges struct {
	running atomic.Int32
	last    atomic.Uint64 // position of the last settle record of a finished purge
}

// pending reports whether p, which may be nil, has a purge that is not committed yet.
func (p *purges) pending(committed journal.Position) bool {
	if p == nil {
		return false
	}
	if p.running.Load() > 0 {
		return true
	}
	last := p.last.Load()
	return last != 0 && last >= committed
}

// PurgeQueue removes all messages of a queue except the unacked ones, and returns their number.
// Channel.Answer defers the response until the purge is on disk. Errors: NotFound, ResourceLocked,
// AccessRefused.
func (c *Conn) PurgeQueue(name string) (int, *Error) {
	if e := c.allowQueue(rightRead, name); e != nil {
		return 0, e
	}
	c.finishCollected()
	q, e := c.queue(name)
	if e != nil {
		return 0, e
	}
	t := c.begin()
	q.mu.Lock()
	s := sweep{q: q, backlog: q.sm.Purge(), why: RemovedPurged}
	q.purges.running.Add(1)
	q.page(t)
	q.mu.Unlock()
	if q.journaled() {
		c.purged = &q.purges
	}
	n := s.backlog.Len()
	c.b.upkeep.sweep(t, s)
	return n, nil
}

// finishPurge is called when all settle records of a purge are appended, the last one at pos.
func (q *Queue) finishPurge(pos journal.Position) {
	q.mu.Lock()
	q.purges.last.Store(max(q.purges.last.Load(), pos))
	q.purges.running.Add(-1)
	q.mu.Unlock()
	q.b.done.signal()
}

// Purged returns a channel that is closed when the connection's last purge is on disk. It is for
// callers that do not respond through Channel.Answer. It stays open if the disk fails.
func (c *Conn) Purged() <-chan struct{} {
	done := make(chan struct{})
	if c.purged == nil {
		close(done)
		return done
	}
	w := c.b.done
	w.mu.Lock()
	w.settling = append(w.settling, settled{done: done, purges: c.purged})
	w.mu.Unlock()
	w.signal()
	return done
}
