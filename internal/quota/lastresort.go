package quota

import "cmp"

// Large messages get loans from the last quarter of the reserve only if their client has repaid one.
// After a restart, floods can use up the rest before any worker has reached its first ack. If a space
// with working consumers has stalled for longestStall since its last grant, and no waiter may borrow,
// one waiter therefore gets a larger loan.

// lastResortCeiling is the ceiling of such a loan. Slow workers look like a stall. A client that has
// never repaid therefore gets only enough for a start, and leaves an eighth of the reserve.
func (l *loan) lastResortCeiling(s *Space, size int64) int64 {
	if l.repaid {
		return s.room(allQuarters)
	}
	const messages = startMessages + 1 // a worker may also announce itself
	kept := Reserve(s.limit.Load()) / 8
	return min(messages*size, (s.room(allQuarters)-kept)/2)
}

// mayUseLastResort requires Owner.mu, like all below.
func (w *waiter) mayUseLastResort(l *loan) bool {
	s := w.space
	if w.kind != forReserve || l.open.Load() || s.working.Load() == 0 {
		return false
	}
	// While the shared room is large, a flood's loan would lower the ceilings of slow workers.
	if !l.repaid && s.room(sharedQuarters) > Reserve(s.limit.Load())/8 {
		return false
	}
	return w.owed(l) <= l.lastResortCeiling(s, w.size)
}

// grantLastResort opens a loan in s if one is due.
func (o *Owner) grantLastResort(s *Space) {
	if s.progress.quiet < longestStall {
		return
	}
	var chosen *Client
	for c, w := range o.waiting {
		if w.space != s {
			continue
		}
		if w.mayBorrow(&c.loan) {
			return
		}
		if w.mayUseLastResort(&c.loan) && (chosen == nil || o.isLikelierWorker(c, chosen)) {
			chosen = c
		}
	}
	if chosen == nil {
		return
	}
	chosen.loan.lastResort = true
	o.lend(chosen)
}

// isLikelierWorker differs from borrowsBefore, because a worker that needs several messages for
// its first ack has more failures than a flood.
func (o *Owner) isLikelierWorker(a, b *Client) bool {
	if a.loan.repaid != b.loan.repaid {
		return a.loan.repaid
	}
	x, y := o.waiting[a], o.waiting[b]
	return cmp.Or(cmp.Compare(x.size, y.size), cmp.Compare(x.serial, y.serial)) < 0
}
