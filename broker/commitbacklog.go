package broker

import (
	"time"

	"github.com/firemq/firemq/internal/flow"
)

// This file keeps the journal's backlog near its target, so that a confirm never waits long behind the
// writes of others. flow.Backlog derives the target. highWater is the separate limit for memory.

// gateRetry is the time that resumed publishers get to start a commit, before others take their turn.
const gateRetry = time.Millisecond

func (ch *Channel) waiter() flow.Waiter { return flow.ChannelWaiter(ch.conn.number, ch.number) }

// paceBulk makes a bulk publisher wait for its turn. The channel has just stored n bytes.
func (ch *Channel) paceBulk(n int64) {
	c, b := ch.conn, ch.conn.b
	if b.backlog == nil {
		return
	}
	if !c.account.Stored(n, b.store.Committed()) {
		b.backlog.NoteWait(ch.waiter()) // even without confirms, its deliveries wait for the commit
		return
	}
	b.backlog.NoteBulk(&c.account, ch.waiter(), c.begin().mono)
	if b.store.Pending() > b.backlog.BulkLimit(n) {
		c.account.WaitInTurn(n)
		if !b.store.Behind() { // otherwise a commit follows, which opens the gate
			b.done.Signal()
		}
	}
}

func (b *Broker) openGate() {
	state := flow.BacklogState{Committed: b.store.Committed(), Pending: b.store.Pending(), Target: b.backlog.BulkTarget()}
	more := b.budget.OpenGateInTurn(state, func() bool {
		return b.store.Pending() < b.highWater()/2 && !b.store.Full() && !b.pager.behind(true)
	})
	if more && b.store.Pending() == 0 {
		b.gateTimer.Reset(gateRetry)
	}
}

// CommitBacklog returns the uncommitted bytes above which bulk publishers wait now.
func (u *Usage) CommitBacklog() int64 { return u.b.backlog.BulkTarget() }
