package quota

import (
	"sync"
	"sync/atomic"
)

// Connection is the connection behind a Client. Any goroutine may call its methods.
type Connection interface {
	// SetBlocked and SetThrottled report the beginning and the end of a wait for space or for a rate.
	SetBlocked(on bool)
	SetThrottled(on bool)
	// Deliveries reports whether it has received any message, and whether one is unacknowledged.
	Deliveries() (received, unacked bool)
	// Consumes reports whether it has a consumer.
	Consumes() bool
}

// Client applies the limits of a vhost and a user to one connection. Its methods belong to the
// connection's reader, unless noted otherwise.
type Client struct {
	conn   Connection
	owners [2]*Owner // the vhost and the user

	active bool // see Refresh
	ticket bool // the next message is admitted
	pacing
	uncommitted uncommitted

	advisory        bool         // its protocol asks it to stop, so publishes can be in flight; immutable
	warned          atomic.Bool  // it was asked before it could publish
	onReserve       atomic.Bool  // see UsedReserve
	onPrefixReserve atomic.Bool  // see CommitDraws
	probing         atomic.Bool  // only its message's route can tell whether the full vhost accepts that
	sinceAck        atomic.Int64 // bytes that it has published on a reserve
	loan            loan

	// The latest message; see RoutedTo.
	target       atomic.Pointer[Meter]
	size, copies atomic.Int64

	mu        sync.Mutex            // orders the calls of conn; taken before Owner.mu
	blockedBy atomic.Pointer[Space] // changes under mu
	closed    bool
}

// Open initialises a client.
func (c *Client) Open(conn Connection, vhost, user *Owner, advisory bool) {
	c.conn, c.owners, c.advisory = conn, [2]*Owner{vhost, user}, advisory
}

// Warn blocks a new connection if its vhost is full. An advisory protocol then publishes nothing, so
// its other requests do not wait behind a publish. The client soon resumes if the reserve has room,
// because a worker may have to publish before it consumes.
func (c *Client) Warn() {
	if s := c.FullVHost(); s != nil {
		c.warned.Store(true)
		c.block(waiter{space: s, kind: forNotice})
	}
}

// FullVHost returns the space of the whole vhost if that is full, and otherwise nil.
func (c *Client) FullVHost() *Space {
	if s := c.owners[0].current().whole; s.Full() {
		return s
	}
	return nil
}

// Close ends the client's waits without resuming it, and gives up its booked turns.
func (c *Client) Close() {
	c.leaveRates()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	c.stopTimer()
	if c.BlockedBy() != nil {
		c.owners[0].removeWaiter(c)
	}
	if c.shares != nil {
		c.withLoans(func(ls *loans) { ls.abandon(&c.loan, c.target.Load(), c.routedSize()) })
	}
}

// Refresh reports whether any limit applies. It must precede each turn of the connection.
func (c *Client) Refresh() bool {
	c.active = c.owners[0].limits.Load() != nil || c.owners[1].limits.Load() != nil
	if c.active && c.shares == nil {
		c.shares = new([2][len(rateNames)]Share)
	}
	return c.active
}

// Active returns the last result of Refresh. Admit, Delay and Published require that it is true.
func (c *Client) Active() bool { return c.active }

// Admit reports whether the connection may begin a message. Otherwise it waits; see Waits. The
// result holds until Published, so the parts of one message can each ask.
func (c *Client) Admit() bool {
	if c.ticket {
		return true
	}
	if c.throttled.Load() || !c.enterVHost() {
		return false
	}
	c.ticket = c.takeTurn()
	return c.ticket
}

// Admitted reports whether Admit has accepted a message that is not published yet.
func (c *Client) Admitted() bool { return c.ticket }

// enterVHost judges the next message by the route of the previous one.
func (c *Client) enterVHost() bool {
	s := c.FullVHost()
	admitted := c.enter(s, c.target.Load(), false)
	if admitted && (s != nil || c.probing.Load()) {
		c.probing.Store(s != nil && !c.hasCredit(s, false))
	}
	return admitted
}

// RoutedTo notes a message's size, its number of destinations, and the one with the largest
// Meter.Backlog. Any goroutine may call it.
func (c *Client) RoutedTo(target *Meter, size int64, copies int) {
	if c.target.Load() != target {
		c.target.Store(target)
	}
	if c.size.Load() != size || c.copies.Load() != int64(copies) {
		c.size.Store(size)
		c.copies.Store(int64(copies))
	}
}

func (c *Client) routedSize() int64 { return c.size.Load() * c.copies.Load() }

// AdmitTo applies the limits to a routed message, which must wait if it fails. A message that cannot
// wait in memory passes the limit of the whole vhost, which has let it begin. Any goroutine may call it.
func (c *Client) AdmitTo(m *Meter, canWait bool) bool {
	for s := m.first(); s != nil; s = s.parent {
		decided := s.prefix == "" && !(canWait && c.probing.Load())
		if !decided && !c.enter(s, m, true) {
			return false
		}
	}
	return true
}

