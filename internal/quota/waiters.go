package quota

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/firemq/firemq/internal/monotonic"
)

const (
	// A review follows a change after reviewDelay, and after reviewCost more for each waiting client.
	reviewDelay = 2 * time.Millisecond
	reviewCost  = 50 * time.Microsecond
	// logInterval is the least time between two warnings about one Space.
	logInterval = time.Minute
)

// waiter is the request for which a client is blocked. Owner.mu guards ticks.
type waiter struct {
	space  *Space
	target *Meter // the destination that decides; see Client.RoutedTo
	size   int64  // of the message in all its destinations
	routed bool   // the message has arrived
	kind   waitKind
	ticks  int    // for which it has waited
	serial uint64 // counts the owner's waits
}

type waitKind uint8

const (
	forReserve waitKind = iota
	// forNotice is that of Client.Warn. It lasts firstStall ticks, during which the client can subscribe.
	forNotice
	// forLimit is that of Client.Block. The reserve does not end it.
	forLimit
)

// mayBorrow requires Owner.mu, like the next two methods.
func (w *waiter) mayBorrow(l *loan) bool {
	s := w.space
	if w.kind != forReserve || l.open.Load() || s.working.Load() == 0 && !s.isShort(w.target) {
		return false
	}
	return w.owed(l) <= l.ceiling(s, w.size)
}

// owed returns the client's debt with the waiting message.
func (w *waiter) owed(l *loan) int64 {
	debt := l.debt + max(w.size, 1)
	if w.target != nil {
		debt += w.target.abandoned.inheritedBy(w.size)
	}
	return debt
}

// isDue reports whether the stall is long enough for a loan. A large debt needs a long one, so that the
// pauses of slow workers leave little to floods.
func (w *waiter) isDue(l *loan) bool {
	if !w.mayBorrow(l) {
		return false
	}
	forFailures := min(firstStall<<min(l.failures, 16), longestStall)
	forDebt := int(longestStall * w.owed(l) / (w.space.room(allQuarters) / 2))
	return min(w.ticks, w.space.progress.stalled) >= max(forFailures, forDebt)
}

func (o *Owner) addWaiter(c *Client, w waiter) {
	now, s := monotonic.Nanos(), w.space
	o.mu.Lock()
	if o.waiting == nil {
		o.waiting = map[*Client]*waiter{}
	}
	o.waits++
	w.serial = o.waits
	o.waiting[c] = &w
	o.scheduleReview() // the space may have changed since the client's check
	warn := s.loggedAt == 0 || now-s.loggedAt > int64(logInterval)
	if warn {
		s.loggedAt = now
	}
	o.mu.Unlock()
	if warn {
		o.log.Warn("vhost limit reached; its publishers are blocked until messages are consumed or the limit is raised",
			"vhost", o.name, "limit", s.Name(), "max_bytes", s.limit.Load(), "stored_bytes", s.used.Load())
	}
}

func (o *Owner) removeWaiter(c *Client) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.waiting, c)
}

// scheduleReview requires o.mu. The review needs another goroutine, because the caller holds a queue's lock.
func (o *Owner) scheduleReview() {
	if o.wantsReview.Load() {
		o.wantsReview.Store(false)
	}
	if len(o.waiting) > 0 && !o.scheduled {
		o.scheduled = true
		time.AfterFunc(reviewDelay+time.Duration(len(o.waiting))*reviewCost, o.review)
	}
}

// review resumes the clients that may publish now. It shuffles them, so that the fastest one does not
// take the freed space each time. Unlike a map's order, the shuffle repeats in a simulation.
func (o *Owner) review() {
	type blocked struct {
		*Client
		waiter
	}
	o.mu.Lock()
	o.scheduled = false
	o.wantsReview.Store(true)
	waiting := make([]blocked, 0, len(o.waiting))
	for c, w := range o.waiting {
		waiting = append(waiting, blocked{c, *w})
	}
	o.reviews++
	random := rand.New(rand.NewPCG(o.reviews, o.waits))
	o.scheduleTick()
	o.mu.Unlock()
	slices.SortFunc(waiting, func(a, b blocked) int { return cmp.Compare(a.serial, b.serial) })
	random.Shuffle(len(waiting), func(i, j int) { waiting[i], waiting[j] = waiting[j], waiting[i] })
	for _, b := range waiting {
		if b.mayResume(b.waiter) {
			b.unblock(b.waiter.space)
		}
	}
}

// scheduleTick requires o.mu. Ticks run only while they can end a wait, and a review restarts them.
func (o *Owner) scheduleTick() {
	if o.ticking {
		return
	}
	for c, w := range o.waiting {
		if w.kind == forNotice || w.mayBorrow(&c.loan) || w.mayUseLastResort(&c.loan) {
			o.ticking = true
			time.AfterFunc(tickLength, o.tick)
			return
		}
	}
}

// tick grants a loan in each space that has stalled for long enough.
func (o *Owner) tick() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.ticking = false
	o.loans.expected = 0 // some messages reach no queue
	stalled, next := map[*Space]bool{}, map[*Space]*Client{}
	for c, w := range o.waiting {
		s := w.space
		if _, ticked := stalled[s]; !ticked {
			stalled[s] = s.progress.tick(s.used.Load())
		}
		w.ticks++
		if w.kind == forNotice && w.ticks >= firstStall {
			w.kind = forReserve
			o.scheduleReview()
			continue
		}
		if stalled[s] && w.isDue(&c.loan) && (next[s] == nil || o.borrowsBefore(c, next[s])) {
			next[s] = c
		}
	}
	for s := range stalled {
		if c := next[s]; c != nil {
			o.lend(c)
		} else {
			o.grantLastResort(s)
		}
	}
	o.scheduleTick()
}

// lend opens the loan of a waiting client. It requires o.mu.
func (o *Owner) lend(c *Client) {
	w := o.waiting[c]
	o.loans.grant(&c.loan, w)
	w.space.progress.measured = false
	o.scheduleReview()
}

// borrowsBefore prefers small messages, because a worker's results are smaller than its jobs.
func (o *Owner) borrowsBefore(a, b *Client) bool {
	x, y := o.waiting[a], o.waiting[b]
	return cmp.Or(cmp.Compare(a.loan.failures, b.loan.failures), cmp.Compare(x.size, y.size), cmp.Compare(x.serial, y.serial)) < 0
}
