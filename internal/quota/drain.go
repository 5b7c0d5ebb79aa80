package quota

import (
	"sync"
	"time"
)

// A closed connection drains while its input waits for a limit. These bounds apply to each owner. Only
// connections that wait for a rate slow logins. Any other wait may need a consumer to log in.
const (
	// From slowDrains on, logins wait. Each such connection takes a turn from the open ones.
	slowDrains = 16
	// Up to stopDrains, one login in each loginInterval still passes, because it may be a consumer's.
	stopDrains    = 64
	loginInterval = time.Second
	// maxDrains includes clients that have published and closed without waiting for their login.
	maxDrains = 1024
)

// drains is an owner's account of the input that its connections keep.
type drains struct {
	mu                      sync.Mutex // a leaf
	open, closed, throttled drainSum   // throttled is the part of closed that waits for a rate
	maxBytes                int64      // of closed; half of it bounds open, and throttled for logins
	lastLogin, loggedAt     int64
}

type drainSum struct{ conns, bytes int64 }

func (s *drainSum) add(sign, bytes int64) {
	s.conns += sign
	s.bytes += sign * bytes
}

// MayLogIn reports whether the closed connections of the client's vhost and user leave room for it.
// now is from monotonic.Nanos.
func (c *Client) MayLogIn(now int64) bool {
	for i, kind := range [...]string{"vhost", "user"} {
		if o := c.owners[i]; !o.drains.mayLogIn(now) {
			c.delayedBy = o
			o.warnOfSlowLogins(kind, now)
			return false
		}
	}
	return true
}

func (all *drains) mayLogIn(now int64) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	switch {
	case all.stopsLogins():
		return false
	case all.throttled.conns >= slowDrains && now-all.lastLogin < int64(loginInterval):
		return false
	}
	all.lastLogin = now
	return true
}

func (o *Owner) warnOfSlowLogins(kind string, now int64) {
	all := &o.drains
	all.mu.Lock()
	throttled := all.throttled
	warn := all.loggedAt == 0 || now-all.loggedAt > int64(logInterval)
	if warn {
		all.loggedAt = now
	}
	all.mu.Unlock()
	if warn {
		o.log.Warn("logins are slowed because closed connections still have messages that wait for a publish rate; "+
			"publish more slowly, use confirms, or raise the limit",
			kind, o.name, "draining_connections", throttled.conns, "draining_bytes", throttled.bytes)
	}
}

// slowingLogins returns the number of closed connections that wait for a rate if they slow logins, and
// otherwise 0.
func (all *drains) slowingLogins() int {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.throttled.conns < slowDrains && !all.stopsLogins() {
		return 0
	}
	return int(all.throttled.conns)
}

// stopsLogins requires mu.
func (all *drains) stopsLogins() bool {
	return all.throttled.conns >= stopDrains || all.throttled.bytes > all.maxBytes/2
}

// Drain is one connection's part of such an account. It belongs to the connection's reader.
type Drain struct {
	client   *Client
	maxBytes int64

	all               *drains // nil before the first Update
	size              int64
	closed, throttled bool
}

// DrainState is what a connection's session knows of its wait.
type DrainState struct {
	Bytes   int  // of input in memory
	Closed  bool // by the client
	Held    bool // it waits for its login, for another connection or for the end of an alarm
	OwnRate bool // it has waited for a rate of the user that this package does not know
}

// NewDrain returns a Drain that counts nothing yet. maxBytes is the bound for each owner.
func (c *Client) NewDrain(maxBytes int64) *Drain { return &Drain{client: c, maxBytes: maxBytes} }

// cause returns the owner whose limit makes the client wait, so that no other owner is affected.
func (c *Client) cause(ownRate bool) (o *Owner, isRate bool) {
	vhost, user := c.owners[0], c.owners[1]
	switch {
	case c.BlockedBy() != nil:
		return vhost, false
	case c.delayedBy != nil:
		return c.delayedBy, true
	case ownRate || vhost.current() == &noLimits:
		return user, ownRate
	}
	return vhost, false
}

// Update counts the connection against the present cause of its wait, and reports whether that owner is
// within its bounds. A closed connection fails only when it adds to the excess.
func (d *Drain) Update(s DrainState) bool {
	owner, isRate := d.client.cause(s.OwnRate)
	all, size := &owner.drains, int64(s.Bytes)
	if all != d.all {
		d.Release()
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	joins, grows := d.all == nil || !d.closed, size > d.size
	d.count(-1)
	all.maxBytes = d.maxBytes
	d.all, d.size, d.closed, d.throttled = all, size, s.Closed, s.Closed && isRate && !s.Held
	d.count(1)
	switch {
	case !d.closed:
		// A connection leaves as much room as it takes, so that a flood cannot take all of it. Input that
		// is read ahead must also still fit when it reveals a close.
		return size < all.maxBytes/2-all.open.bytes && all.open.bytes+all.closed.bytes < all.maxBytes/4*3
	case joins && all.closed.conns > maxDrains:
		return false
	}
	return size == 0 || !joins && !grows || all.closed.bytes <= all.maxBytes
}

// count adds or subtracts the connection. drains.mu must be held.
func (d *Drain) count(sign int64) {
	switch {
	case d.all == nil:
	case !d.closed:
		d.all.open.add(sign, d.size)
	case d.throttled:
		d.all.throttled.add(sign, d.size)
		fallthrough
	default:
		d.all.closed.add(sign, d.size)
	}
}

// MayStart is MayLogIn for a closed connection. It leaves room for the logins of open ones.
func (d *Drain) MayStart() bool {
	d.all.mu.Lock()
	defer d.all.mu.Unlock()
	return d.all.throttled.conns < slowDrains/2
}

// Release ends the connection's use of the account.
func (d *Drain) Release() {
	if all := d.all; all != nil {
		all.mu.Lock()
		defer all.mu.Unlock()
		d.count(-1)
		d.all = nil
	}
}
