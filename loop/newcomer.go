package loop

import (
	"time"

	"github.com/firemq/firemq/internal/admission"
	"github.com/firemq/firemq/internal/monotonic"
)

// newcomer takes a client from its admission to its Conn.
type newcomer struct {
	srv     *Server
	ticket  *admission.Ticket // nil for a connection from within the process
	handler Handler
	cost    time.Duration // of the TLS handshake, unless Options.Handshake has been told
	opened  bool          // the Conn has taken over the ticket and the cost
}

// open is the Handler of the connection.
func (a *newcomer) open(c *Conn) Session {
	t := a.ticket
	a.ticket = nil // the transport keeps its Handler
	a.opened = true
	c.ticket.Store(t)
	c.handshakeCost = a.cost
	c.openedAt = monotonic.Nanos()
	t.OnEvict(func() { c.Abort(admission.ErrEvicted) })
	if a.srv.opt.Admission == nil {
		c.EndAdmission()
	}
	defer t.Idle()
	session := a.handler(c)
	if session == nil {
		a.srv.gate.Refuse(c.remote, causeNotServing)
	}
	return session
}

// charge records a turn of the TLS handshake.
func (a *newcomer) charge(took time.Duration) {
	if a.srv.opt.ShortLived == 0 {
		a.srv.shook(took)
		return
	}
	a.cost += took
}

// finish cleans up after a client that did not get a Conn.
func (a *newcomer) finish() {
	if a.opened {
		return
	}
	a.ticket.Done()
	if a.cost > 0 {
		a.srv.shook(a.cost)
	}
}

// Ticket returns the connection's place in Options.Admission, or nil. Any goroutine.
func (c *Conn) Ticket() *admission.Ticket { return c.ticket.Load() }

// EndAdmission ends and frees the connection's ticket. Any goroutine.
func (c *Conn) EndAdmission() { c.ticket.Swap(nil).Done() }

// depart settles what the newcomer passed to a connection that has now ended.
func (c *Conn) depart() {
	c.EndAdmission()
	if c.handshakeCost > 0 && monotonic.Nanos()-c.openedAt < int64(c.srv.opt.ShortLived) {
		c.srv.shook(c.handshakeCost)
	}
}
