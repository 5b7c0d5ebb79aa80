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
	Ledger Ledger

	entries, messages, bytes, memory atomic.Int64

	lastID atomic.Uint64
	left   [Causes]atomic.Uint64

	unmeasured atomic.Bool // see TakeUnmeasured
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

// LastID returns the highest ID in use.
func (a *Account) LastID() uint64 { return a.lastID.Load() }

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
func (l Limits) Exceeded(u Usage) bool { return l.exceedsConfigured(u) || u.Bytes > l.Room }

func (l Limits) exceedsConfigured(u Usage) bool {
	return u.Entries > l.Entries || u.Memory > l.Memory || u.Bytes > l.Bytes
}

// Candidate is an entry or a deleted object, as an eviction sees it.
type Candidate struct {
	Usage
	ID      uint64
	Rank    Rank
	Expires int64 // Unix ms

	VHost        string
	VHostDeleted bool
	Pinned       bool // a restore is working on it
	IgnoresRoom  bool // Limits.Room alone does not evict it
	Indivisible  bool // Evict always removes all of it

	// Evict removes at least that many of Usage.Bytes, oldest first. Everything stands for the whole
	// candidate. It must update the Account, and tolerate that the candidate is gone.
	Evict func(bytes int64, why Cause)
}

// Owner names the holder of a share. All deleted vhosts have one share, because there can be any number
// of them, and a new vhost can have the name of one.
func Owner(vhost string, deleted bool) string {
	if deleted {
		return ""
	}
	return vhost
}

func (c *Candidate) owner() string { return Owner(c.VHost, c.VHostDeleted) }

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
	if !l.exceedsConfigured(used) {
		candidates = slices.DeleteFunc(candidates, func(c Candidate) bool {
			if c.IgnoresRoom {
				used = used.minus(c.Usage)
			}
			return c.IgnoresRoom
		})
	}
	if !l.Exceeded(used) {
		return next
	}
	sortForEviction(candidates, l)
	bytes, why := l.excessBytes(used.Bytes)
	over := Usage{Entries: excess(used.Entries, l.Entries), Bytes: bytes, Memory: excess(used.Memory, l.Memory)}
	spare := spareByVHost(candidates, used, l)
	for i := range candidates {
		c := &candidates[i]
		s := spare[c.owner()]
		freed := c.evict(Usage{Entries: min(over.Entries, s.Entries), Bytes: min(over.Bytes, s.Bytes), Memory: min(over.Memory, s.Memory)}, why, s.Bytes)
		over, spare[c.owner()] = over.minus(freed), s.minus(freed)
	}
	// Only indivisible objects can remain in the way. The vhost that is furthest above its share yields.
	slices.SortStableFunc(candidates, func(a, b Candidate) int { return cmp.Compare(spare[b.owner()].Bytes, spare[a.owner()].Bytes) })
	for i := range candidates {
		// The excess can also be of a deletion in progress, which only the next pass will see.
		c := &candidates[i]
		s := spare[c.owner()]
		if over.Bytes > 0 && s.Bytes > 0 || over.Entries > 0 && s.Entries > 0 || over.Memory > 0 && s.Memory > 0 {
			freed := c.evict(over, why, Everything)
			over, spare[c.owner()] = over.minus(freed), s.minus(freed)
		}
	}
	return next
}

// spareByVHost returns what each vhost has beyond its protected share. The shares divide half of the
// trash evenly, so that one vhost's removals cannot evict all of another's.
func spareByVHost(candidates []Candidate, used Usage, l Limits) map[string]Usage {
	spare := map[string]Usage{}
	unlisted := used
	for _, c := range candidates {
		spare[c.owner()] = spare[c.owner()].minus(c.Negated())
		unlisted = unlisted.minus(c.Usage)
	}
	owners := int64(len(spare))
	// A large removal in progress can be the first of its vhost. A smaller one cannot reach a share.
	half := Limits{Entries: l.Entries / 2, Bytes: l.Bytes / 2, Memory: l.Memory / 2, Room: l.Room / 2}
	if owners == 1 && half.Exceeded(unlisted) {
		owners++
	}
	if parts := 2 * owners; owners > 1 {
		share := Usage{Entries: l.Entries / parts, Bytes: min(l.Bytes, l.Room) / parts, Memory: l.Memory / parts}
		for vhost, used := range spare {
			spare[vhost] = used.minus(share)
		}
	}
	return spare
}

func (u Usage) minus(o Usage) Usage {
	return Usage{u.Entries - o.Entries, u.Messages - o.Messages, u.Bytes - o.Bytes, u.Memory - o.Memory}
}

// evict gives up as much of the candidate as an excess needs, and returns about how much that was. An
// excess of bytes spares an indivisible candidate that is larger than maxBytes.
func (c *Candidate) evict(over Usage, why Cause, maxBytes int64) (freed Usage) {
	bytes := over.Bytes
	switch {
	case c.Usage == Usage{}:
		return freed
	case over.Entries > 0 || over.Memory > 0 && (over.Memory >= c.Memory || c.Bytes == 0):
		bytes, why = Everything, MemoryBound
	case bytes >= c.Bytes && c.Bytes > 0:
	case over.Memory > 0:
		share := int64(float64(c.Bytes) * float64(over.Memory) / float64(c.Memory))
		bytes, why = max(share, bytes, 1), MemoryBound
	case bytes <= 0 || c.Bytes == 0 || c.Indivisible && c.Bytes > maxBytes:
		return freed
	}
	freed = Usage{Bytes: bytes, Memory: max(over.Memory, 0)}
	if bytes >= c.Bytes || c.Indivisible {
		bytes, freed = Everything, c.Usage
	}
	c.Evict(bytes, why)
	c.Usage = c.minus(freed)
	return freed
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
		switch c := &candidates[i]; {
		case c.Pinned:
			c.Rank = ranks
		case l.Exceeded(actions[c.ID]):
			c.Rank = min(c.Rank, Routine)
		}
	}
	slices.SortStableFunc(candidates, func(a, b Candidate) int {
		return cmp.Or(cmp.Compare(a.Rank, b.Rank), cmp.Compare(a.ID, b.ID))
	})
}
