package broker

import (
	"bytes"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/internal/procs"
)

// A pledge is a run of publishes whose confirm is due once the journal has committed pos, or
// something else that a channel is told then. They are in the order of the verbs, and the queue of
// a channel is answered from its front; nothing is confirmed before an earlier publish of the channel.
type pledge struct {
	to     uint64         // the run's last sequence number
	pos    store.Position // 0: nothing to wait for
	err    *Error         // the run is this one publish, refused
	tx     bool           // the end of a transaction instead of a publish
	answer []byte         // the answer to another verb instead of a publish
	purges *purges        // of an answer: also waited for; may be nil
}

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

// pledge adds a run to the confirms to be sent. Peer locked.
func (ch *Channel) pledge(p pledge) {
	if p.answer == nil {
		p.pos = ch.confirmAt(p.pos)
	}
	if n := len(ch.wait); n > ch.waitHead && p.run() {
		if last := &ch.wait[n-1]; last.run() && p.pos <= last.pos {
			last.to = p.to
			return
		}
	}
	if ch.waitHead > 0 && len(ch.wait) == cap(ch.wait) {
		n := copy(ch.wait, ch.wait[ch.waitHead:])
		clear(ch.wait[n:])
		ch.wait, ch.waitHead = ch.wait[:n], 0
	}
	ch.wait = append(ch.wait, p)
}

// confirmAt returns the position that the confirm of a publish at pos waits for.
func (ch *Channel) confirmAt(pos store.Position) store.Position {
	if s := ch.conn.b.store; pos == 0 && s.Replicated() {
		return s.Barrier() // a deposed leader's routing may be stale, so it must not confirm
	}
	return pos
}

// run says that it is a run of publishes that were taken.
func (p *pledge) run() bool { return p.err == nil && !p.tx && p.answer == nil && p.pos != awaitsDisk }