// enter blocks the client unless it may add to a destination in a space.
func (c *Client) enter(s *Space, target *Meter, routed bool) bool {
	if !s.Full() || c.mayContinueTransaction(s) {
		return true
	}
	admitted := c.mayUseReserve(s, target, routed)
	if !admitted {
		w := waiter{space: s, target: target, size: c.routedSize(), routed: routed}
		admitted = c.block(w) && c.mayFinishInFlight(s)
	}
	if admitted {
		c.onReserve.Store(true)
		if s.prefix != "" {
			c.onPrefixReserve.Store(true)
		}
	}
	return admitted
}

func (c *Client) mayUseReserve(s *Space, target *Meter, routed bool) bool {
	if target != nil && target.space.retired.Load() { // it no longer has the object's size
		target = nil
	}
	open := s.hasReserve(anyoneQuarters) || target == nil && c.mayBegin(s)
	if routed && s.prefix != "" && c.routedSize() > s.room(sharedQuarters) { // such as a whole transaction
		open = false
	}
	return open && s.isShort(target) || c.hasCredit(s, routed)
}

// mayBegin admits a message whose route is unknown, and which that route can still stop. The bounds are for
// messages that need no queue, such as retained ones.
func (c *Client) mayBegin(s *Space) bool {
	published, reserve := c.sinceAck.Load()+c.uncommitted.drawn.Load(), Reserve(s.limit.Load())
	if s.hasReserve(sharedQuarters) {
		return published < reserve/loanShare
	}
	return published < s.startBytes() && s.room(allQuarters) > reserve/16
}

// hasCredit reports whether the client may add to any destination in a full space.
func (c *Client) hasCredit(s *Space, routed bool) bool {
	covered := false
	if c.loan.open.Load() {
		var charged int64
		if routed {
			charged = c.routedSize()
		}
		c.withLoans(func(*loans) { covered = c.loan.covers(s, max(c.loan.debt-charged, c.uncommitted.drawn.Load())) })
	}
	return covered || c.consumes(s)
}

// consumes keeps the end of the reserve for clients that acknowledge, because a consumer that only
// publishes would take all of it.
func (c *Client) consumes(s *Space) bool {
	if !s.hasReserve(allQuarters) {
		return false
	}
	received, unacked := c.conn.Deliveries()
	if unacked && c.sinceAck.Load() < Reserve(s.limit.Load())/loanShare {
		return true
	}
	return received && s.hasReserve(growthQuarters)
}

func (c *Client) withLoans(f func(*loans)) {
	o := c.owners[0]
	o.mu.Lock()
	defer o.mu.Unlock()
	f(&o.loans)
}

func (c *Client) mayResume(w waiter) bool {
	switch {
	case !w.space.Full() || c.mayContinueTransaction(w.space):
		return true
	case w.kind == forNotice:
		return c.hasCredit(w.space, false)
	}
	return w.kind == forReserve && c.mayUseReserve(w.space, w.target, w.routed)
}

// mayFinishInFlight admits what a client has sent before it was asked to stop, so that its acks do not
// wait behind that.
func (c *Client) mayFinishInFlight(s *Space) bool {
	if !c.advisory || c.warned.Load() {
		return false
	}
	if _, unacked := c.conn.Deliveries(); unacked {
		return s.hasReserve(sharedQuarters)
	}
	return s.hasReserve(anyoneQuarters)
}

// Block marks a client that cannot use the reserve as waiting until s is not full. It fails if the
// client is closed. Any goroutine may call it.
func (c *Client) Block(s *Space) bool { return c.block(waiter{space: s, kind: forLimit}) }

func (c *Client) block(w waiter) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed && c.BlockedBy() == nil {
		c.blockedBy.Store(w.space)
		c.conn.SetBlocked(true)
		w.space.owner.addWaiter(c, w)
	}
	return !c.closed
}

func (c *Client) unblock(s *Space) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed && c.BlockedBy() == s {
		s.owner.removeWaiter(c)
		c.blockedBy.Store(nil)
		c.warned.Store(false)
		c.conn.SetBlocked(false)
	}
}

// Published charges messages with a total size to the rates.
func (c *Client) Published(messages, bytes int64) {
	c.ticket = false
	if c.onReserve.Load() {
		c.sinceAck.Add(bytes)
	}
	if c.loan.open.Load() {
		c.withLoans(func(ls *loans) { ls.charge(&c.loan, bytes*max(c.copies.Load(), 1)) })
	}
	c.chargeRates(messages, bytes)
}

// Acked renews the client's share of the reserves.
func (c *Client) Acked() {
	if c.active {
		c.sinceAck.Store(0)
	}
}

// UsedReserve reports whether a message that is not stored yet may have been admitted on a reserve.
func (c *Client) UsedReserve() bool { return c.onReserve.Load() }

// EndTurn must follow when all published messages are stored.
func (c *Client) EndTurn() {
	if c.active && !c.ticket && c.onReserve.Load() {
		c.onReserve.Store(false)
		c.onPrefixReserve.Store(false)
	}
}

// Consumes is Connection.Consumes.
func (c *Client) Consumes() bool { return c.conn.Consumes() }

// Waits reports whether a call of Connection will end a wait. Any goroutine may call it.
func (c *Client) Waits() bool { return c.BlockedBy() != nil || c.throttled.Load() }

// BlockedBy returns the space that the client waits for, or nil. Any goroutine may call it.
func (c *Client) BlockedBy() *Space { return c.blockedBy.Load() }
