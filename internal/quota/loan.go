package quota

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"
)

// A worker can consume on one connection and publish to the backlog on another. The broker cannot tell
// that second connection from a flood, except by its effect. When a full space stops shrinking although
// consumers hold its messages, the waiting clients therefore get a loan from the reserve, one at a time.
//
// Freed bytes repay the loans, so a worker that frees more than it stores keeps its loan open. A flood
// uses its loan up, and waits twice as long for the next one.
const (
	// tickLength is the unit of a stall.
	tickLength = 50 * time.Millisecond
	// A client's first loan needs a stall of firstStall ticks, and no loan needs more than longestStall.
	firstStall   = 4
	longestStall = 128
	// Each grant raises a loan by this fraction of its room.
	loanShare = 32
	// startMessages is about how many messages a worker publishes before its first ack.
	startMessages = 4
	// recentCharges is the number of messages that an ack can be matched with.
	recentCharges = 32
)

// loan is a client's credit in full spaces. Owner.mu guards it.
type loan struct {
	open        atomic.Bool
	space       *Space // has granted it last; nil while it is not in loans.list
	debt, limit int64
	size        int64 // of the message that has last needed a grant
	failures    int   // how often it has been used up since it was last repaid
	repaid      bool  // once in full, while it was open
	lastResort  bool  // until it is used up; see grantLastResort
}

// room returns the part of the reserve that is left for the loan.
func (l *loan) room(s *Space) int64 {
	if l.repaid {
		return s.room(allQuarters)
	}
	return s.room(sharedQuarters)
}

// ceiling is the most that the client may owe. It is half of the room, so loans leave some for another.
// Many loans can leave too little for a worker's start, so a few small messages may use the last quarter.
func (l *loan) ceiling(s *Space, size int64) int64 {
	const unknownSize = 1 << 10
	ordinary := max(l.room(s)/2, min(startMessages*cmp.Or(size, unknownSize), s.startBytes(), s.room(allQuarters)/2))
	if l.lastResort {
		return max(ordinary, l.lastResortCeiling(s, size))
	}
	return ordinary
}

// covers reports whether the client may add to a debt, and closes a loan that is used up. The ceiling
// falls while other open loans are used.
func (l *loan) covers(s *Space, debt int64) bool {
	if l.open.Load() && debt >= min(l.limit, l.ceiling(s, l.size)) {
		l.open.Store(false)
		l.lastResort = false
		l.failures++
	}
	return l.open.Load()
}

// repay returns the rest of an amount.
func (l *loan) repay(amount int64) int64 {
	paid := min(amount, l.debt)
	l.debt -= paid
	if paid > 0 && l.debt == 0 && l.open.Load() {
		l.failures, l.repaid = 0, true
	}
	return amount - paid
}

// abandoned is the debt of the closed connections that have published to one object. A new connection
// inherits it, because a flood could otherwise borrow again by reconnecting. Owner.mu guards it.
type abandoned struct{ loan }

// inheritedBy spares smaller messages, because a worker may publish to the queue of its jobs.
func (a *abandoned) inheritedBy(size int64) int64 {
	if size < a.size-a.size/16 {
		return 0
	}
	return a.debt
}

// charge is the part of a message on a loan that no freed bytes have been matched with.
type charge struct {
	loan  *loan
	bytes int64
}

// loans are those of one owner. Owner.mu guards them.
type loans struct {
	list   []*loan  // by their latest use, oldest first
	recent []charge // oldest first
	// expected is debt whose messages are not stored yet. unlent is recent growth from other writers.
	// Freed bytes cancel that first, so that traffic which only passes through repays nothing.
	expected, unlent int64
}

// grant opens a loan for a waiter that may borrow.
func (ls *loans) grant(l *loan, w *waiter) {
	ls.renew(l, w.space)
	l.size = w.size
	step := max(l.room(w.space)/loanShare, w.size, w.space.startBytes())
	l.limit = min(max(l.limit, l.debt)+step, l.ceiling(w.space, w.size))
	if l.lastResort { // further steps would each need another stall
		l.limit = l.ceiling(w.space, w.size)
	}
	l.open.Store(true)
	if w.routed { // the client has published it while it had no loan
		ls.charge(l, w.size)
	}
}

