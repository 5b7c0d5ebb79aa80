package admission

import (
	"container/list"
	"net"
	"time"
)

// Ticket is a connection's place in a Gate. It is safe for concurrent use. The methods without a
// result have no effect on a ticket that has ended, or on nil.
type Ticket struct {
	gate     *Gate         // immutable
	remote   net.Addr      // immutable
	admitted chan struct{} // immutable

	// Guarded by gate.mu.
	place     *list.Element // in the gate's queue or pending list; nil after the end
	work      int           // calls of Busy without their Idle; the admission is the first
	idleSince time.Time
	idled     time.Duration // before idleSince
	abort     func()
}

// Admitted returns a chan that is closed when the ticket is admitted.
func (t *Ticket) Admitted() <-chan struct{} { return t.admitted }

func (t *Ticket) isAdmitted() bool {
	select {
	case <-t.admitted:
		return true
	default:
		return false
	}
}

// Await waits for the admission. If quit is closed first, it ends the ticket and returns false.
func (t *Ticket) Await(quit <-chan struct{}) bool {
	select {
	case <-t.admitted:
		return true
	case <-quit:
		t.Done()
		return false
	}
}

// OnEvict sets the function that closes the connection. It must be called before the first Idle.
func (t *Ticket) OnEvict(abort func()) {
	t.update(func() { t.abort = abort })
}

// Busy says that the client waits for the broker until the matching Idle. Calls nest.
func (t *Ticket) Busy() {
	t.update(func() {
		if t.work == 0 {
			t.idled += time.Since(t.idleSince)
			t.gate.busy++
		}
		t.work++
	})
}

// Idle ends a Busy, or the work that began with the admission.
func (t *Ticket) Idle() {
	t.update(func() {
		t.work--
		if t.work == 0 {
			t.idleSince = time.Now()
			t.gate.busy--
		}
	})
}

// Done ends the ticket, because the client has logged in or is gone.
func (t *Ticket) Done() {
	t.update(func() { t.remove() })
}

// TimedOut is Done for a client that has exceeded its handshake timeout.
func (t *Ticket) TimedOut() {
	ended := false
	t.update(func() {
		t.remove()
		t.gate.stats.TimedOut++
		t.gate.stats.LastAbort = time.Now()
		ended = true
	})
	if ended {
		t.gate.opt.Log.Info("connection aborted", "remote", t.remote.String(), "reason", "the client did not log in before the timeout")
	}
}

// Slow reports whether the client may be evicted.
func (t *Ticket) Slow() bool {
	t.gate.mu.Lock()
	defer t.gate.mu.Unlock()
	return t.slow()
}

// Evict ends the ticket and closes its connection, for an owner that has limits of its own.
func (t *Ticket) Evict() {
	t.update(func() { t.evict() })
}

func (t *Ticket) update(change func()) {
	if t == nil {
		return
	}
	t.gate.mu.Lock()
	defer t.gate.mu.Unlock()
	if t.place != nil {
		change()
		t.gate.admit()
	}
}

// slow needs gate.mu, as do the remaining methods.
func (t *Ticket) slow() bool {
	if t.place == nil || t.work > 0 {
		return false
	}
	silence := time.Since(t.idleSince)
	return silence >= SlowAfter || t.idled+silence >= slowInTotal
}

func (t *Ticket) evict() {
	abort := t.abort
	t.remove()
	t.gate.stats.Evicted++
	t.gate.stats.LastAbort = time.Now()
	go func() { // abort takes the locks of its owner
		t.gate.opt.Log.Warn("connection aborted", "remote", t.remote.String(), "reason", ErrEvicted)
		abort()
	}()
}

func (t *Ticket) remove() {
	// A list ignores an element of another list.
	t.gate.queue.Remove(t.place)
	t.gate.pending.Remove(t.place)
	if t.work > 0 {
		t.gate.busy--
	}
	t.place = nil
	t.abort = nil
}
