package httpd

import (
	"net"
	"net/netip"
	"sync"
)

const (
	// FreeBytes is the size up to which a body or response needs no reservation.
	FreeBytes = 64 << 10
	// budgetShare: bodies may use an eighth of the memory limit, and so may unread responses.
	budgetShare = 8
)

// reservation is one request's part of a budget.
type reservation struct {
	user    string // empty before authentication
	address netip.Prefix
	bytes   int64
}

// budget limits the memory of concurrent requests. One request at a time may exceed it, if its
// user and its address have no other reservation.
type budget struct {
	limit  func() int64
	charge func(int64) // may be nil

	mu        sync.Mutex
	used      int64 // without oversized
	byUser    map[string]int64
	byAddress map[netip.Prefix]int64
	oversized *reservation
}

func newBudget(limit func() int64) budget {
	return budget{limit: limit, byUser: make(map[string]int64), byAddress: make(map[netip.Prefix]int64)}
}

// SetClient attributes the request's reservations to an address. Call it before SetUser.
func (c *Conn) SetClient(a net.Addr) {
	c.client = addressOf(a)
	c.SetUser("")
}

// SetUser attributes the request's reservations to a user. Call it before making any.
func (c *Conn) SetUser(name string) {
	c.body = reservation{user: name, address: c.client}
	c.response = c.body
}

// ReserveResponse grows the response's reservation to size bytes. With force it cannot fail.
func (c *Conn) ReserveResponse(size int64, force bool) bool {
	return c.s.responses.reserve(&c.response, size, force)
}

func (b *budget) reserve(r *reservation, size int64, force bool) bool {
	more := size - r.bytes
	if size <= FreeBytes || more <= 0 {
		return true
	}
	limit := b.limit()
	b.mu.Lock()
	defer b.mu.Unlock()
	switch byUser, byAddress := b.byUser[r.user], b.byAddress[r.address]; {
	case b.oversized == r:
	case force || b.used+more <= limit && max(byUser, byAddress)+more <= limit/2:
		b.count(r, more)
	case b.oversized == nil && max(byUser, byAddress) == r.bytes:
		b.count(r, -r.bytes)
		b.oversized = r
	default:
		return false
	}
	if r.bytes = size; b.charge != nil {
		b.charge(more)
	}
	return true
}

func (b *budget) release(r *reservation) {
	if r.bytes == 0 {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.oversized == r {
		b.oversized = nil
	} else {
		b.count(r, -r.bytes)
	}
	r.bytes = 0
}

func (b *budget) count(r *reservation, n int64) {
	b.used += n
	if addTo(b.byAddress, r.address, n); r.user != "" {
		addTo(b.byUser, r.user, n)
	}
}

func addTo[K comparable, N int | int64](m map[K]N, key K, n N) {
	if m[key] += n; m[key] == 0 {
		delete(m, key)
	}
}

func (b *budget) total() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.oversized != nil {
		return b.used + b.oversized.bytes
	}
	return b.used
}
