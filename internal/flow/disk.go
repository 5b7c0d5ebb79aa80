package flow

import "sync/atomic"

const (
	// allowanceStep is the least that an Allowance takes, so that most reservations stay local.
	allowanceStep = 64 << 10
	// renewalStep is the amount of writes after which a new sample is requested, because other
	// programs may use the same disk.
	renewalStep = 32 << 20
)

// DiskCredit is the disk space that messages may still use. The journal commits in order, so one
// record that does not fit would also stop the acks and deletions that free space. A writer
// therefore reserves before it appends, and settles the reservation afterwards.
//
// Both totals count from the start, so a sample can move the limit without stopping the writers.
// All amounts are bytes. Methods are safe for concurrent use, except that Renew calls must not overlap.
type DiskCredit struct {
	resample func()
	limit    atomic.Int64 // of taken
	taken    atomic.Int64 // spent, plus open reservations
	spent    atomic.Int64 // appended
}

// NewDiskCredit returns a credit without a limit. resample requests a Renew and must not block.
func NewDiskCredit(resample func()) *DiskCredit {
	c := &DiskCredit{resample: resample}
	c.limit.Store(Unlimited)
	return c
}

// Renew takes a sample. unwritten returns what is appended but not yet on disk, and free returns the
// space for messages. In this order of reading, a concurrent write may count twice but is never missed.
func (c *DiskCredit) Renew(unwritten, free func() int64) {
	limit := c.spent.Load()
	limit -= unwritten()
	c.limit.Store(limit + free())
}

// Available returns the credit that is not reserved. It is negative after an overdraft.
func (c *DiskCredit) Available() int64 { return c.limit.Load() - c.taken.Load() }

// Reserve takes n bytes unless the credit would fall below -overdraft. It always grants 0 bytes.
func (c *DiskCredit) Reserve(n, overdraft int64) bool {
	for n > 0 {
		taken := c.taken.Load()
		if taken+n > c.limit.Load()+overdraft {
			return false
		}
		if c.taken.CompareAndSwap(taken, taken+n) {
			break
		}
	}
	return true
}

// Settle ends a reservation after used bytes were appended. used may exceed reserved.
func (c *DiskCredit) Settle(reserved, used int64) {
	if used != reserved {
		c.taken.Add(used - reserved)
	}
	if used == 0 {
		return
	}
	if spent := c.spent.Add(used); spent/renewalStep != (spent-used)/renewalStep {
		c.resample()
	}
}

// Allowance collects the reservations of one goroutine, which then touches the shared credit only
// once for many messages. The zero value is empty.
type Allowance struct {
	Used int64 // bytes appended; the owner adds to it

	reserved, left int64
}

// Reserve is DiskCredit.Reserve without an overdraft.
func (a *Allowance) Reserve(c *DiskCredit, n int64) bool {
	return a.Take(n) || a.extend(c, n-a.left) && a.Take(n)
}

// Take is Reserve from what the allowance already has.
func (a *Allowance) Take(n int64) bool {
	if n > a.left {
		return false
	}
	a.left -= n
	return true
}

func (a *Allowance) extend(c *DiskCredit, n int64) bool {
	// Close to the limit, spare credit in one allowance would make other writers wait.
	if c.Available() > renewalStep {
		n = max(n, allowanceStep)
	}
	if !c.Reserve(n, 0) {
		return false
	}
	a.reserved += n
	a.left += n
	return true
}

// Settle ends all reservations. Everything that they cover must have been appended.
func (a *Allowance) Settle(c *DiskCredit) {
	if *a != (Allowance{}) {
		c.Settle(a.reserved, a.Used)
		*a = Allowance{}
	}
}

// BeginDiskWait notes a write of the connection that waits for disk credit.
func (a *Account) BeginDiskWait() { a.diskWaits.Add(1) }

// AwaitsDisk reports whether a write of the connection waits for disk credit. Any goroutine.
func (a *Account) AwaitsDisk() bool { return a.diskWaits.Load() > 0 }

// AnnounceDiskWait blocks the client as a disk alarm does, until its writes no longer wait. Any
// goroutine.
func (a *Account) AnnounceDiskWait() {
	a.alarmMu.Lock()
	a.diskBlocked = a.AwaitsDisk()
	a.alarmMu.Unlock()
	a.SyncAlarm(true)
}

// EndDiskWait undoes BeginDiskWait. Any goroutine.
func (a *Account) EndDiskWait() {
	a.alarmMu.Lock()
	if a.diskWaits.Add(-1) == 0 {
		a.diskBlocked = false
	}
	a.alarmMu.Unlock()
	a.SyncAlarm(false)
}
