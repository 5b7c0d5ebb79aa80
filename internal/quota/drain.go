package quota

import (
	"sync"
	"time"
)

// A closed connection drains while its input waits for a limit. These bounds apply to each owner.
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
	mu                     sync.Mutex // a leaf
	closed, running        int        // connections; the others of closed wait for their login
	openBytes, closedBytes int64
	maxBytes               int64 // of closedBytes; half of it slows logins, and bounds openBytes
	lastLogin              int64
}

// MayLogIn reports whether the closed connections of the client's vhost and user leave room for it.
// now is from monotonic.Nanos.
func (c *Client) MayLogIn(now int64) bool {
	return c.owners[1].drains.mayLogIn(now) && c.owners[0].drains.mayLogIn(now)
}

func (all *drains) mayLogIn(now int64) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	switch {
	case all.running >= stopDrains || all.closedBytes > all.maxBytes/2:
		return false
	case all.running >= slowDrains && now-all.lastLogin < int64(loginInterval):
		return false
	}
	all.lastLogin = now
	return true
}

// Drain is one connection's part of that account. It belongs to the connection's reader.
type Drain struct {
	all             *drains
	size            int64
	closed, running bool
}

// NewDrain selects the owner whose limit makes the client wait, so that no other owner is slowed.
// ofUser selects the user, for a quota that this package does not know.
func (c *Client) NewDrain(maxBytes int64, ofUser bool) *Drain {
	owner, user := c.owners[0], c.owners[1]
	if ofUser || owner.current() == &noLimits || user.current().rates != noLimits.rates {
		owner = user
	}
	all := &owner.drains
	all.mu.Lock()
	defer all.mu.Unlock()
	all.maxBytes = maxBytes
	return &Drain{all: all}
}

// Hold sets the bytes that the connection keeps, and reports whether its owner is within its bound.
func (d *Drain) Hold(size int) bool {
	all := d.all
	all.mu.Lock()
	defer all.mu.Unlock()
	change := int64(size) - d.size
	d.size = int64(size)
	if d.closed {
		all.closedBytes += change
		return change <= 0 || all.closedBytes <= all.maxBytes
	}
	all.openBytes += change
	return all.openBytes < all.maxBytes/2
}

// Close counts the connection as closed, and reports whether its owner is within its bounds.
func (d *Drain) Close(loggedIn bool) bool {
	all := d.all
	all.mu.Lock()
	defer all.mu.Unlock()
	d.closed, d.running = true, loggedIn
	all.closed++
	if loggedIn {
		all.running++
	}
	all.openBytes -= d.size
	all.closedBytes += d.size
	return all.closed <= maxDrains && (d.size == 0 || all.closedBytes <= all.maxBytes)
}

// Start is MayLogIn for a closed connection. It leaves room for the logins of open ones.
func (d *Drain) Start() bool {
	all := d.all
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.running < slowDrains/2 {
		d.running = true
		all.running++
	}
	return d.running
}

// Release ends the connection's use of the account.
func (d *Drain) Release() {
	d.Hold(0)
	all := d.all
	all.mu.Lock()
	defer all.mu.Unlock()
	if d.closed {
		all.closed--
	}
	if d.running {
		all.running--
	}
}
