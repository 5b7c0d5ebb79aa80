// Package admission decides when the broker starts to serve a new connection.
//
// A connection holds a Ticket from its accept until it has logged in. At any time the ticket is
// either busy, because the client waits for the broker (for the CPU, an authentication backend or
// the cluster's leader), or idle, because the broker waits for the client.
//
// Invariants:
//   - Tickets are admitted in FIFO order, and only while fewer than Options.MaxBusy are busy. A
//     listener accepts nothing while its ticket is queued, so further clients stay in the kernel.
//   - An idle ticket does not count against MaxBusy, so a stalled client delays no other.
//   - Only idle time counts against a client. A ticket is evicted only to make room for another,
//     and only if its client is slow.
package admission

import (
	"cmp"
	"container/list"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/firemq/firemq/internal/procs"
)

const (
	// DefaultMaxBusy keeps all cores occupied, and is still only about 0.1 s of TLS handshakes.
	DefaultMaxBusy = 64
	// DefaultMaxPending bounds the memory of stalled clients.
	DefaultMaxPending = 4096
	// SlowAfter is the silence after which a client is slow. It exceeds a round trip with a
	// retransmission.
	SlowAfter = 2 * time.Second
	// slowInTotal does the same for the sum of its idle times, so that trickling bytes gains little.
	slowInTotal = 3 * SlowAfter

	evictionRetry    = 50 * time.Millisecond
	unavailableCheck = 250 * time.Millisecond
)

// ErrEvicted ends the connection of an evicted ticket.
var ErrEvicted = errors.New("the client was too slow to log in while others were waiting")

// Options configure a Gate. The zero value of a field is its default.
type Options struct {
	MaxBusy    int
	MaxPending int // admitted tickets, busy or idle
	Log        *slog.Logger

	// Unavailable, if not nil, returns an error while waiting cannot help a client. Enter then refuses
	// the clients that it would delay, so that they try another node.
	Unavailable func() error
}

// Stats describe a Gate. The counters never decrease.
type Stats struct {
	Waiting int // queued tickets; the owner of the listeners adds their backlog
	Pending int // admitted tickets

	Evicted, TimedOut uint64
	Abandoned         uint64    // TLS clients that left before their handshake began
	LastAbort         time.Time // of an evicted or timed-out ticket
	Refused           uint64
	LastRefusal       time.Time
}

// Recent is how long an aborted or refused connection counts as a current problem.
const Recent = 5 * time.Minute

// Gate admits the connections of any number of listeners. It is safe for concurrent use.
type Gate struct {
	opt   Options       // immutable
	turns chan struct{} // has an element for each TLS handshake that computes

	mu       sync.Mutex // guards the remaining fields, and those of the tickets
	queue    list.List  // of *Ticket, oldest first
	pending  list.List  // likewise
	busy     int
	retrying bool // a timer will call admit
	stats    Stats
}

// New returns a Gate. It has no goroutine and needs no cleanup.
func New(o Options) *Gate {
	o.MaxBusy = cmp.Or(o.MaxBusy, DefaultMaxBusy)
	o.MaxPending = cmp.Or(o.MaxPending, DefaultMaxPending)
	o.Log = cmp.Or(o.Log, slog.Default())
	return &Gate{opt: o, turns: make(chan struct{}, procs.Cores())}
}

// Enqueue returns a queued ticket, which is busy once it is admitted. The caller must end it.
func (g *Gate) Enqueue(remote net.Addr) *Ticket {
	t := &Ticket{gate: g, remote: remote, admitted: make(chan struct{})}
	g.mu.Lock()
	defer g.mu.Unlock()
	t.place = g.queue.PushBack(t)
	g.admit()
	return t
}

// Enter returns an admitted ticket. It returns nil if it refuses the client, or quit is closed first.
func (g *Gate) Enter(remote net.Addr, quit <-chan struct{}) *Ticket {
	t := g.Enqueue(remote)
	for !t.isAdmitted() {
		var check <-chan time.Time
		if g.opt.Unavailable != nil {
			err := g.opt.Unavailable()
			if err != nil {
				t.Done()
				g.Refuse(remote, "this node cannot serve clients", "error", err)
				return nil
			}
			check = time.After(unavailableCheck)
		}
		select {
		case <-t.admitted:
		case <-check:
		case <-quit:
			t.Done()
			return nil
		}
	}
	return t
}

// admit starts as many queued tickets as the limits allow. g.mu must be held.
func (g *Gate) admit() {
	for g.queue.Len() > 0 && g.busy < g.opt.MaxBusy {
		// After a search that found no slow client, only the timer searches again.
		if g.pending.Len() >= g.opt.MaxPending && (g.retrying || !g.evict()) {
			g.retryLater()
			return
		}
		t := g.queue.Remove(g.queue.Front()).(*Ticket)
		t.place = g.pending.PushBack(t)
		t.work = 1
		g.busy++
		close(t.admitted)
	}
}

// retryLater is needed because a ticket becomes slow without any event.
func (g *Gate) retryLater() {
	if g.retrying {
		return
	}
	g.retrying = true
	time.AfterFunc(evictionRetry, func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.retrying = false
		g.admit()
	})
}

// Evict disconnects the oldest slow client, for a caller that has run out of sockets. It reports
// whether there was one.
func (g *Gate) Evict() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.evict()
}

func (g *Gate) evict() bool {
	for e := g.pending.Front(); e != nil; e = e.Next() {
		if t := e.Value.(*Ticket); t.slow() {
			t.evict()
			return true
		}
	}
	return false
}

// Refuse counts and logs a client that the caller turns away.
func (g *Gate) Refuse(remote net.Addr, cause string, details ...any) {
	g.mu.Lock()
	g.stats.Refused++
	g.stats.LastRefusal = time.Now()
	g.mu.Unlock()
	g.opt.Log.Warn("connection refused: "+cause, append(details, "remote", remote.String())...)
}

// Stats returns the current figures. Clients in the kernel's queues of listeners count as waiting.
func (g *Gate) Stats(listeners ...net.Listener) Stats {
	unaccepted := 0
	for _, l := range listeners {
		unaccepted += backlog(l)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	s := g.stats
	s.Waiting = g.queue.Len() + unaccepted
	s.Pending = g.pending.Len()
	return s
}
