package trash

import (
	"cmp"
	"slices"
	"sync/atomic"
)

// Usage is what a part of the trash takes.
type Usage struct {
	Entries, Messages int64
	Bytes             int64 // estimated disk space
	Memory            int64
}

// Negated returns the usage that cancels u.
func (u Usage) Negated() Usage { return Usage{-u.Entries, -u.Messages, -u.Bytes, -u.Memory} }

// Account has the totals of a broker's trash. It is safe for concurrent use.
type Account struct {
	entries, messages, bytes, memory atomic.Int64

	lastID atomic.Uint64
	left   [Causes]atomic.Uint64
}

// Add changes the totals.
func (a *Account) Add(u Usage) {
	a.messages.Add(u.Messages)
	a.bytes.Add(u.Bytes)
	if u.Entries != 0 || u.Memory != 0 { // most messages change neither
		a.entries.Add(u.Entries)
		a.memory.Add(u.Memory)
	}
}

// Usage returns the totals.
func (a *Account) Usage() Usage {
	return Usage{a.entries.Load(), a.messages.Load(), a.bytes.Load(), a.memory.Load()}
}

// NewID returns an unused Label.ID.
func (a *Account) NewID() uint64 { return a.lastID.Add(1) }

// Recovered notes an ID that is in use. It must precede NewID.
func (a *Account) Recovered(id uint64) { a.lastID.Store(max(a.lastID.Load(), id)) }

// Count counts messages that have left the trash.
func (a *Account) Count(why Cause, messages int) { a.left[why].Add(uint64(messages)) }

// Left returns the sums of Count.
func (a *Account) Left() (counts [Causes]uint64) {
	for i := range counts {
		counts[i] = a.left[i].Load()
	}
	return counts
}

// Limits are the current bounds of the whole trash.
type Limits struct {
	Entries, Bytes, Memory int64
	Room                   int64 // the bytes that the free disk space allows
}

// Exceeded reports whether something must be evicted.
func (l Limits) Exceeded(u Usage) bool {
	return u.Entries > l.Entries || u.Memory > l.Memory || u.Bytes > min(l.Bytes, l.Room)
}

// Candidate is an entry or a deleted object, as an eviction sees it.
type Candidate struct {
	Usage
	ID      uint64
	Rank    Rank
	Expires int64 // Unix ms
	// Evict removes at least that many of Usage.Bytes, oldest first. Everything stands for the whole
	// candidate. It must update the Account, and tolerate that the candidate is gone.
	Evict func(bytes int64, why Cause)
}

// Everything is more bytes than any candidate has.
const Everything = 1 << 62

// slackShare is the fraction of a limit that is evicted beyond the excess, so that a full trash does
// not need a pass for each message.
const slackShare = 32

// Enforce evicts the candidates that have expired, and then others until the totals are within the
// limits. It returns the time of the next expiry, or 0.
func (a *Account) Enforce(candidates []Candidate, l Limits, now int64) (next int64) {
	candidates = slices.DeleteFunc(candidates, func(c Candidate) bool {
		if c.Expires <= now {
			c.Evict(Everything, TimedOut)
			return true
		}
		next = min(cmp.Or(next, c.Expires), c.Expires)
		return false
	})
	used := a.Usage()
	if !l.Exceeded(used) {
		return next
	}
	sortForEviction(candidates, l)
	bytes, why := l.excessBytes(used.Bytes)
	entries, memory := excess(used.Entries, l.Entries), excess(used.Memory, l.Memory)
	for _, c := range candidates {
		switch {
		case entries > 0 || memory >= c.Memory && memory > 0 || memory > 0 && c.Bytes == 0:
			c.Evict(Everything, MemoryBound)
		case bytes >= c.Bytes && c.Bytes > 0:
			c.Evict(Everything, why)
		case memory > 0:
			share := int64(float64(c.Bytes) * float64(memory) / float64(c.Memory))
			c.Evict(max(share, bytes, 1), MemoryBound)
		case bytes > 0 && c.Bytes > 0:
			c.Evict(bytes, why)
		}
		entries -= c.Entries
		memory -= c.Memory
		bytes -= c.Bytes
	}
	return next
}

func excess(used, limit int64) int64 {
	if used <= limit {
		return 0
	}
	return used - limit + limit/slackShare
}

func (l Limits) excessBytes(used int64) (int64, Cause) {
	overSize, overRoom := excess(used, l.Bytes), excess(used, l.Room)
	if l.Room > 0 { // each evicted byte also adds to the room
		overRoom = (overRoom + 1) / 2
	}
	if overRoom > overSize {
		return overRoom, LowDisk
	}
	return overSize, SizeBound
}

// sortForEviction orders by rank and age. An action that exceeds the limits by itself goes before
// the other losses, because evicting those could not save it.
func sortForEviction(candidates []Candidate, l Limits) {
	actions := map[uint64]Usage{}
	for _, c := range candidates {
		u := actions[c.ID]
		actions[c.ID] = Usage{Entries: u.Entries + c.Entries, Bytes: u.Bytes + c.Bytes, Memory: u.Memory + c.Memory}
	}
	for i := range candidates {
		if c := &candidates[i]; l.Exceeded(actions[c.ID]) {
			c.Rank = min(c.Rank, Routine)
		}
	}
	slices.SortStableFunc(candidates, func(a, b Candidate) int {
		return cmp.Or(cmp.Compare(a.Rank, b.Rank), cmp.Compare(a.ID, b.ID))
	})
}
