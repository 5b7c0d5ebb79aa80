package quota

import (
	"sync"
	"time"
)

const (
	// Burst is how much unused time a limit on the publish rate saves up.
	Burst = 200 * time.Millisecond
	// turnLength is the part of a rate that a waiting client gets at once. It bounds the wake-ups that
	// a limit causes, whatever its value and the number of its clients.
	turnLength = 2 * time.Millisecond
	// maxDebt keeps the times from overflowing.
	maxDebt = 1000 * 24 * time.Hour
)

// Rate is a token bucket that its clients share in equal turns. It measures amounts by the time that
// they take at its rate. Times are from monotonic.Nanos.
//
// A message or a batch may exceed a turn. The excess is a debt of its sender, which repays it with
// its next turns, so other clients wait for one turn only. The total can therefore be ahead of the
// rate by one message or batch for each client.
type Rate struct {
	perSecond float64
	burst     time.Duration

	mu          sync.Mutex    // a leaf; guards the remaining fields and all accounts
	freeAt      int64         // when the last booked turn ends
	first, last *account      // those in debt, in the order of their turns
	departed    account       // takes over the debts of clients that leave
	abandoned   time.Duration // the sum of those debts; can wrap
}

// account is a client's place in the order of turns.
type account struct {
	balance     time.Duration // includes the booked turn; negative for a debt
	from, until int64         // of that turn
	queued      bool          // it is among Rate.first to Rate.last
	next        *account
}

// NewRate returns a full bucket. perSecond must be positive.
func NewRate(perSecond float64, burst time.Duration) *Rate {
	return &Rate{perSecond: perSecond, burst: burst}
}

// PerSecond returns the rate's limit.
func (r *Rate) PerSecond() float64 { return r.perSecond }

// Take records an amount, which may be 0, and returns the time until all booked turns end.
func (r *Rate) Take(amount, now int64) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.collect(now)
	r.spend(r.cost(amount), now)
	return time.Duration(max(r.freeAt-now, 0))
}

func (r *Rate) cost(amount int64) time.Duration {
	return time.Duration(min(float64(amount)/r.perSecond*float64(time.Second), float64(maxDebt)))
}

func (r *Rate) turn() time.Duration { return max(turnLength, r.cost(1)) }

// spend refunds a negative cost. It requires r.mu, like the methods below.
func (r *Rate) spend(cost time.Duration, now int64) {
	r.freeAt = min(max(r.freeAt, now-int64(r.burst))+int64(cost), now+int64(maxDebt))
}

// book gives an account the next free turn.
func (r *Rate) book(a *account, now int64) {
	turn := r.turn()
	r.spend(turn, now)
	a.balance += turn
	a.from, a.until = r.freeAt-int64(turn), r.freeAt
	r.queueIfInDebt(a)
}

func (r *Rate) queueIfInDebt(a *account) {
	if a.balance >= 0 || a.queued {
		return
	}
	a.queued = true
	if r.first == nil {
		r.first = a
	} else {
		r.last.next = a
	}
	r.last = a
}

// collect books the turns that have become due for debts, so that a debtor needs no wake-ups.
func (r *Rate) collect(now int64) {
	for a := r.first; a != nil && a.until <= now; a = r.first {
		r.first = a.next
		a.next, a.queued = nil, false
		if a.balance < 0 {
			r.book(a, a.until)
		}
	}
}

// charge takes a cost from the account's turn, then from the unused rate, and otherwise as a debt.
func (r *Rate) charge(a *account, cost time.Duration, now int64) {
	a.balance = max(a.balance-cost, -maxDebt)
	if a.balance >= 0 || a.queued {
		return
	}
	paid := min(-a.balance, r.burst, time.Duration(max(now-r.freeAt, 0)))
	r.spend(paid, now)
	a.balance += paid
	if a.balance < 0 {
		r.book(a, now)
	}
}

// Share is one client's use of a Rate. While the rate is used up, each client books a turn behind those
// of the others. A Share is not safe for concurrent use.
type Share struct {
	rate    *Rate
	account *account
	// A new client may be one that has reconnected to escape its debt. It therefore waits until the
	// rate has repaid the value that Rate.abandoned had at its arrival.
	isNew     bool
	abandoned time.Duration
}

// Use selects the rate, which is nil for no limit.
func (s *Share) Use(r *Rate, now int64) {
	if r == s.rate {
		return
	}
	if s.rate != nil {
		s.leave(now)
	}
	*s = Share{rate: r}
	if r != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		s.account, s.isNew, s.abandoned = new(account), true, r.abandoned
	}
}

func (s *Share) leave(now int64) {
	r, a := s.rate, s.account
	r.mu.Lock()
	defer r.mu.Unlock()
	r.collect(now)
	if a.balance > 0 {
		r.spend(-a.balance, now)
	}
	heir := &r.departed
	if a.balance < r.turn() && !heir.queued && a.until > heir.until { // that turn is spent
		heir.from, heir.until = a.from, a.until
	}
	debt := min(max(-a.balance, 0), maxDebt+heir.balance)
	a.balance = 0
	heir.balance -= debt
	r.abandoned += debt
	r.queueIfInDebt(heir)
}

// Delay returns the time until the client's turn. For a client in debt, that is the least time, and
// it must ask again. Call it only when the client has something to send.
func (s *Share) Delay(now int64) time.Duration {
	r, a := s.rate, s.account
	if r == nil {
		return 0
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.collect(now)
	if s.isNew {
		if unpaid := s.abandoned - r.abandoned - r.departed.balance; unpaid > 0 {
			return time.Duration(max(r.departed.until-now, 0)) + unpaid
		}
		s.isNew, a.from = false, r.departed.from
	}
	if a.balance == 0 && a.from <= now && r.freeAt > now {
		r.book(a, now)
	}
	if a.balance < 0 {
		return time.Duration(a.until-now) - a.balance
	}
	return time.Duration(max(a.from-now, 0))
}

// Take records an amount.
func (s *Share) Take(amount, now int64) {
	if r := s.rate; r != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.collect(now)
		r.charge(s.account, r.cost(amount), now)
	}
}
