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

	advisory  bool        // its protocol asks it to stop, so publishes can be in flight; immutable
	warned    atomic.Bool // it was asked before it could publish
	onReserve atomic.Bool // see UsedReserve
	routed    atomic.Bool // see RoutedTo
	target    atomic.Pointer[Meter]
	sinceAck  atomic.Int64 // bytes that it has published on a reserve

	mu        sync.Mutex            // orders the calls of conn; taken before Owner.mu
	blockedBy atomic.Pointer[Space] // changes under mu
	closed    bool
}

// Open initialises a client.
func (c *Client) Open(conn Connection, vhost, user *Owner, advisory bool) {
	c.conn, c.owners, c.advisory = conn, [2]*Owner{vhost, user}, advisory
}

// Warn blocks a new connection if its vhost is full. An advisory protocol then publishes nothing, so
// its other requests do not wait behind a publish.
func (c *Client) Warn() {
	if s := c.FullVHost(); s != nil {
		c.warned.Store(true)
		c.Block(s)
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
	if c.throttled.Load() || !c.enter(c.FullVHost()) {
		return false
	}
	c.ticket = c.takeTurn()
	return c.ticket
}

// Admitted reports whether Admit has accepted a message that is not published yet.
func (c *Client) Admitted() bool { return c.ticket }

// AdmitTo applies the limits on prefixes to a routed message, which must wait if it fails. Any
// goroutine may call it.
func (c *Client) AdmitTo(m *Meter) bool {
	for s := m.first(); s != nil && s.prefix != ""; s = s.parent {
		if !c.enter(s) {
			return false
		}
	}
	return true
}

// enter blocks the client unless it may add to a space.
func (c *Client) enter(s *Space) bool {
	if !s.Full() || c.mayContinueTransaction(s) {
		return true
	}
	admitted := c.mayUseReserve(s)
	if !admitted {
		admitted = c.Block(s) && c.mayFinishInFlight(s)
	}
	if admitted {
		c.onReserve.Store(true)
	}
	return admitted
}

// mayUseReserve keeps the second half of the reserve for clients that acknowledge, because a consumer
// that only publishes would take all of it.
func (c *Client) mayUseReserve(s *Space) bool {
	const sharesPerAck = 32
	if !s.hasReserve(allQuarters) {
		return false
	}
	received, unacked := c.conn.Deliveries()
	switch {
	case unacked && c.sinceAck.Load() < Reserve(s.limit.Load())/sharesPerAck:
		return true
	case received:
		return s.hasReserve(workerQuarters)
	case s.working.Load() == 0:
		return false
	}
	// It may publish the results of a consumer that has another connection. Its destination shows whether
	// that would free any space.
	if target := c.target.Load(); c.routed.Load() && (target == nil || !target.space.retired.Load()) {
		return s.hasReserve(target.Quarters())
	}
	return s.hasReserve(unprovenQuarters)
}

// RoutedTo notes the latest message's destination with the lowest Meter.Quarters. Any
// goroutine may call it.
func (c *Client) RoutedTo(m *Meter) {
	if c.target.Load() != m || !c.routed.Load() {
		c.target.Store(m)
		c.routed.Store(true)
	}
}

// mayFinishInFlight admits what a client has sent before it was asked to stop, so that its acks do not
// wait behind that.
func (c *Client) mayFinishInFlight(s *Space) bool {
	if !c.advisory || c.warned.Load() {
		return false
	}
	if _, unacked := c.conn.Deliveries(); unacked {
		return s.hasReserve(inFlightQuarters)
	}
	return s.hasReserve(unprovenQuarters)
}

// Block marks the client as waiting until it may add to s. It fails if the client is closed. Any
// goroutine may call it.
func (c *Client) Block(s *Space) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed && c.BlockedBy() == nil {
		c.blockedBy.Store(s)
		c.conn.SetBlocked(true)
		s.owner.addWaiter(c, s)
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
	if c.active && !c.ticket {
		c.onReserve.Store(false)
	}
}

// Waits reports whether a call of Connection will end a wait. Any goroutine may call it.
func (c *Client) Waits() bool { return c.BlockedBy() != nil || c.throttled.Load() }

// BlockedBy returns the space that the client waits for, or nil. Any goroutine may call it.
func (c *Client) BlockedBy() *Space { return c.blockedBy.Load() }
