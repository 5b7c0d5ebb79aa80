//go:build linux && !poll_opt

package loop

import (
	"iter"

	"github.com/firemq/firemq/pool"
)

// coroutine runs turns that may call Conn.Wait. Control passes directly between it and the event
// loop, so the two never run together and the scheduler is not involved. An event loop reuses one
// coroutine until a turn waits in it.
type coroutine struct {
	resume func() (work func(), ok bool) // work is nil if the turn has ended
	stop   func()
	yield  func(work func()) bool

	// The turn. The event loop sets exactly one of input, tasks and ended.
	conn  *gnetTCP
	input *pool.Buf // a copy, because gnet reuses its buffer
	tasks bool
	ended bool

	// What reached the connection while the turn waited.
	laterInput []byte
	laterTasks bool
	laterEnd   bool
	err        error // for Conn.finish
}

func newCoroutine() *coroutine {
	co := new(coroutine)
	co.resume, co.stop = iter.Pull(func(yield func(func()) bool) {
		co.yield = yield
		for more := true; more; more = yield(nil) {
			co.runTurn()
		}
	})
	return co
}

func (co *coroutine) runTurn() {
	switch {
	case co.input != nil:
		co.conn.feed(co.input.B)
		co.input.Release()
	case co.tasks:
		co.conn.runTasks()
	case co.ended:
		co.conn.finish(co.err)
	}
	co.input, co.tasks, co.ended = nil, false, false
}

func (t *gnetTCP) allowWait() { t.mayWait = true }

func (t *gnetTCP) canWait() bool { return t.turn != nil }

func (t *gnetTCP) wait(work func()) {
	if t.turn == nil {
		panic("BUG: loop: Wait before AllowWait has taken effect")
	}
	t.setBlocked(true)
	t.turn.yield(work)
	t.setBlocked(false)
}

func (c *Conn) setBlocked(on bool) {
	c.ctl.Lock()
	defer c.ctl.Unlock()
	c.blocked = on
	c.setRate()
}

// receive is feed on the event loop, as serveTasks is runTasks and closed is end.
func (t *gnetTCP) receive(b []byte) {
	switch {
	case !t.mayWait:
		t.feed(b)
	case t.closing.Load(): // feed would drop it
	case t.turn != nil: // gnet had polled before the pause, so this happens once per wait at most
		t.turn.laterInput = append(t.turn.laterInput, b...)
	default:
		input := pool.Get(len(b), pool.Receiving)
		input.B = input.B[:copy(input.B, b)]
		t.beginTurn().input = input
		t.continueTurn()
	}
}

func (t *gnetTCP) serveTasks() {
	switch {
	case !t.mayWait:
		t.runTasks()
	case t.turn != nil:
		t.turn.laterTasks = true
	default:
		t.beginTurn().tasks = true
		t.continueTurn()
	}
}

func (t *gnetTCP) closed(err error) {
	if t.hangUp(err) {
		t.readRest()
	}
	if t.beginDrain(err) {
		t.passRest()
		return
	}
	err = t.disconnect(err) // gnet closes the socket next
	switch {
	case !t.mayWait:
		t.finish(err)
	case t.turn != nil:
		t.turn.laterEnd, t.turn.err = true, err
	default:
		t.finishInTurn(err)
	}
}

func (t *gnetTCP) finishInTurn(err error) {
	co := t.beginTurn()
	co.ended, co.err = true, err
	t.continueTurn()
}

func (t *gnetTCP) beginTurn() *coroutine {
	l := t.loop.Load()
	t.turn, l.spare = l.spare, nil
	if t.turn == nil {
		t.turn = newCoroutine()
	}
	t.turn.conn = t
	return t.turn
}

// continueTurn runs the turn until it waits or ends.
func (t *gnetTCP) continueTurn() {
	co, l := t.turn, t.loop.Load()
	work, _ := co.resume()
	if work != nil {
		t.srv.readers.Go(func() {
			defer l.post(t.continueTurn)
			defer t.recoverIn("Wait")
			work()
		})
		return
	}
	input, tasks, end, err := co.laterInput, co.laterTasks, co.laterEnd, co.err
	co.conn, co.laterInput, co.laterTasks, co.laterEnd, co.err = nil, nil, false, false, nil
	if l.spare != nil {
		l.spare.stop()
	}
	t.turn, l.spare = nil, co
	if end {
		t.finishInTurn(err)
		return
	}
	if tasks {
		l.tasks.add(t)
	}
	if input != nil {
		t.receive(input)
	}
}

// recoverIn closes the connection after a panic. It must be deferred.
func (c *Conn) recoverIn(where string) {
	if v := recover(); v != nil {
		c.broken(where, v)
	}
}
