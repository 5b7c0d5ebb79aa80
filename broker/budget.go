package broker

import (
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/internal/flow"
	"github.com/firemq/firemq/internal/procs"
)

// A frame of a few bytes can cause thousands of enqueues, so the size of a read does not bound a
// turn. Every operation whose cost depends on broker state charges its connection instead. When the
// budget is spent the connection rests (see Conn.Rests): its session holds the remaining frames,
// stops reading, and continues in a later turn. A turn exceeds the budget by one operation at most.
//
// One unit is one enqueue, settlement or routing step. Deliveries are not charged, because each
// follows an enqueue or a settlement and the outbox limit bounds them.
const (
	turnBudget   = 1 << 14 // units; a few milliseconds
	bytesPerUnit = 512     // of a message that basic.get returns, possibly from disk
)

// charge adds work to the current turn. Only the connection's reader may call it.
func (c *Conn) charge(units int) {
	if c.paced.work += units; c.paced.work >= turnBudget {
		c.yield()
	}
}

// Spent reports that the turn's budget is used up. A session checks it within a frame that it can
// continue in a later turn. By the reader.
func (c *Conn) Spent() bool { return c.paced.work >= turnBudget }

// The loop runs one continuation per poll, but the first turns of all readable connections back to
// back. Expensive publishes therefore get a shorter first turn, for when many bursts start together.
const (
	expensivePublish = 256 // units
	firstTurnFactor  = 8
)

// chargePublish is charge for the routing and the enqueues of one message.
func (c *Conn) chargePublish(units int) {
	if units > expensivePublish && !c.paced.yielded {
		units *= firstTurnFactor
	}
	c.charge(units)
}

// yield makes the session end the turn before its next frame. EndTurn schedules the next turn.
func (c *Conn) yield() {
	if !c.info.Internal && !c.quiet {
		c.rest()
	}
}

// renewBudget ends the turn's accounting, and schedules the next turn of a connection that rests.
func (c *Conn) renewBudget() {
	p, all := &c.paced, &c.b.pace
	operations := p.operations
	p.yielded, p.work, p.operations = p.work >= turnBudget, 0, 0
	if operations > 0 && all.busy(c.b.mono()) {
		if p.throttle == nil {
			p.throttle = flow.NewThrottle(operationBurst)
		}
		// Throttled connections divide the share equally.
		if delay := p.throttle.Charge(wallCost(time.Since(p.began)) * time.Duration(all.throttled.Load()+1)); delay > 0 {
			c.rest()
			c.stopThrottle()
			all.throttled.Add(1)
			p.timer = time.AfterFunc(delay, func() { all.throttled.Add(-1); c.goOn() })
			return
		}
	}
	if operations > 0 || p.yielded {
		c.goOn()
	}
}

func (c *Conn) stopThrottle() {
	if c.paced.timer != nil && c.paced.timer.Stop() {
		c.b.pace.throttled.Add(-1)
	}
}

// rest makes the session defer all frames until goOn.
func (c *Conn) rest() {
	if c.paced.waits.CompareAndSwap(false, true) {
		c.kept.Add(1)
	}
}

func (c *Conn) goOn() {
	if c.paced.waits.CompareAndSwap(true, false) {
		c.kept.Add(-1)
		c.peer.Answered()
	}
}

// Rests reports that the session must not process another frame before Peer.Answered: the connection
// is throttled, has spent its turn budget, or waits for a background commit or for disk space. By the reader.
func (c *Conn) Rests() bool { return c.paced.committing || c.paced.waits.Load() || c.AwaitsDisk() }

// Control operations (channels, declarations, bindings, consumers), logins and TLS handshakes cost
// far more than messages. While messages flow, each kind is throttled to a share of the CPU.
const (
	paceShare  = 32   // the share is 1/32
	paceShakes = 2    // shares of TLS handshakes
	paceSlice  = 32   // operations per turn while messages flow
	paceRest   = 256  // operations per turn otherwise
	paceCredit = 8    // operations that each message exempts
	paceSaved  = 1024 // maximum of saved exemptions
	paceFlow   = 2000 // ms for which messages count as flowing

	operationBurst = 100 * time.Millisecond
	loginBurst     = 250 * time.Millisecond
	acceptCost     = 30 * time.Microsecond // estimated CPU time, much of it in the kernel
	loginCost      = 90 * time.Microsecond
)

// pace is the throttling state that connections share.
type pace struct {
	lastMessage        atomic.Int64 // monotonic ms
	throttled          atomic.Int64 // connections
	logins, handshakes *flow.Throttle
}

// paced is one connection's use of the CPU. The reader owns all but the atomics.
type paced struct {
	work       int  // units charged in this turn
	yielded    bool // the previous turn spent its budget
	committing bool // a commit runs in the background; counted in Conn.kept

	operations, exempt int
	began              time.Time // of this turn's first operation
	hadMessages        bool
	throttle           *flow.Throttle
	timer              *time.Timer
	lastOperation      atomic.Int64 // monotonic ms
	waits              atomic.Bool  // counted in Conn.kept
}

func (p *pace) busy(now int64) bool { return now-p.lastMessage.Load() < paceFlow }

// wallCost converts CPU time to the time in which one share earns it.
func wallCost(cpu time.Duration) time.Duration {
	return cpu * paceShare / time.Duration(procs.Cores())
}

func (b *Broker) throttle(t *flow.Throttle, cpu time.Duration) time.Duration {
	if !b.pace.busy(b.mono()) {
		return 0
	}
	return t.Charge(wallCost(cpu))
}

// Admitted records an accepted connection and returns how long the next one must wait.
func (b *Broker) Admitted() time.Duration { return b.throttle(b.pace.logins, acceptCost) }

// Handshake records the CPU time of TLS handshakes and returns how long the next one must wait.
func (b *Broker) Handshake(took time.Duration) time.Duration {
	return b.throttle(b.pace.handshakes, took/paceShakes)
}

// costly counts a control operation.
func (c *Conn) costly() {
	p := &c.paced
	if p.exempt > 0 || c.info.Internal || c.quiet {
		p.exempt--
		return
	}
	now := c.begin().mono
	if p.operations++; p.operations == 1 {
		p.began = time.Now()
		p.lastOperation.Store(now)
	}
	if p.operations == paceRest || p.operations == paceSlice && c.b.pace.busy(now) {
		c.rest()
	}
}

// carried counts messages that the connection published or settled. The first refunds its login.
func (c *Conn) carried(n int, now int64) {
	p := &c.paced
	p.exempt = min(p.exempt+n*paceCredit, paceSaved)
	if c.flows(now); !p.hadMessages && !c.info.Internal {
		p.hadMessages = true
		c.b.pace.logins.Charge(-wallCost(acceptCost + loginCost))
	}
}

// flows notes message traffic. That of a connection with recent control operations is ignored, so
// that a client does not throttle itself. Any goroutine.
func (c *Conn) flows(now int64) {
	if last := &c.b.pace.lastMessage; now-c.paced.lastOperation.Load() > paceFlow && last.Load() != now {
		last.Store(now)
	}
}
