// Package sharepool has a memory budget that refuses its largest holder.
package sharepool

import (
	"sync"
	"sync/atomic"
)

// Holder is a connection that holds a part of a Pool.
type Holder interface {
	// Evict ends the connection, which frees its part soon. Any goroutine may call it, with no lock held.
	Evict(cause error)
}

// Pool is a budget that connections share. At its limit it refuses the largest holder, because the next
// one to ask has rarely caused the shortage. It is safe for concurrent use.
type Pool struct {
	used atomic.Int64

	mu     sync.Mutex      // a leaf
	shares map[*Share]bool // those that have ever held anything; true after an eviction
}

// Share is one connection's part of one Pool. Calls that change it must not overlap.
type Share struct {
	Holder Holder // immutable

	bytes  atomic.Int64
	listed bool // in Pool.shares
}

// Bytes returns the size of the share. Any goroutine may call it.
func (s *Share) Bytes() int64 { return s.bytes.Load() }

// Used returns the sum of all bytes.
func (p *Pool) Used() int64 { return p.used.Load() }

// AddAnonymous adds n bytes that belong to no share, and returns the new sum.
func (p *Pool) AddAnonymous(n int64) int64 { return p.used.Add(n) }

// Add changes a share by n bytes. A limit of 0 is no limit. If the pool would exceed the limit, its largest
// holder gets the error of cause: either as the result, and nothing is added, or through Holder.Evict.
func (p *Pool) Add(s *Share, n, limit int64, cause func() error) error {
	if n == 0 {
		return nil
	}
	if used := p.used.Add(n); n > 0 && limit > 0 && used > limit {
		switch largest := p.refuse(s, n, limit); largest {
		case nil:
		case s:
			p.used.Add(-n)
			return cause()
		default:
			largest.Holder.Evict(cause())
		}
	}
	if !s.listed {
		p.list(s)
	}
	s.bytes.Add(n)
	return nil
}

// refuse returns the largest share if s grows by n bytes, or nil if earlier evictions will free enough.
func (p *Pool) refuse(s *Share, n, limit int64) *Share {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.shares[s] {
		return s
	}
	largest, most, remaining := s, s.Bytes()+n, p.Used()
	for other, evicted := range p.shares {
		switch size := other.Bytes(); {
		case evicted:
			remaining -= size
		case size > most:
			largest, most = other, size
		}
	}
	if remaining <= limit {
		return nil
	}
	if largest != s {
		p.shares[largest] = true
	}
	return largest
}

func (p *Pool) list(s *Share) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.shares == nil {
		p.shares = map[*Share]bool{}
	}
	p.shares[s] = false
	s.listed = true
}

// Remove releases the share of a connection that has ended.
func (p *Pool) Remove(s *Share) {
	if !s.listed {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.used.Add(-s.bytes.Swap(0))
	delete(p.shares, s)
	s.listed = false
}
