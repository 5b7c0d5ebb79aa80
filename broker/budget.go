package broker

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
	if c.work += units; c.work >= turnBudget {
		c.yield()
	}
}

// The loop runs one continuation per poll, but the first turns of all readable connections back to
// back. Expensive publishes therefore get a shorter first turn, for when many bursts start together.
const (
	expensivePublish = 256 // units
	firstTurnFactor  = 8
)

// chargePublish is charge for the routing and the enqueues of one message.
func (c *Conn) chargePublish(units int) {
	if units > expensivePublish && !c.yielded {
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

// renewBudget ends the turn's accounting and resumes a connection that yielded.
func (c *Conn) renewBudget() {
	c.yielded = c.work >= turnBudget
	c.work = 0
	if c.paced.verbs > 0 {
		c.settleUp()
	} else if c.yielded {
		c.goOn()
	}
}