// answer sends the confirms and answers that are due and reports whether others still wait, and
// whether the connection's last kept answer was among them. Peer locked.
func (ch *Channel) answer(committed store.Position) (waiting, answered bool) {
	confirmed, answers := uint64(0), 0
	due := ch.told
	say := func() {
		if due > ch.told {
			confirmed += due - ch.told
			ch.sink.Confirm(due, due > ch.told+1)
			ch.told = due
		}
	}
	for ch.waitHead < len(ch.wait) {
		p := &ch.wait[ch.waitHead]
		if p.pos != 0 && p.pos >= committed || p.purges.pending(committed) {
			break
		}
		switch {
		case p.tx:
			ch.sink.Committed()
		case p.answer != nil:
			ch.sink.Answer(p.answer)
			answers++
		case p.err != nil:
			say()
			ch.sink.Nack(p.to, p.err)
			ch.told, due = p.to, p.to
		default:
			due = p.to
		}
		*p = pledge{}
		ch.waitHead++
	}
	say()
	if ch.waitHead == len(ch.wait) {
		ch.wait, ch.waitHead = ch.wait[:0], 0
	}
	if ch.fences > 0 { // the counter may lag until the last of them is confirmed
		fences := min(uint64(ch.fences), confirmed)
		ch.fences -= uint32(fences)
		confirmed -= fences
	}
	ch.stats.Confirm += confirmed
	ch.noteChange()
	return len(ch.wait) > 0, answers > 0 && ch.answered(answers)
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
	if ch.kept.Load() == 0 && (pos == 0 || pos < c.b.store.Committed()) && !purged.pending(c.b.store.Committed()) {
		return false
	}
	c.kept.Add(1)
	ch.kept.Add(1)
	ch.peer.Lock()
	ch.pledge(pledge{pos: pos, answer: bytes.Clone(b), purges: purged})
	ch.peer.Unlock()
	ch.settleConfirms(c.begin())
	if purged != nil {
		c.b.done.signal() // the purge may have finished before the channel was registered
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

// settleConfirms answers what is due now and leaves the rest to the completer.
func (ch *Channel) settleConfirms(t *turn) {
	committed := ch.conn.b.store.Committed()
	ch.peer.Lock()
	if ch.gone {
		ch.peer.Unlock()
		return
	}
	ch.report()
	waiting, answered := ch.answer(committed)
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
	if await {
		ch.conn.b.done.awaitChannel(ch, committed)
	}
}

// completer carries out what waits for the journal: after each commit it dispatches the queues
// whose head waited, sends the confirms that are due and resumes paused publishers. The
// journal's goroutine runs that pass itself. The completer's goroutine runs those that have another
// cause, or that become due during a pass.
type completer struct {
	b    *Broker
	wake chan struct{} // holds one token: a commit happened, or something was registered
	quit chan struct{}
	over chan struct{}

	mu       sync.Mutex        // a leaf
	queues   []*Queue          // guarded by mu; a queue is in it once (Queue.waiting)
	channels []*Channel        // guarded by mu; likewise (Channel.awaiting)
	settling []settled         // guarded by mu
	passing  bool              // a pass is running; guarded by mu
	idlers   []chan<- struct{} // wait until no channel waits; guarded by mu

	started atomic.Bool // the recovery has ended

	passMu sync.Mutex // held during a pass, outside all other locks
	// Guarded by passMu.
	turn        turn
	oldQueues   []*Queue
	oldChannels []*Channel
}

// settled is somebody who waits until the journal has committed pos.
type settled struct {
	pos    store.Position
	done   chan<- struct{}
	purges *purges // also waited for; may be nil
}

func (s *settled) pending(committed store.Position) bool {
	return s.pos != 0 && s.pos >= committed || s.purges.pending(committed)
}

func newCompleter(b *Broker) *completer {
	c := &completer{b: b, wake: make(chan struct{}, 1), quit: make(chan struct{}), over: make(chan struct{})}
	c.turn.b = b
	return c
}

func (c *completer) start() {
	c.started.Store(true)
	go c.run()
}

// committed runs a pass on the journal's goroutine, unless one is running already.
func (c *completer) committed() {
	if !c.started.Load() || !c.passMu.TryLock() {
		c.signal()
		return
	}
	defer c.passMu.Unlock()
	c.pass()
}

// finishPass waits for a running pass, which appends its settlements only at its end.
func (c *completer) finishPass() {
	c.passMu.Lock()
	//lint:ignore SA2001 the lock is a barrier
	c.passMu.Unlock()
}

// stop ends the goroutine and waits for it.
func (c *completer) stop() {
	close(c.quit)
	<-c.over
}

// signal says that the journal committed, or that there may be something to do. Any goroutine.
func (c *completer) signal() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// awaitQueues adds queues, whose waiting marks the caller has set, to what is dispatched after the next
// commit beyond seen. The caller may hold a queue's lock.
func (c *completer) awaitQueues(seen store.Position, queues ...*Queue) {
	c.mu.Lock()
	c.queues = append(c.queues, queues...)
	c.mu.Unlock()
	c.recheck(seen)
}

// again has q, whose waiting mark the caller has set, dispatched soon. The caller may hold q's lock.
func (c *completer) again(q *Queue) {
	c.mu.Lock()
	c.queues = append(c.queues, q)
	c.mu.Unlock()
	c.signal()
}

func (c *completer) awaitChannel(ch *Channel, seen store.Position) {
	c.mu.Lock()
	c.channels = append(c.channels, ch)
	c.mu.Unlock()
	c.recheck(seen)
}

// recheck closes the gap between looking at the committed position and registering: a commit in
// between has signalled too early.
func (c *completer) recheck(seen store.Position) {
	if c.b.store.Committed() > seen {
		c.signal()
	}
}

func (c *completer) run() {
	defer close(c.over)
	for {
		select {
		case <-c.quit:
			return
		case <-c.wake:
			c.passMu.Lock()
			c.pass()
			c.passMu.Unlock()
		}
	}
}

// warmAhead is how many queues before its turn a queue's memory is asked for.
const warmAhead = 4

// burstPeers is the number of connections from which a pass is a burst; see procs.BeginBurst. A
// shorter pass ends before the first response arrives.
const burstPeers = 8

// pass serves everything registered once. What still waits registers again and is served after the next commit.
func (c *completer) pass() {
	t := &c.turn
	t.now, t.mono = c.b.clocks()
	c.mu.Lock()
	c.passing = true
	queues, channels := c.queues, c.channels
	c.queues, c.channels = c.oldQueues[:0], c.oldChannels[:0]
	c.mu.Unlock()

	committed := c.b.store.Committed()
	c.mu.Lock()
	c.settling = slices.DeleteFunc(c.settling, func(s settled) bool {
		if s.pending(committed) {
			return false
		}
		close(s.done)
		return true
	})
	c.mu.Unlock()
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
		if len(q.orphans) > 0 {
			q.await(committed) // the publisher may have seen q.waiting and not registered q again
		}
		q.mu.Unlock()
		queues[i] = nil
	}
	for i, ch := range channels {
		ch.peer.Lock()
		again, answered := false, false
		if !ch.gone {
			again, answered = ch.answer(committed)
		}
		ch.awaiting = again
		if ch.peer.Unlock() {
			t.touch(ch.peer)
		}
		if answered {
			ch.peer.Answered()
		}
		if again {
			c.mu.Lock()
			c.channels = append(c.channels, ch)
			c.mu.Unlock()
		}
		channels[i] = nil
	}
	c.b.openGate()
	c.oldQueues, c.oldChannels = queues, channels
	if len(t.dirty) >= burstPeers {
		procs.BeginBurst()
		defer procs.EndBurst()
	}
	t.end()
	c.mu.Lock()
	c.passing = false
	if len(c.channels) == 0 {
		for _, i := range c.idlers {
			close(i)
		}
		c.idlers = nil
	}
	c.mu.Unlock()
}

// await gives a chan that is closed when the journal has committed pos; it never is when the journal
// fails before. Any goroutine.
func (c *completer) await(pos store.Position) <-chan struct{} { return c.awaitWith(pos, nil) }

// awaitWith is await for a position, which may be 0, and for work in the background.
func (c *completer) awaitWith(pos store.Position, work *purges) <-chan struct{} {
	done := make(chan struct{})
	s := settled{pos: pos, done: done, purges: work}
	if !s.pending(c.b.store.Committed()) {
		close(done)
		return done
	}
	c.mu.Lock()
	c.settling = append(c.settling, s)
	c.mu.Unlock()
	if !s.pending(c.b.store.Committed()) { // the signal came before the registration
		c.signal()
	}
	return done
}

// idle gives a chan that is closed as soon as no channel waits for a confirm. Any goroutine.
func (c *completer) idle() <-chan struct{} {
	i := make(chan struct{})
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.channels) == 0 && !c.passing {
		close(i)
	} else {
		c.idlers = append(c.idlers, i)
	}
	return i
}

// Fence takes a place in the sequence of confirms without publishing. Sink.Confirm covers seq when
// all earlier publishes, and the connection's changes of topology, are on disk.
func (ch *Channel) Fence(seq uint64) {
	ch.flush()
	c := ch.conn
	ch.peer.Lock()
	ch.pledge(pledge{to: seq, pos: c.changed})
	ch.fences++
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
	ch.pledge(pledge{answer: []byte{}})
	ch.peer.Unlock()
	ch.settleConfirms(ch.conn.begin())
}
