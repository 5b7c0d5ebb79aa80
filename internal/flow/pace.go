package flow

import (
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/internal/procs"
)

// TurnBudget is the work of one turn, which takes a few milliseconds. One unit is one enqueue,
// settlement or routing step. Deliveries are not charged, because each follows an enqueue or a
// settlement and the outbox limit bounds them.
const TurnBudget = 1 << 14

// The loop runs one continuation per poll, but the first turns of all readable connections back to
// back. Expensive publishes therefore get a shorter first turn, for when many bursts start together.
const (
	expensivePublish = 256 // units
	firstTurnFactor  = 8
)

// Control operations (channels, declarations, bindings, consumers), logins and TLS handshakes cost
// far more than messages. While messages flow, each kind is throttled to a share of the CPU.
const (
	CPUShares       = 32 // a share is 1/32
	HandshakeShares = 2

	BusyOperations       = 32  // per turn while messages flow
	IdleOperations       = 256 // per turn otherwise
	ExemptionsPerMessage = 8   // operations that are not counted

	OperationBurst = 100 * time.Millisecond
	LoginBurst     = 250 * time.Millisecond
	AcceptCost     = 30 * time.Microsecond // estimated CPU time, much of it in the kernel
	LoginCost      = 90 * time.Microsecond

	maxExemptions = 1024
	busyMillis    = 2000 // for which a message counts as traffic
)

// CPU is the throttling state that all connections share. It is safe for concurrent use.
type CPU struct {
	now                func() int64 // monotonic ms
	logins, handshakes *Throttle

	lastMessage atomic.Int64 // monotonic ms
	throttled   atomic.Int64 // connections
}

// NewCPU returns a CPU that reads monotonic ms from now.
func NewCPU(now func() int64) *CPU {
	return &CPU{now: now, logins: NewThrottle(LoginBurst), handshakes: NewThrottle(LoginBurst)}
}

// Accepted charges an accepted connection, and returns how long the next one must wait.
func (c *CPU) Accepted() time.Duration { return c.charge(c.logins, AcceptCost) }

// Login charges a login, which delays later accepts.
func (c *CPU) Login() { c.charge(c.logins, LoginCost) }

// Handshake charges the CPU time of TLS handshakes, and returns how long the next one must wait.
func (c *CPU) Handshake(took time.Duration) time.Duration {
	return c.charge(c.handshakes, took/HandshakeShares)
}

// Throttled returns the number of connections whose throttle timer is running.
func (c *CPU) Throttled() int { return int(c.throttled.Load()) }

func (c *CPU) charge(t *Throttle, cpu time.Duration) time.Duration {
	if !c.busy(c.now()) {
		return 0
	}
	return t.Charge(wallCost(cpu))
}

func (c *CPU) busy(now int64) bool { return now-c.lastMessage.Load() < busyMillis }

// wallCost converts CPU time to the time in which one share earns it.
func wallCost(cpu time.Duration) time.Duration {
	return cpu * CPUShares / time.Duration(procs.Cores())
}

// Session is the connection that a Pace limits. Each Suspend is matched by at most one Continue.
type Session interface {
	// Suspend defers all further frames. The connection's reader calls it.
	Suspend()
	// Continue schedules a turn for the deferred frames. Any goroutine may call it.
	Continue()
}

// Pace limits one connection's use of the CPU. A frame of a few bytes can cause thousands of
// enqueues, so the size of a read does not bound a turn. Each operation charges its work instead,
// and a turn exceeds TurnBudget by at most one operation.
//
// A Pace belongs to the connection's reader, except for NoteTraffic.
type Pace struct {
	cpu     *CPU // immutable, like session
	session Session

	work      int  // units charged in this turn
	yielded   bool // the previous turn spent its budget
	unlimited bool // the connection is internal or closing
	refunded  bool // the cost of its login was refunded, or never charged
	suspended atomic.Bool

	operations    int // control operations in this turn
	exemptions    int
	began         time.Time    // of this turn's first control operation
	lastOperation atomic.Int64 // monotonic ms
	throttle      *Throttle    // nil before its first use
	timer         *time.Timer  // ends the current throttling
}

