package broker

import (
	"bytes"

	"github.com/firemq/firemq/broker/internal/commit"
	"github.com/firemq/firemq/broker/internal/store"
)

// Confirms turns publisher confirms on. Errors: PreconditionFailed on a transactional channel.
func (ch *Channel) Confirms() *Error {
	if e := ch.settleAndFlush(); e != nil {
		return e
	}
	if ch.tx != nil {
		return refuse(PreconditionFailed, "cannot switch from tx to confirm mode")
	}
	ch.confirms = true
	ch.peer.Lock()
	ch.mode = ModeConfirm
	ch.peer.Unlock()
	return nil
}

// confirmAt returns the position that the confirm of a publish at pos waits for.
func (ch *Channel) confirmAt(pos store.Position) store.Position {
	if s := ch.conn.b.store; pos == 0 && s.Replicated() {
		return s.Barrier() // a deposed leader's routing may be stale, so it must not confirm
	}
	return pos
}

// answered counts n kept answers that are sent, or never will be, and reports whether the
// connection has no others.
func (ch *Channel) answered(n int) bool {
	ch.kept.Add(int64(-n))
	return ch.conn.kept.Add(int64(-n)) == 0
}

// maxKept bounds the answers that wait on one channel: the session stops reading before it keeps
// more.
const maxKept = 4096

// Answer is called when a verb of the connection has succeeded, before its answer is sent. An answer
// promises that what the verb changed is on disk: until that is so, b, the encoded answer, is copied
// and kept, and Sink.Answer sends it, as it sends what is asked to be sent behind it. False: there is
// nothing to wait for, the session sends b itself.
func (ch *Channel) Answer(b []byte) (kept bool) {
	c := ch.conn
	pos, purged := c.changed, c.purged
	c.changed, c.purged = 0, nil
	if ch.kept.Load() == 0 && (pos == 0 || pos < c.b.store.Committed()) && !purged.Pending(c.b.store.Committed()) {
		return false
	}
	c.kept.Add(1)
	ch.kept.Add(1)
	ch.peer.Lock()
	ch.addReply(commit.Reply{Pos: pos, Frame: bytes.Clone(b), Work: purged})
	ch.peer.Unlock()
	ch.settleConfirms(c.begin())
	if purged != nil {
		c.b.done.Signal() // the purge may have finished before the channel was registered
	}
	ch.pushBack()
	return true
}

// RetryGet reports whether the last Get or Peek must wait for a disk read, or for a commit: of the
// message in a cluster, or of a quorum queue's delivery mark. The session then repeats the request
// when the connection has no kept answers.
func (ch *Channel) RetryGet() bool {
	if ch.getAwaitsRead {
		ch.getAwaitsRead = false
		return true
	}
	if !ch.getAwaitsCommit {
		return false
	}
	ch.getAwaitsCommit, ch.conn.changed = false, ch.conn.b.store.Barrier()
	ch.Answer([]byte{})
	return true
}

// Kept reports whether answers wait on the channel, Full whether they are as many as may. What is not
// to overtake them is to wait: see Peer.Answered. By the reader.
func (ch *Channel) Kept() bool { return ch.kept.Load() > 0 }
func (ch *Channel) Full() bool { return ch.kept.Load() >= maxKept }

// Kept reports whether answers wait on a channel of the connection. By the reader.
func (c *Conn) Kept() bool { return c.kept.Load() > 0 }

// settleConfirms answers what is due now and leaves the rest to the commit notifier.
func (ch *Channel) settleConfirms(t *turn) {
	committed := ch.conn.b.store.Committed()
	ch.peer.Lock()
	if ch.gone {
		ch.peer.Unlock()
		return
	}
	ch.report()
	waiting, answered := ch.sendReplies(committed)
	await := waiting && !ch.awaiting
	if await {
		ch.awaiting = true
	}
	if ch.peer.Unlock() {
		t.touch(ch.peer)
	}
	if answered {
		ch.peer.Answered()
	}
	if waiting {
		ch.conn.b.backlog.NoteWait(ch.waiter())
	}
	if await {
		ch.conn.b.done.AwaitChannel(ch, committed)
	}
}

// Fence takes a place in the sequence of confirms without publishing. Sink.Confirm covers seq when
// all earlier publishes, and the connection's changes of topology, are on disk.
func (ch *Channel) Fence(seq uint64) {
	ch.flush()
	c := ch.conn
	ch.peer.Lock()
	ch.addReply(commit.Reply{Seq: seq, Pos: c.changed})
	ch.pending.CountFence()
	ch.peer.Unlock()
	c.changed = 0
	ch.settleConfirms(c.begin())
}

// AwaitConfirms makes Conn.Kept true until the confirms that are pending now have been sent.
func (ch *Channel) AwaitConfirms() {
	ch.flush()
	ch.conn.kept.Add(1)
	ch.kept.Add(1)
	ch.peer.Lock()
	ch.addReply(commit.Reply{Frame: []byte{}})
	ch.peer.Unlock()
	ch.settleConfirms(ch.conn.begin())
}

// addReply queues a confirm or a response. The outbox lock must be held.
func (ch *Channel) addReply(r commit.Reply) {
	if r.Frame == nil {
		r.Pos = ch.confirmAt(r.Pos)
	}
	ch.pending.Add(r)
}

// sendReplies sends the replies that are due. It reports whether other replies wait, and whether the connection's
// last deferred response was sent. The outbox lock must be held.
func (ch *Channel) sendReplies(committed store.Position) (waiting, answered bool) {
	confirmed, frames := ch.pending.Send(committed, ch.sink)
	ch.stats.Confirm += confirmed
	ch.noteChange()
	return !ch.pending.Empty(), frames > 0 && ch.answered(frames)
}
