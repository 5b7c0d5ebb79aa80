package queue

// Receiver is a consumer's connection. The owner of the queue implements it.
type Receiver interface {
	// Reserve asks whether the consumer may get one more delivery beside the queue's own
	// limits (outbox below its high-water mark, channel-wide prefetch) and takes that place.
	// It is called with the queue's lock held, must not block and may take only a leaf lock.
	//
	// Dispatch asks it last: true means that the delivery follows. After false the consumer
	// is parked: passed over, and not asked again, until Wake.
	Reserve() bool

	// Room returns how many deliveries Reserve would grant now. After 0, the consumer may be parked.
	// Receivers with the same non-nil shared have that room in common. The rules of Reserve apply.
	Room() (n uint64, shared any)
}

// Unlimited is a Room without a limit.
const Unlimited = unlimited

// Consumer is one consumer of one queue. The exported fields are set before AddConsumer and
// immutable afterwards; the rest belongs to the queue. It is never added twice.
type Consumer struct {
	Receiver  Receiver
	NoAck     bool
	Exclusive bool
	Priority  int64  // x-priority: higher ones first
	Prefetch  uint32 // unacked deliveries at most, 0: no limit; nothing to a NoAck consumer
	Credited  bool   // deliveries are limited by granted credit (FMQ1) instead of Prefetch

	consumer
}

// AddConsumer registers c. The owner has made sure that no exclusive consumer forbids it. The
// first one of a single active consumer queue becomes the active one.
func (q *Queue) AddConsumer(c *Consumer) {
	if q.closed {
		panic("BUG: queue: consumer for a closed queue")
	}
	q.consumers.add(c)
	q.checkNow()
}

// RemoveConsumer ends c: it receives nothing more, what it holds unacked stays unacked. When it was
// the single active one, the next by priority, then by registration, is active at once: call
// Dispatch. Removing it again does nothing.
func (q *Queue) RemoveConsumer(c *Consumer) {
	q.consumers.remove(c)
	if q.consumers.takers == 0 {
		q.transit = false
	}
	q.checkNow()
}

// Grant adds n deliveries to the credit of a Credited consumer. Credit stops at 2^62.
func (q *Queue) Grant(c *Consumer, n uint64) {
	if !c.Credited {
		panic("BUG: queue: credit for a consumer that has none")
	}
	q.consumers.grant(c, n)
	q.checkNow()
}

// Wake lets Dispatch try a consumer again whose Receiver refused. The owner calls it, under the
// queue's mutex, whenever what Reserve looks at may have changed: the outbox drained, the
// channel has room, the consumer was started. It does nothing for a consumer that is not parked.
func (q *Queue) Wake(c *Consumer) {
	q.consumers.wake(c)
	q.checkNow()
}

// Consumers is the number of consumers.
func (q *Queue) Consumers() int { return q.consumers.n }

// HasExclusive says whether one of them consumes exclusively.
func (q *Queue) HasExclusive() bool { return q.consumers.exclusive > 0 }

// Active is the single active consumer; nil when there is none, or the queue is not of that kind.
func (q *Queue) Active() *Consumer { return q.consumers.active }

// Inflight is the number of unacked deliveries of c.
func (q *Queue) Inflight(c *Consumer) uint64 { return c.inflight }