// Open prepares a Pace. An internal connection is never suspended.
func (p *Pace) Open(cpu *CPU, s Session, internal bool) {
	*p = Pace{cpu: cpu, session: s, unlimited: internal, refunded: internal}
}

// Close stops the timer. The work of closing the connection is not limited.
func (p *Pace) Close() {
	p.unlimited = true
	p.stopTimer()
}

// Charge adds work to the turn, and suspends the session if that spends the budget.
func (p *Pace) Charge(units int) {
	p.work += units
	if p.work >= TurnBudget {
		p.yield()
	}
}

// PublishCost returns the units to charge for the routing steps and enqueues of one message.
func (p *Pace) PublishCost(units int) int {
	if units > expensivePublish && !p.yielded {
		return units * firstTurnFactor
	}
	return units
}

// Spent reports whether the turn's budget is used up.
func (p *Pace) Spent() bool { return p.work >= TurnBudget }

// Suspended reports whether the session must wait for Continue.
func (p *Pace) Suspended() bool { return p.suspended.Load() }

// CountOperation counts a control operation. It reads the monotonic ms from now unless the
// operation is exempt.
func (p *Pace) CountOperation(now func() int64) {
	if p.exemptions > 0 || p.unlimited {
		p.exemptions--
		return
	}
	at := now()
	p.operations++
	if p.operations == 1 {
		p.began = time.Now()
		p.lastOperation.Store(at)
	}
	if p.operations == IdleOperations || p.operations == BusyOperations && p.cpu.busy(at) {
		p.suspend()
	}
}

// AdjustTime corrects the CPU time of the turn's control operations. d is positive for work on
// another goroutine, and negative for a wait.
func (p *Pace) AdjustTime(d time.Duration) { p.began = p.began.Add(-d) }

// CountMessages counts messages that the connection has published or settled. They earn exemptions,
// and the first refunds the login.
func (p *Pace) CountMessages(n int, now int64) {
	p.exemptions = min(p.exemptions+n*ExemptionsPerMessage, maxExemptions)
	p.NoteTraffic(now)
	if !p.refunded {
		p.refunded = true
		p.cpu.logins.Charge(-wallCost(AcceptCost + LoginCost))
	}
}

// NoteTraffic reports that messages flow. It ignores a connection with recent control operations,
// so that a client does not throttle itself. Any goroutine may call it.
func (p *Pace) NoteTraffic(now int64) {
	if last := &p.cpu.lastMessage; now-p.lastOperation.Load() > busyMillis && last.Load() != now {
		last.Store(now)
	}
}

// EndTurn renews the budget. A suspended session continues at once, unless its control operations
// have exceeded their share of the CPU.
func (p *Pace) EndTurn() {
	operated := p.operations > 0
	p.yielded = p.Spent()
	p.work, p.operations = 0, 0
	var delay time.Duration
	if operated && p.cpu.busy(p.cpu.now()) {
		if p.throttle == nil {
			p.throttle = NewThrottle(OperationBurst)
		}
		// Throttled connections divide the share equally.
		delay = p.throttle.Charge(wallCost(time.Since(p.began)) * time.Duration(p.cpu.Throttled()+1))
	}
	if delay > 0 {
		p.suspendFor(delay)
	} else if operated || p.yielded {
		p.resume()
	}
}

func (p *Pace) suspendFor(delay time.Duration) {
	p.suspend()
	p.stopTimer()
	p.cpu.throttled.Add(1)
	p.timer = time.AfterFunc(delay, func() {
		p.cpu.throttled.Add(-1)
		p.resume()
	})
}

func (p *Pace) stopTimer() {
	stopped := p.timer != nil && p.timer.Stop()
	if stopped {
		p.cpu.throttled.Add(-1)
	}
}

// yield is the slow path of Charge, which must stay small enough to inline.
//
//go:noinline
func (p *Pace) yield() {
	if !p.unlimited {
		p.suspend()
	}
}

func (p *Pace) suspend() {
	changed := p.suspended.CompareAndSwap(false, true)
	if changed {
		p.session.Suspend()
	}
}

func (p *Pace) resume() {
	changed := p.suspended.CompareAndSwap(true, false)
	if changed {
		p.session.Continue()
	}
}
