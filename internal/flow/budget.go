// Package flow decides how much memory, disk space and CPU time clients may use, and which must wait.
//
// The server samples resident memory and free disk space. Plan turns each sample into a Grant, and
// the Budget hands that out until the next sample. Every connection spends through an Account:
//
//   - Credit: all growth is charged to it. When it runs out, a new sample is requested.
//   - Gate: a connection that must wait stops at its next publish. Waiters resume in FIFO order.
//   - Reserve: during an alarm, a connection with unacked deliveries may still publish, because the
//     acks that would end the alarm can be queued behind its publishes.
//   - Caps: incomplete input and declared objects cannot be paged, so each has a share of the limit.
//
// A Backlog bounds the uncommitted data by the time that it takes to write. Above that, bulk
// publishers take turns at the gate. The bound is higher while nothing else waits for a commit.
//
// Disk space has a credit of its own, which writers reserve in advance; see DiskCredit. A write
// without credit waits at the DiskGate.
//
// A Pace bounds the work of each turn of a connection. While messages flow, it also throttles the
// connection's control operations to a share of the CPU.
//
// Only DiskGate.Run blocks. Budget is safe for concurrent use, except that alarms and grants must
// come from one goroutine at a time. An Account belongs to its connection's reader unless noted
// otherwise.
package flow

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/firemq/firemq/internal/sharepool"
)

// Reason is a set of causes for which a connection waits. The values match broker.Reason.
type Reason uint32

// Journal, Memory, Disk and Growth stop publishes. The others stop reading altogether.
const (
	Journal Reason = 1 << iota // the journal or the pager is behind
	Memory                     // alarm
	Disk                       // alarm
	_
	Growth  // publishes have spent the credit
	Objects // declarations have spent the credit
	Large   // a large message waits for others to finish
)

// Unlimited is an amount that is never used up.
const Unlimited = math.MaxInt64 / 2

// Budget is the memory account of one broker. All amounts are bytes.
type Budget struct {
	now      func() int64 // monotonic ms
	resample func()

	alarm    atomic.Uint32
	epoch    atomic.Uint64 // counts alarms
	graceEnd atomic.Int64  // monotonic ms until which publishes count as in flight

	credit atomic.Int64
	bulk   atomic.Int64 // accounts that have filled a read

	// During an alarm. The last ackOnly bytes of headroom are for connections with unacked deliveries.
	headroom, ackOnly, reserve, perAck atomic.Int64
	reserveFor                         [2]int64 // the epoch and the size of the last refill

	objects, declared, declaredCap atomic.Int64
	compression                    atomic.Int64 // see ReserveCompression
	unstored                       atomic.Int64 // see CountUnstored
	readAhead                      atomic.Int64 // see AddReadAhead

	// held is all incomplete input. unannounced is the part that no admitted message covers.
	held, inputCap atomic.Int64
	unannounced    sharepool.Pool

	mu        sync.Mutex
	gate      []*Account // oldest first, like the next two
	senders   []*Account // have admitted large messages
	queued    []*Account // wait for admission
	admitted  int64
	committed uint64 // see roomFor
}

// NewBudget returns a budget without limits. resample requests a new sample and must not block.
func NewBudget(now func() int64, resample func()) *Budget {
	b := &Budget{now: now, resample: resample}
	b.SetCredit(Unlimited)
	b.SetObjects(Unlimited, Unlimited, 0)
	return b
}

// Alarm returns the alarms in effect.
func (b *Budget) Alarm() Reason { return Reason(b.alarm.Load()) }

// SetAlarm reports whether the alarms changed. If so, the caller calls SyncAlarm on every account.
func (b *Budget) SetAlarm(r Reason) bool {
	if r != 0 && b.Alarm() == 0 {
		b.graceEnd.Store(b.now() + alarmGrace)
		b.epoch.Add(1)
	}
	return Reason(b.alarm.Swap(uint32(r))) != r
}

// EndGrace declares that no publish was in flight when the current alarm began.
func (b *Budget) EndGrace() { b.graceEnd.Store(0) }

// GraceOver reports whether an alarm is in effect and new publishes no longer count as in flight.
func (b *Budget) GraceOver() bool { return b.Alarm() != 0 && b.now() >= b.graceEnd.Load() }

// SetCredit replaces the credit. The caller then opens the gate.
func (b *Budget) SetCredit(n int64) { b.credit.Store(n) }

// Charge records n bytes of growth and returns the remaining credit.
func (b *Budget) Charge(n int64) int64 { return b.take(&b.credit, n, 0) }

// take subtracts n and requests a sample when the counter falls to floor.
func (b *Budget) take(from *atomic.Int64, n, floor int64) int64 {
	left := from.Add(-n)
	if left <= floor && left+n > floor {
		b.resample()
	}
	return left
}

// SetAlarmGrant reports whether blocked connections should call MayPublish again.
func (b *Budget) SetAlarmGrant(g AlarmGrant) bool {
	if key := [2]int64{int64(b.epoch.Load()), g.Reserve}; key != b.reserveFor {
		b.reserveFor = key
		b.reserve.Store(g.Reserve)
	}
	b.perAck.Store(g.PerAck)
	b.ackOnly.Store(g.AckOnly)
	b.headroom.Store(g.InFlight + g.AckOnly)
	return b.Alarm() != 0 && max(g.InFlight+g.AckOnly, b.reserve.Load()) >= smallAmount
}

// SetObjects sets how much new objects may use, and the cap and current size of declared ones.
func (b *Budget) SetObjects(room, declaredCap, declared int64) {
	b.objects.Store(room)
	b.declaredCap.Store(declaredCap)
	b.declared.Store(declaredCap - declared)
}

// DeclaredCap returns the cap of declared objects, or 0 if there is none.
func (b *Budget) DeclaredCap() int64 {
	if limit := b.declaredCap.Load(); limit < Unlimited {
		return limit
	}
	return 0
}

// MemoryLimit returns the limit from which the caps derive, or 0 if there is none.
func (b *Budget) MemoryLimit() int64 { return 2 * b.DeclaredCap() }

// OpenGate resumes the waiters whose reasons have ended. diskReady ends Journal.
func (b *Budget) OpenGate(diskReady func() bool) {
	b.OpenGateInTurn(BacklogState{Target: Unlimited}, diskReady)
}

// OpenGateInTurn is OpenGate, but resumes only the bulk publishers that fit into the backlog. It reports
// whether others wait only for their turn. The caller must then repeat the call, even without a commit.
func (b *Budget) OpenGateInTurn(backlog BacklogState, diskReady func() bool) (more bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	var ended Reason
	if b.credit.Load() > 0 {
		ended = Growth | Objects
	}
	if len(b.gate) > 0 && diskReady() {
		ended |= Journal
	}
	room := b.roomFor(backlog)
	b.gate = slices.DeleteFunc(b.gate, func(a *Account) bool {
		ended := ended
		switch {
		case ended&Journal == 0:
		case room > 0:
			room -= a.turnBytes.Swap(0)
		case a.turnBytes.Load() != 0:
			ended &^= Journal
			more = true
		}
		was := Reason(a.waiting.And(^uint32(ended)))
		if was&ended != 0 {
			a.client.Resume(was & ended)
		}
		return was&^ended == 0
	})
	return more
}

// FitsShared applies a limit that all vhosts share to memory whose holder cannot be evicted. A vhost that
// holds little may exceed the limit by a margin, so that a large holder does not stop the others.
func FitsShared(total, own, limit int64) bool {
	const marginDivisor, smallDivisor = 4, 8
	return total <= limit || own <= limit/smallDivisor && total <= limit+limit/marginDivisor
}