// renew makes l the latest loan.
func (ls *loans) renew(l *loan, s *Space) {
	if n := len(ls.list); n == 0 || ls.list[n-1] != l {
		ls.remove(l)
		ls.list = append(ls.list, l)
	}
	l.space = s
}

// abandon ends the loan of a closed client, whose latest message had a size and went to target.
func (ls *loans) abandon(l *loan, target *Meter, size int64) {
	if l.debt > 0 && target != nil {
		a := &target.abandoned
		a.debt += l.debt
		a.size = size
		ls.renew(&a.loan, l.space)
	}
	l.open.Store(false)
	l.debt = 0
	ls.remove(l)
	ls.recent = slices.DeleteFunc(ls.recent, func(c charge) bool { return c.loan == l })
}

func (ls *loans) remove(l *loan) {
	if l.space != nil {
		ls.list = slices.DeleteFunc(ls.list, func(other *loan) bool { return other == l })
		l.space = nil
	}
}

func (ls *loans) charge(l *loan, bytes int64) {
	if l.open.Load() && l.space.Full() {
		ls.renew(l, l.space)
		l.debt += bytes
		ls.expected += bytes
		if len(ls.recent) == recentCharges {
			ls.recent = slices.Delete(ls.recent, 0, 1)
		}
		ls.recent = append(ls.recent, charge{l, bytes})
	}
}

// note follows a change of a full space. maxUnlent bounds the lasting growth that can delay a repayment.
func (ls *loans) note(change, maxUnlent int64) {
	if len(ls.list) == 0 {
		return
	}
	if change > 0 {
		lent := min(change, ls.expected)
		ls.expected -= lent
		ls.unlent = min(ls.unlent+change-lent, max(maxUnlent, change))
		return
	}
	cancelled := min(-change, ls.unlent)
	ls.unlent -= cancelled
	ls.repay(-change - cancelled)
}

// repay begins with the latest messages, because a worker's ack closely follows its publish. Older debt
// comes after them, so that it does not take the credit of a worker that has published just before.
// Open loans come first, so that no blocked flood takes that credit either.
func (ls *loans) repay(amount int64) {
	amount = ls.repayRecent(amount)
	for _, openOnly := range [...]bool{true, false} {
		for i := len(ls.list) - 1; i >= 0 && amount > 0; i-- {
			if l := ls.list[i]; l.open.Load() || !openOnly {
				amount = l.repay(amount)
			}
		}
	}
}

// repayRecent returns the rest of an amount.
func (ls *loans) repayRecent(amount int64) int64 {
	for i := len(ls.recent) - 1; i >= 0 && amount > 0; i-- {
		c := &ls.recent[i]
		if !c.loan.open.Load() {
			continue
		}
		part := min(amount, c.bytes)
		c.bytes -= part
		amount -= part - c.loan.repay(part)
		if c.bytes == 0 {
			ls.recent = slices.Delete(ls.recent, i, i+1)
		}
	}
	return amount
}

// forgive clears the debts to a space whose reserve is whole again. Open loans stay open, so a worker
// needs no stall each time that the space fills.
func (ls *loans) forgive(s *Space) {
	ls.expected, ls.unlent = 0, 0
	ls.recent = slices.DeleteFunc(ls.recent, func(c charge) bool { return c.loan.space == s })
	ls.list = slices.DeleteFunc(ls.list, func(l *loan) bool {
		if l.space != s {
			return false
		}
		l.debt = 0
		if l.open.Load() && !s.retired.Load() {
			return false
		}
		l.open.Store(false)
		l.space, l.limit, l.failures, l.repaid = nil, 0, 0, false
		l.lastResort = false
		return true
	})
}

// progress tells whether a full space shrinks. Owner.mu guards it.
type progress struct {
	lowest   int64 // the least that the space has used since it was measured
	measured bool  // false after a grant, whose growth is no stall
	stalled  int   // ticks without a new lowest value
	quiet    int   // the part of stalled since the last grant
}

// tick reports whether the space has stalled during the last tick.
func (p *progress) tick(used int64) bool {
	switch {
	case !p.measured:
		p.lowest, p.measured = used, true
		p.quiet = 0
		return false
	case used < p.lowest:
		p.lowest, p.stalled = used, 0
		p.quiet = 0
		return false
	}
	p.stalled++
	p.quiet++
	return true
}
