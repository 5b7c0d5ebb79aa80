package broker

import (
	"math"
	"sync"

	"github.com/firemq/firemq/journal"
)

// txCommit is a transaction that is being applied.
//
// A commit is one journal record, so it cannot be split into turns. A commit that exceeds the turn
// budget runs on its own goroutine while its connection rests.
type txCommit struct {
	ch    *Channel
	pubs  []publish
	spill bool

	cancelled bool // the channel closed; guarded by the Peer's lock

	partial bool             // a queue refused a message
	pos     journal.Position // tx.commit-ok waits for this record; 0 if there is none
}

// backgroundCommits runs large commits one at a time. They occupy one processor at most, and a
// shutdown has to wait for only one of them.
type backgroundCommits struct {
	running sync.Mutex // taken before Broker.committing
	pending sync.WaitGroup
}

// TxCommit applies the transaction: publishes, then settlements. They form one journal record, so a
// crash keeps all of them or none; dead letters follow separately. Sink.Committed is called when the
// record is on disk. Errors: PreconditionFailed (not transactional, or a queue refused a publish).
func (ch *Channel) TxCommit() *Error {
	if ch.tx == nil {
		return refuse(PreconditionFailed, "channel is not transactional")
	}
	ch.conn.b.committing.RLock()
	return ch.commitInline()
}

// StartTxCommit is TxCommit for callers on an event loop. If the commit would stall the loop, it
// continues in the background and the connection rests. The broker then calls resume from another
// goroutine. The session must call finish on the connection's reader, treat the result as that of
// TxCommit, and end the turn. finish returns nil if the channel has closed.
func (ch *Channel) StartTxCommit(resume func(finish func() *Error)) *Error {
	if ch.tx == nil {
		return ch.TxCommit()
	}
	conn, b := ch.conn, ch.conn.b
	// The lock is unavailable while a checkpoint waits for a background commit.
	if ch.commitCost() <= turnBudget && b.committing.TryRLock() {
		return ch.commitInline()
	}
	c, t := ch.beginCommit(), conn.begin()
	routed := c.pubs[:0]
	for rest := c.pubs; len(rest) > 0; {
		run := rest[:runOf(rest)]
		if rest = rest[len(run):]; c.accept(t, run) {
			routed = append(routed, run...)
		}
	}
	c.pubs, ch.tx.pubs, ch.tx.commit = routed, nil, &c
	conn.committing = true
	conn.kept.Add(1)
	b.commits.pending.Go(func() {
		c.runInBackground()
		resume(c.resumeConnection)
	})
	return nil
}

// commitCost is the work of committing the open transaction, in units of the turn budget.
func (ch *Channel) commitCost() int { return ch.tx.enqueues + int(ch.txOps.Load()) }

func (ch *Channel) beginCommit() txCommit {
	conn, pubs := ch.conn, ch.tx.pubs
	for i := range pubs {
		pubs[i].seq = 0
	}
	settled := int(ch.txOps.Load())
	if settled > 0 {
		conn.lateOwed = 0
	}
	conn.carried(len(pubs)+settled, conn.begin().now)
	return txCommit{ch: ch, pubs: pubs, spill: conn.b.spills() && conn.owes()}
}

// commitInline commits within the current turn. It releases Broker.committing.
func (ch *Channel) commitInline() *Error {
	ch.conn.charge(ch.commitCost())
	c, t := ch.beginCommit(), ch.conn.begin()
	t.record() // earlier settlements are not part of the transaction
	c.apply(t, false)
	t.b.committing.RUnlock()
	return c.respond()
}

func (c *txCommit) runInBackground() {
	b := c.ch.conn.b
	b.commits.running.Lock()
	defer b.commits.running.Unlock()
	t := b.newTurn()
	defer t.free()
	b.committing.RLock()
	defer b.committing.RUnlock()
	c.apply(t, true)
}

// accept counts a run of publishes and reports whether it has a queue. If it has none, accept
// returns or drops the messages. Only the connection's reader may call it.
func (c *txCommit) accept(t *turn, run []publish) bool {
	ch := c.ch
	ch.received(run)
	if !allGone(run[0].queues) {
		return true
	}
	if t.b.opt.Tracer != nil {
		ch.beginSpans(t, run)
		defer ch.endSpans(t, run, nil)
	}
	ch.unroutable(t, run)
	return false
}

// apply enqueues, settles and appends the record. It does nothing of this if the channel closed
// first. Broker.committing is held for reading. In the background, accept has already seen c.pubs.
func (c *txCommit) apply(t *turn, background bool) {
	ch := c.ch
	settled, ok := c.takeSettlements()
	if !ok {
		for i := range c.pubs {
			c.pubs[i].msg.Release()
		}
		return
	}
	if t.b.journal != nil {
		t.batch = &txBatch{}
	}
	for rest := c.pubs; len(rest) > 0; {
		run := rest[:runOf(rest)]
		if rest = rest[len(run):]; background || c.accept(t, run) {
			c.enqueue(t, run)
		}
		if batch := t.batch; background && (batch == nil || len(batch.messages) == 0) {
			// Nothing depends on the record yet, so deliveries and overflow need not pile up.
			t.batch = nil
			t.end()
			t.batch, t.now = batch, t.b.opt.Now()
		}
	}
	arrangeTx(settled.list)
	ch.applySettlements(t, &settled, math.MaxInt)
	if t.batch != nil {
		c.pos = max(t.batch.append(t), t.batch.original)
		t.batch = nil
	}
}

// takeSettlements is the point after which closing the channel no longer rolls the commit back.
func (c *txCommit) takeSettlements() (s settlements, ok bool) {
	ch := c.ch
	ch.peer.Lock()
	defer ch.peer.Unlock()
	if c.cancelled {
		return s, false
	}
	s, ch.inTx = ch.inTx, settlements{}
	ch.txOps.Store(0)
	ch.stats.Ack += s.acks
	return s, true
}

func (c *txCommit) enqueue(t *turn, run []publish) {
	traced := t.b.opt.Tracer != nil
	if traced {
		c.ch.beginSpans(t, run)
	}
	t.spill = c.spill
	t.b.enqueue(t, run)
	t.spill = false
	for _, r := range t.refused {
		c.partial = c.partial || r.why != taken
	}
	if traced {
		c.ch.endSpans(t, run, t.refused)
	}
}

// resumeConnection completes a background commit on the connection's reader.
func (c *txCommit) resumeConnection() *Error {
	conn := c.ch.conn
	c.ch.tx.commit, conn.committing = nil, false
	conn.kept.Add(-1)
	conn.peer.Answered()
	if c.cancelled {
		return nil
	}
	return c.respond()
}

// respond reports a refused publish, or schedules Sink.Committed.
func (c *txCommit) respond() *Error {
	ch := c.ch
	ch.tx.dropPublishes(ch)
	if c.partial {
		return refuse(PreconditionFailed, "partial tx completion")
	}
	ch.peer.Lock()
	ch.pledge(pledge{pos: c.pos, tx: true})
	ch.peer.Unlock()
	ch.settleConfirms(ch.conn.begin())
	ch.pushBack()
	return nil
}
