package flow

import (
	"fmt"
	"slices"
)

// Incomplete input is memory that neither a consumer nor paging can free, so it has a cap.
//
// A large message announces its size and waits until all of it fits. An admitted message never
// waits for another one. A connection that interleaves messages can wait while it has admitted ones,
// but the oldest sender never does, so there is no deadlock. Input of unknown size, such as a
// transaction, could deadlock if it waited, so the cap refuses its largest holder.

// LargeMessage is the size above which sessions announce a message.
const LargeMessage = maxRead

// SetInputCap limits incomplete input. 0 removes the limit.
func (b *Budget) SetInputCap(n int64) {
	b.inputCap.Store(n)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.admitQueued()
}

// Held returns the size of all incomplete input.
func (b *Budget) Held() int64 { return b.held.Load() }

func (b *Budget) errInputCap() error {
	return fmt.Errorf("unfinished messages of all connections take more than %d bytes", b.inputCap.Load())
}

// HoldUnannounced adds n bytes to *own, the input of a client that has not logged in. It fails at the cap,
// unless the client is the only one. Such a client must not be able to evict another.
func (b *Budget) HoldUnannounced(own *int64, n int64) error {
	sum := b.unannounced.AddAnonymous(n)
	if limit := b.inputCap.Load(); n > 0 && limit > 0 && sum > limit && sum > *own+n {
		b.unannounced.AddAnonymous(-n)
		return b.errInputCap()
	}
	*own += n
	return nil
}

// Hold adds n bytes of incomplete input, or releases them if n is negative. Each of the given
// number of connections may hold a little beyond the cap, because most reads end within a message.
// So may the only holder, at any size.
func (a *Account) Hold(n, connections int64) error {
	var free int64
	if n < 0 {
		a.spendInAlarm(n) // the complete message is charged again
	} else if connections > 0 {
		free = min(smallAmount, max(a.b.inputCap.Load()/connections, 4<<10))
	}
	// The oldest sender is admitted at any size. Its excess over the cap counts as unannounced,
	// which keeps the incomplete input of concurrent senders within twice the cap.
	covered := min(a.admitted.Load(), a.b.inputCap.Load())
	own, limit := a.unannounced.Bytes(), a.b.inputCap.Load()
	change := min(max(a.held+n-covered, 0)-own, max(n, 0))
	if own+change <= free || own == a.b.unannounced.Used() {
		limit = 0
	}
	// A login has no free bytes, so it could evict a connection that stays within its own.
	if connections == 0 && limit > 0 && change > 0 && a.b.unannounced.Used()+change > limit {
		return a.b.errInputCap()
	}
	if err := a.b.unannounced.Add(&a.unannounced, change, limit, a.b.errInputCap); err != nil {
		return err
	}
	a.held += n
	a.b.held.Add(n)
	return nil
}

// Announce declares a large message of n bytes, or its end if n is negative. The client is paused
// until all its announced messages are admitted.
func (a *Account) Announce(n int64) {
	if n == 0 {
		return
	}
	b := a.b
	b.mu.Lock()
	defer b.mu.Unlock()
	wasQueued := a.announced > a.admitted.Load()
	switch a.announced += n; {
	case a.announced <= a.admitted.Load() || len(b.queued) == 0 && b.fits(a):
		b.admit(a, wasQueued)
	case !wasQueued:
		b.queued = append(b.queued, a)
		a.client.Pause(Large)
	}
	b.admitQueued()
}

// Admitted reports whether all announced messages are admitted.
func (a *Account) Admitted() bool { return a.announced <= a.admitted.Load() }

// Obstructs returns the admitted bytes and an error for the client if other connections wait for
// its messages. Any goroutine.
func (a *Account) Obstructs() (int64, error) {
	n := a.admitted.Load()
	if n == 0 {
		return 0, nil
	}
	a.b.mu.Lock()
	defer a.b.mu.Unlock()
	if len(a.b.queued) == 0 {
		return 0, nil
	}
	return n, a.b.errInputCap()
}

// Uploading reports whether the account holds memory for an announced message, so that Obstructs
// can become true without any action of its own. Any goroutine may call it.
func (a *Account) Uploading() bool { return a.admitted.Load() != 0 }

// Fill charges n received bytes if the admitted messages exceed above bytes, and reports whether
// credit is left. The buffer of such a message was charged when it was allocated, but becomes
// resident only as it fills, possibly many samples later. This second charge only brings the next
// sample forward, so it leaves the reserve and the account's own allowances alone.
func (a *Account) Fill(n, above int64) bool {
	if a.admitted.Load() <= above {
		return true
	}
	b := a.b
	if b.Alarm() != 0 {
		b.take(&b.headroom, n, b.ackOnly.Load())
	}
	return b.Charge(n) > 0
}

// The remaining methods need b.mu.

func (b *Budget) fits(a *Account) bool {
	limit := b.inputCap.Load()
	return limit == 0 || len(b.senders) == 0 || b.senders[0] == a ||
		b.admitted+b.unannounced.Used()+a.announced-a.admitted.Load() <= limit
}

func (b *Budget) admit(a *Account, queued bool) {
	was := a.admitted.Swap(a.announced)
	if b.admitted += a.announced - was; a.announced == 0 {
		b.senders = without(b.senders, a)
	} else if was == 0 {
		b.senders = append(b.senders, a)
	}
	if queued {
		b.queued = without(b.queued, a)
		a.client.Resume(Large)
	}
}

func (b *Budget) admitQueued() {
	if len(b.senders) > 0 && slices.Contains(b.queued, b.senders[0]) {
		b.admit(b.senders[0], true)
	}
	for len(b.queued) > 0 && b.fits(b.queued[0]) {
		b.admit(b.queued[0], true)
	}
}
