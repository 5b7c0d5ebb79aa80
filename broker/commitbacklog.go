package broker

import (
	"time"

	"github.com/firemq/firemq/internal/flow"
)

// This file keeps the journal's backlog near its target, so that a confirm never waits long behind the
// writes of others. flow.Backlog derives the target. highWater is the separate limit for memory.

// gateRetry is the time that resumed publishers get to start a commit, before others take their turn.
const gateRetry = time.Millisecond

// paceBulk makes a bulk publisher wait for its turn. It has just stored n bytes.
func (c *Conn) paceBulk(n int64) {
	b := c.b
	// The journal writes one large message while it hashes the next, so a commit needs several.
	const largeMessages = 6
	limit := min(max(largeMessages*n, b.backlog.Target()), 3*b.backlog.Target())
	if b.backlog != nil && c.account.Stored(n, b.store.Committed()) && b.store.Pending() > limit {
		c.account.WaitInTurn(n)
		if !b.store.Behind() { // otherwise a commit follows, which opens the gate
			b.done.Signal()
		}
	}
}

func (b *Broker) openGate() {
	state := flow.BacklogState{Committed: b.store.Committed(), Pending: b.store.Pending(), Target: b.backlog.Target()}
	more := b.budget.OpenGateInTurn(state, func() bool {
		return b.store.Pending() < b.highWater()/2 && !b.store.Full() && !b.pager.behind(true)
	})
	if more && b.store.Pending() == 0 {
		b.gateTimer.Reset(gateRetry)
	}
}

// CommitBacklog returns the uncommitted bytes above which bulk publishers wait now.
func (u *Usage) CommitBacklog() int64 { return u.b.backlog.Target() }
