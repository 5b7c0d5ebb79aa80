package broker

import (
	"iter"
	"sync/atomic"

	"github.com/firemq/firemq/broker/internal/readahead"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
)

// No event loop and no holder of a queue's lock waits for a disk read. A paged message that is not
// in the page cache stays where it is, and the operation is repeated when the message has been read.

// ErrReadWait reports that a request had no effect because its message is being read from disk, or
// because the data format is being raised. The session repeats the request when the connection has no
// kept answers. Callers that are not on an event loop never get this error, because they block.
var ErrReadWait = &Error{Kind: ResourceError, Text: "the request waits for a disk read"}

// queueReads is allocated at a queue's first read, and guarded by Queue.mu.
type queueReads struct {
	window      *readahead.Window
	dispatchDue bool          // a fetch will dispatch the queue
	lateNote    chan headNote // of a read for Queue.Head that has timed out and is still running
}

func (q *Queue) reading() *queueReads {
	if q.reads == nil {
		q.reads = &queueReads{window: q.b.reader.NewWindow()}
	}
	return q.reads
}

// headLoader implements queue.Loader for the queue that a turn has locked.
type headLoader struct {
	t      *turn
	q      *Queue
	missed bool  // the head stayed in the queue
	err    error // why, or nil if it has to be fetched
}

// loadFrom makes q's paged messages leave with their bodies. The caller then checks t.loader.missed.
func (t *turn) loadFrom(q *Queue) {
	t.loader = headLoader{t: t, q: q}
	t.fx.Loader = &t.loader
}

func (l *headLoader) Load(consumer *queue.Consumer, head *queue.Entry) *message.Message {
	m, err := l.q.reading().window.Take(head.Pos, l.t.mono)
	if m != nil {
		recovered := l.q.faults.ReadSucceeded(head.Seq)
		if recovered {
			l.q.b.log.Info("message is readable again; deliveries resumed", "queue", l.q.name, "vhost", l.q.vhost)
		}
		return m
	}
	l.missed, l.err = true, err
	if consumer != nil {
		l.t.unreserve(consumer.Receiver.(*Consumer))
	}
	return nil
}

// upcoming yields the paged messages at the head. q.mu must be held.
func (q *Queue) upcoming(yield func(readahead.Ref) bool) {
	const maxResident = 1024 // bounds the search in a queue with few paged messages
	resident := 0
	for e := range q.sm.Upcoming() {
		if e.Msg != nil {
			resident++
		}
		if resident == maxResident || e.Msg == nil && !yield(readahead.Ref{Pos: e.Pos, Size: e.Size}) {
			return
		}
	}
}

// dispatchAfterRead handles a head that Dispatch could not load. q.mu must be held.
func (q *Queue) dispatchAfterRead(t *turn) {
	switch r := q.reads; {
	case t.loader.err != nil:
		q.headUnreadable(t, t.loader.err)
		t.reopened = true // a corrupt head is gone, and its consumer can take the next message
	case !r.dispatchDue:
		r.dispatchDue = r.window.Fetch(q.sm.Head().Pos, q.upcoming, q.resumeDispatch)
	}
}

func (q *Queue) resumeDispatch() {
	t := q.b.newTurn()
	defer t.free()
	q.locked(t, func(q *Queue, t *turn) {
		q.reads.dispatchDue = false
		q.dispatch(t)
	})
}

// getAfterRead handles a head that Get could not load. Get fails only for the read that it has
// awaited. Another error can be from a request that has left, and the disk may have recovered since.
// q.mu must be held.
func (c *Conn) getAfterRead(t *turn, q *Queue, awaited uint64) *Error {
	pos := q.sm.Head().Pos
	if t.loader.err != nil && pos == awaited {
		q.headUnreadable(t, t.loader.err)
	} else if c.fetch(q.reads.window, pos, q.upcoming) == ErrReadWait {
		c.reads.awaited = pos
		return ErrReadWait
	}
	return refuse(InternalError, "a message of %s cannot be read from disk", queueName(q.name, q.vhost))
}

// connReads is allocated at a connection's first read, and owned by its reader.
type connReads struct {
	window  *readahead.Window
	done    chan struct{} // of the last fetch, for a caller that can block
	awaited uint64        // the position whose read a postponed Get awaits, or 0

	formatError atomic.Pointer[Error] // for a postponed declaration; see enableFormatFor
}

// takeAwaited returns and clears awaited. r may be nil.
func (r *connReads) takeAwaited() (pos uint64) {
	if r != nil {
		pos, r.awaited = r.awaited, 0
	}
	return pos
}

func (c *Conn) reading() *connReads {
	if c.reads == nil {
		c.reads = &connReads{window: c.b.reader.NewWindow()}
	}
	return c.reads
}

func (c *Conn) onEventLoop() bool {
	_, ok := c.peer.(outputHolder)
	return ok
}

// load returns the message at pos, ErrReadWait, or the error of the read. Locks may be held.
func (c *Conn) load(pos uint64) (*message.Message, error) {
	w := c.reading().window
	m, err := w.Take(pos, c.b.mono())
	if m == nil && err == nil {
		err = c.fetch(w, pos, nil)
	}
	return m, err
}

// fetch starts a read for the connection's current request. It returns ErrReadWait or errStopping.
func (c *Conn) fetch(w *readahead.Window, pos uint64, upcoming iter.Seq[readahead.Ref]) error {
	done := make(chan struct{})
	c.reading().done = done
	c.kept.Add(1)
	started := w.Fetch(pos, upcoming, func() {
		c.kept.Add(-1)
		close(done)
		if c.onEventLoop() {
			c.peer.Answered()
		}
	})
	if !started {
		c.kept.Add(-1)
		return errStopping
	}
	return ErrReadWait
}

// awaitedRead waits after ErrReadWait unless the connection is on an event loop, and reports whether
// it did. The caller then repeats its request. No lock is held.
func (c *Conn) awaitedRead(err error) bool {
	if err != ErrReadWait || c.onEventLoop() {
		return false
	}
	<-c.reads.done
	return true
}
