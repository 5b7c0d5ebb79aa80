// Package queue is one queue as a state machine: ready messages, unacked deliveries,
// consumers, limits.
//
//	Publish ───────> ready ──Dispatch, Get──> unacked ──Ack──> gone
//	   └─> delayed ───^ ^ │                      │
//	                    │ └─> Dead: expired,     │
//	                    │     over a limit       │
//	                    └─────── Requeue ────────┘──> Dead: delivery limit
//
// A Queue has no goroutine, lock, clock, randomness or I/O. Its owner holds the queue's mutex
// around every call, passes the time (Unix ms) and the journal's committed position in, and
// carries out the Effects that the call appended: sends what is in Deliver, dead-letters or
// drops what is in Dead. All methods are for the holder of that mutex only.
//
// # What the owner does after a batch
//
//	Publish... Ack... Requeue...          any number of them
//	for q.Dispatch(now, committed, ...)   while it says more, outside the lock now and then
//	q.NextExpiry()                        arm the queue's one timer, which calls Expire
//	q.Waiting(committed)                  Dispatch again after the next commit
//
// # Order
//
// Within a priority level messages leave in publish order. A requeued message goes back to its
// original place. Nothing overtakes the message that is next: when that one waits for the
// journal, everything behind it waits too, lower levels included. Quorum queues differ: see quorum.go.
//
// A message with a delay becomes ready at its due time, as if it were published then: behind
// everything that is ready, those due in order of due time, then of publishing. It stays delayed
// while its record is not committed.
//
// A requeue can have a delay too. Such a retry returns to the head when it is due.
//
// # Memory
//
// A queue takes memory for what it holds only: 64 bytes for an entry beside its message. PageOut
// leaves journaled messages to the journal, and their entries then take 1 to 8 bytes, or up to 12
// where delays are mixed.
//
// # Messages in transit
//
// RabbitMQ hands a message straight to a ready consumer and then applies neither the length
// limits nor the time to live. Here a persistent message has to wait for the journal first, and a
// batch is published before it is dispatched. So a run of messages that found the queue empty
// and a consumer ready is in transit: it leaves in publish order, whatever the priorities, and neither
// expires nor is dropped until Dispatch finds that no consumer takes it after all.
//
// Messages that come back or become due have the same protection from the length limits: see offerFirst.
package queue

import (
	"math"
	"unsafe"

	"github.com/firemq/firemq/broker/message"
)

// Overflow says what a full queue does (x-overflow).
type Overflow uint8

const (
	DropHead         Overflow = iota // drop or dead-letter from the head after the enqueue
	RejectPublish                    // refuse the publish before the enqueue
	RejectPublishDLX                 // refuse it and dead-letter the refused message
)

// None marks a limit that is not set in Config.
const None = -1

// Config is what x-arguments and policies make of a queue.
type Config struct {
	MessageTTL   int64 // ms, None: messages do not expire
	MaxLength    int64 // ready messages, None: no limit
	MaxBytes     int64 // body bytes of ready messages, None: no limit
	MaxPriority  int   // highest priority up to 255, None: a plain queue
	Overflow     Overflow
	SingleActive bool // x-single-active-consumer
	// ExpireAnywhere lets messages expire behind others that stay (x-expire-anywhere).
	ExpireAnywhere bool
	// NoExpiry keeps messages beyond their Entry.Expiry, which is still set. It is fixed at New.
	NoExpiry bool
	// Fleeting: nothing becomes of messages that expire, and the MessageTTL is 0. One that nobody takes at once then
	// leaves at once, even behind others that stay, as in RabbitMQ.
	Fleeting bool
	// OfferFirst: DropHead limits apply to what came back, and to all before it, only once no consumer takes it, as in
	// RabbitMQ's quorum queues.
	OfferFirst bool
	// Quorum selects the priorities, requeue order and consumer takeover of quorum queues.
	Quorum bool
	// StrictPriorities gives a quorum queue one level for each priority, as in RabbitMQ 4.3. Messages
	// expire at the head of every level.
	StrictPriorities bool
	// SuspectsYield subjects large retained dead letters to the TTL and the limits; see suspects.go.
	SuspectsYield bool
	// FreeReturns keeps requeues that are not failures from counting toward the delivery limit.
	FreeReturns   bool
	DeliveryLimit int64 // redeliveries until a message is dead-lettered, None: no limit
	Expires       int64 // ms of disuse until the queue is deleted, None: never; the owner acts on it
}

// Plain is the Config of a queue without arguments.
var Plain = Config{MessageTTL: None, Expires: None, MaxLength: None, MaxBytes: None, MaxPriority: None, DeliveryLimit: None}

// Entry is one message in one queue. It travels by value: into the queue, out to a consumer,
// and back with Ack or Requeue. With it travels one reference of Msg.
type Entry struct {
	Msg         *message.Message // nil while it is only in the journal (see PageOut)
	Seq         uint64           // the queue's own sequence number, from 1 in publish order
	Pos         uint64           // journal position; 0: Msg knows it (see Position)
	Expiry      int64            // Unix ms at which it expires at the head, 0: never
	Due         int64            // Unix ms before which it is not ready, 0: it has no delay
	Lag         uint32           // once it was due: by how much it goes behind its Seq (see rank)
	Size        uint32           // body bytes
	Deliveries  uint16           // requeues that count toward a delivery limit; stays at its maximum
	Priority    uint8            // already capped to MaxPriority
	Redelivered bool
	Journaled   bool  // it is in the journal for this queue: handed out only once committed
	Transient   bool  // Journaled, for want of memory: it is not there after a restart
	Death       uint8 // of a retained dead letter: its Reason plus 1; otherwise 0

	Retried   bool   // a requeue was delayed, so Due is no longer that of the journal record
	Uncounted uint32 // requeues that Deliveries omits
	Returns   uint16 // the part of Deliveries that were not failures
	Grade     uint8  // in a quorum queue, the publisher's priority plus 1; 0 for the default
	Oversized bool   // it is unacked or dead, and a client's size limit has ended its delivery
}

// rank is a message's place among the ready ones of its priority, lowest first: its Seq, or where
// the numbering stood when its delay was over. Behind more than four billion others it is too low.
func (e *Entry) rank() uint64 { return e.Seq + uint64(e.Lag) }

// Receiver is the way to a consumer's connection, implemented by the owner of the queue.
type Receiver interface {
	// Reserve asks whether the consumer may get one more delivery beside the queue's own
	// limits (outbox below its high-water mark, channel-wide prefetch) and takes that place.
	// It is called with the queue's lock held, must not block and may take only a leaf lock.
	//
	// Dispatch asks it last: true means that the delivery follows. After false the consumer
	// is parked: passed over, and not asked again, until Wake.
	Reserve() bool

	// Room tells how many deliveries Reserve would grant now; after none the consumer may be parked, as after
	// a Reserve that is false. Receivers with the same shared, if it is not nil, share that room. Called like
	// Reserve.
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

// Reason is why a message left a queue without being acked (the x-death reasons).
type Reason uint8

const (
	Rejected Reason = iota
	Expired
	MaxLen
	DeliveryLimit
)

// Reasons is how many Reasons there are.
const Reasons = int(DeliveryLimit) + 1

// Delivery is one message handed to one consumer. To a NoAck consumer it is final: the queue
// has forgotten the entry, and the owner settles it in the journal.
type Delivery struct {
	Consumer *Consumer
	Entry    Entry
}

// Dead is one message that left the queue unsettled; the owner dead-letters or drops it,
// settles it in the journal and releases it. Its record may be not yet appended. Seq 0 is a
// refused publish (RejectPublishDLX): it was never in the queue, and there is nothing to settle.
type Dead struct {
	Entry  Entry
	Reason Reason
}

// Effects collects what the owner must carry out, in order. The owner clears it with
// Reset and reuses it.
type Effects struct {
	Deliver []Delivery
	Dead    []Dead
	// Loader is set by the owner, and Reset keeps it. Without one, paged entries leave with a nil Msg.
	Loader Loader
}

// effectsKept is the most entries of which Reset keeps the memory.
const effectsKept = 4096

// Reset empties e for reuse and forgets the messages in it.
func (e *Effects) Reset() {
	e.Deliver = reset(e.Deliver)
	e.Dead = reset(e.Dead)
}

func reset[T any](s []T) []T {
	if cap(s) > effectsKept {
		return nil
	}
	clear(s)
	return s[:0]
}

// sweep is how many messages at most expire or are dropped in one call that has no limit of its
// own, so that a queue's lock is never held for a whole backlog. NextExpiry says when more are due.
const sweep = 1024

// Queue is one queue. See the package comment for who may call it.
//
// Invariants (checked by check in tests and race builds):
//   - every unsettled message is in exactly one of delays, ready and unacked, and counted there;
//   - within a priority level, ready is in order of rank, whatever was requeued;
//   - a consumer's inflight never exceeds its prefetch, unless SetPrefetch lowered that;
//   - the ring holds exactly the consumers that may take a message and are not parked.
type Queue struct {
	// What every message of a queue without priorities and limits needs comes first, up to what consumers begins with: see
	// HotBytes.
	nextSeq      uint64
	unacked      int
	unackedBytes int64
	delays       *schedule // nil while there never was one
	retains      bool      // retained is not nil; kept here so that the hot path need not load it
	closed       bool
	paused       bool // see Pause
	// transit: every ready message was published while a consumer was ready to take it and
	// nothing was before it that was not in transit too. Meaningless while ready is empty.
	transit bool
	// stranded: a message died because consumers had room only for those in transit before it. Once these are
	// handed out, the consumers have lost a turn to it.
	stranded bool
	retried  bool   // see HasRetried
	grace    uint16 // publishes until the limits apply again; see offerFirst
	cfg      Config
	ready    ready

	consumers consumers

	// beyond is what came in transit and found no room at a consumer, while bytes of a full queue are refused.
	beyond struct {
		n     uint64
		bytes int64
	}
	// soonest bounds the expiry of every ready message from below, 0 for none, while ExpireAnywhere;
	// before resume nobody looks for those that have expired.
	soonest, resume int64

	retained *ready // dead letters that wait for a retry; nil when there are none
	requeues uint64 // see Requeues
	suspects suspectCount
	trimming bool // an excess is left to Expire; see trim.go

	debug debug
}

// HotBytes is how much of a Queue, from its beginning on, the messages of most queues need: the owner of very many asks for
// it ahead.
const HotBytes = unsafe.Offsetof(Queue{}.consumers) + unsafe.Offsetof(consumers{}.n)

// WarmBytes is HotBytes without the list of registered consumers, which no message needs.
const WarmBytes = unsafe.Offsetof(Queue{}.consumers) + unsafe.Offsetof(consumers{}.plain) + unsafe.Offsetof(rank{}.first)

// Init makes an empty queue of a zero one, before anything else.
func (q *Queue) Init(cfg Config) {
	q.nextSeq = 1
	q.consumers.single = cfg.SingleActive
	if cfg.MaxPriority != None {
		cfg.MaxPriority = min(max(cfg.MaxPriority, 0), math.MaxUint8)
		q.ready.levels = newLevels(cfg.MaxPriority + 1)
	} else if cfg.Quorum {
		q.ready.levels = newQuorumLevels(cfg.StrictPriorities)
		q.consumers.preemptive = cfg.SingleActive
	}
	q.configure(cfg)
}

func (q *Queue) configure(cfg Config) {
	if cfg.DeliveryLimit != None {
		// Deliveries counts no further than its maximum, which must exceed every limit.
		cfg.DeliveryLimit = min(cfg.DeliveryLimit, math.MaxUint16-1)
	}
	q.cfg = cfg
	q.beyond.n, q.beyond.bytes = 0, 0
}

// Publish enqueues m as the newest message and says which entry it became: Seq counts from 1
// up, Expiry is now, or the due time, plus the smaller of the queue's and the message's time to
// live. journaled
// says that its record for this queue is, or is about to be, appended to the journal: it is then
// handed out only once committed.
//
// When ok, the queue has taken one reference of m. Under DropHead the publish, or what was due by now, may have pushed
// the queue over its limits: the messages that had to go are in out.Dead, and so is what expired for it. Either
// may be m itself: without time to live, and without a consumer that takes it, it dies at once, unless it is
// behind others.
//
// A message with a delay takes part in DropHead limits when it is due; for the other modes delayed
// ones count as much as ready ones.
//
// When not ok, a full queue refused m: it has no place in the queue, the reference remains the
// caller's, and the owner nacks. RejectPublishDLX adds m, with a reference of its own, to
// out.Dead with Seq 0.
func (q *Queue) Publish(m *message.Message, journaled bool, now int64, out *Effects) (e Entry, ok bool) {
	if q.closed {
		panic("BUG: queue: publish to a closed queue")
	}
	if q.delays != nil {
		q.ripen(now, sweep, out) // what is due by now comes before m
	}
	size := len(m.Body())
	from := now
	if m.Delay > 0 {
		from = m.Due(now)
		e.Due = from
	}
	transit := e.Due == 0 && q.arrives()
	// Field by field: a literal would be made apart and copied.
	e.Msg, e.Size, e.Journaled, e.Transient = m, uint32(size), journaled, journaled && !m.Durable() && !q.cfg.Quorum
	e.Expiry = q.expiry(m, from)
	if m.HasPriority() {
		q.Prioritize(&e, &m.Attributes)
	}
	if q.cfg.Overflow != DropHead && q.refuses(int64(size), transit) {
		var fits bool
		if fits, transit = q.yield(int64(size), e.Due == 0, now, out); !fits {
			if q.cfg.Overflow == RejectPublishDLX {
				m.Retain(1)
				e.Journaled, e.Transient = false, false
				out.Dead = append(out.Dead, Dead{Entry: e, Reason: MaxLen})
			}
			q.checkNow()
			return Entry{}, false
		}
	}
	e.Seq = q.nextSeq
	q.nextSeq++
	if e.Due != 0 {
		q.delay()[published].push(&e)
		q.checkNow()
		return e, true
	}
	if q.transit = transit; transit {
		if e.Expiry != 0 && q.strands(&e, now, out) {
			q.checkNow()
			return e, true
		}
		q.arrive(&e)
	} else if q.fleets(&e, now, out) {
		q.checkNow()
		return e, true
	}
	q.ready.push(&e)
	q.noteExpiry(&e)
	if !transit {
		if q.grace > 0 {
			q.grace--
		}
		q.fit(e.Size, now, out)
	}
	q.checkNow()
	return e, true
}

// yield removes expired heads, which take nobody's place, until a message of size bytes that was refused fits in, and
// says whether that one, if it becomes ready at once, is in transit.
func (q *Queue) yield(size int64, atOnce bool, now int64, out *Effects) (fits, transit bool) {
	for q.expire(now, 1, out) > 0 {
		transit = atOnce && q.arrives()
		if !q.refuses(size, transit) {
			return true, transit
		}
	}
	return false, false
}

// arrives says whether a message that becomes ready now is in transit.
func (q *Queue) arrives() bool {
	return q.consumers.takers > 0 && (q.ready.n == 0 || q.transit)
}

// strands lets e go if it no longer has time and, arriving while others are in transit, finds no consumer with room
// beside them and nothing to wait behind: it would be the head of an empty queue, and die there at once.
func (q *Queue) strands(e *Entry, now int64, out *Effects) bool {
	n := uint64(q.ready.n)
	if !q.expired(e, now) || q.consumers.haveRoom(n+1) || !q.consumers.haveRoom(n) {
		return false
	}
	reason, _ := q.doom(e, now)
	out.Dead = append(out.Dead, Dead{Entry: *e, Reason: reason})
	if q.stranded = n > 0; !q.stranded {
		q.consumers.passOver()
	}
	return true
}

// fleets removes e, which is not in transit, if it has expired on arrival and need not wait for the
// head of the queue. See Config.Fleeting and Config.ExpireAnywhere.
func (q *Queue) fleets(e *Entry, now int64, out *Effects) bool {
	skipsQueue := q.cfg.Fleeting || q.cfg.ExpireAnywhere && q.ready.n > 0
	if !skipsQueue || !q.expired(e, now) {
		return false
	}
	q.offer()
	out.Dead = append(out.Dead, Dead{Entry: *e, Reason: Expired})
	return true
}

// offer passes the consumers over if none has room: each loses its turn to a message that comes, even to one that
// dies at once.
func (q *Queue) offer() {
	if q.consumers.turns > 0 && q.consumers.takers == 0 {
		q.consumers.passOver()
	}
}

// doom says whether e dies in an otherwise empty queue when no consumer takes it, and of what.
func (q *Queue) doom(e *Entry, now int64) (Reason, bool) {
	if q.cfg.Overflow == DropHead && (q.cfg.MaxLength == 0 || q.cfg.MaxBytes >= 0 && int64(e.Size) > q.cfg.MaxBytes) {
		return MaxLen, true
	}
	return Expired, q.expired(e, now)
}

// replay makes what is in transit enter the queue one by one, as it came: which of several priorities a limit lets go
// depends on what was there at the time. It says how many died.
func (q *Queue) replay(now int64, out *Effects) (dead int) {
	all := make([]Entry, 0, q.ready.n)
	turn := q.ready.levels.turn
	for q.ready.n > 0 {
		all = append(all, *q.head())
		q.pop()
	}
	q.transit, q.ready.levels.turn = false, turn
	for i := range all {
		q.ready.requeue(&all[i])
		q.noteExpiry(&all[i])
		q.fit(all[i].Size, now, out)
	}
	return len(all) - q.ready.n
}

// fit lets go what has to once a message has become ready that is not in transit: from the head until the
// queue is within its limits, then what has expired and is the head only now. So each message finds the queue as if
// it came alone.
func (q *Queue) fit(size uint32, now int64, out *Effects) {
	q.offer()
	// The timer can be late, and expired messages of one level must not push out those of another.
	if q.cfg.StrictPriorities && q.over() && q.expire(now, sweep, out) == sweep {
		return
	}
	dropped := q.trimFor(size, out)
	if dropped > 0 || q.ready.n == 1 {
		q.expire(now, sweep, out)
	}
}

// arrive notes that a message is in transit from now on. It is about to be ready.
func (q *Queue) arrive(e *Entry) {
	if q.cfg.MaxBytes >= 0 {
		q.noteBeyond(e)
	}
	if q.ready.levels == nil {
		return
	}
	if q.ready.n == 0 {
		q.ready.levels.arrivals.reset()
	}
	q.ready.levels.arrivals.push(uint8(q.ready.levels.of(e)))
}

func (q *Queue) noteBeyond(e *Entry) {
	if q.cfg.Overflow == DropHead {
		return
	}
	if q.ready.n == 0 {
		q.beyond.n, q.beyond.bytes = 0, 0
	}
	if !q.consumers.haveRoom(uint64(q.ready.n) + 1) {
		q.beyond.n++
		q.beyond.bytes += int64(e.Size)
	}
}

func (q *Queue) delay() *schedule {
	if q.delays == nil {
		q.delays = new(schedule)
	}
	return q.delays
}

// ripen makes at most limit delayed messages ready whose time has come. It says how many.
func (q *Queue) ripen(now int64, limit int, out *Effects) (n int) {
	for ; n < limit; n++ {
		next, in := q.delays.next()
		if next == nil || next.Due > now {
			break
		}
		e := *next
		in.pop()
		if e.Retried {
			q.endRetry(&e, now, out)
			continue
		}
		q.rankLast(&e)
		if q.transit = q.arrives(); q.transit {
			if q.strands(&e, now, out) {
				continue
			}
			q.arrive(&e)
		} else if q.fleets(&e, now, out) {
			continue
		}
		q.ready.ripen(&e)
		q.noteExpiry(&e)
		if !q.transit {
			q.offerFirst()
			q.fit(e.Size, now, out)
		}
	}
	return n
}

// expiry is the time at which m expires in this queue, 0 for never.
func (q *Queue) expiry(m *message.Message, now int64) int64 {
	ttl := m.Expiration
	if q.cfg.MessageTTL >= 0 && (ttl < 0 || q.cfg.MessageTTL < ttl) {
		ttl = q.cfg.MessageTTL
	}
	switch {
	case ttl < 0:
		return 0
	case ttl > math.MaxInt64-now:
		return math.MaxInt64
	}
	return now + ttl
}

// refuses says whether a message of size bytes would exceed a limit. What is in transit counts only
// as far as the consumers have no room for it; the message itself counts whoever is ready for it.
func (q *Queue) refuses(size int64, transit bool) bool {
	n, bytes := int64(q.ready.n)+1, q.ready.bytes+size
	maxLength, maxBytes := q.cfg.MaxLength, q.cfg.MaxBytes
	waiting, waitingBytes := q.waitingWithin(&q.cfg)
	if maxLength >= 0 {
		maxLength = max(maxLength-int64(waiting), 0)
	}
	if maxBytes >= 0 {
		maxBytes = max(maxBytes-waitingBytes, 0)
	}
	if limit := maxLength; limit >= 0 && n > limit {
		if limit == 0 || !transit || !q.consumers.haveRoom(uint64(n-limit)) {
			return true
		}
	}
	if limit := maxBytes; limit >= 0 && bytes > limit {
		if size > limit || !transit {
			return true
		}
		waiting := uint64(q.ready.n)
		stay := waiting - q.consumers.roomFor(waiting)
		// With other room than when they came, nobody knows what those that stay take: everything then.
		return stay > 0 && (stay != q.beyond.n || q.beyond.bytes+size > limit)
	}
	return false
}

// head is the message that leaves next, while there is one: those in transit leave as they came, whatever
// their priorities.
func (q *Queue) head() *Entry {
	if q.transit && q.ready.levels != nil {
		return q.ready.levels.all[q.ready.levels.arrivals.first()].head()
	}
	return q.ready.head()
}

// pop removes the head.
func (q *Queue) pop() {
	if q.transit && q.ready.levels != nil {
		q.ready.take(q.ready.levels.arrivals.first())
		q.ready.levels.arrivals.pop()
		return
	}
	q.ready.pop()
}

// die removes the head for the given reason.
func (q *Queue) die(r Reason, out *Effects) {
	out.Dead = append(out.Dead, Dead{Entry: *q.ready.head(), Reason: r})
	q.ready.pop()
}

// NextSeq is the sequence number of the next publish.
func (q *Queue) NextSeq() uint64 { return q.nextSeq }

// SetNextSeq continues the numbering after a recovery. It never goes back.
func (q *Queue) SetNextSeq(n uint64) { q.nextSeq = max(q.nextSeq, n) }

// Restore puts a recovered message into the queue; calls come in ascending Seq, before the first
// Publish, and Restored after the last one. Limits are not applied: the first Expire does that, which
// also makes ready what is due.
func (q *Queue) Restore(e Entry) {
	if q.ready.levels == nil {
		e.Priority = 0
	} else {
		e.Priority = min(e.Priority, uint8(len(q.ready.levels.all)-1))
	}
	q.nextSeq = max(q.nextSeq, e.Seq+1)
	q.retried = q.retried || e.Retried
	if e.Death == 0 && q.cfg.Quorum && q.cfg.DeliveryLimit != None && int64(e.Deliveries) > q.cfg.DeliveryLimit {
		e.Death = uint8(DeliveryLimit) + 1 // a crash was its last requeue
	}
	if e.Death != 0 {
		q.retain(&e)
		return
	}
	if e.Due != 0 {
		part := published
		if e.Retried {
			part = retries
		}
		q.delay()[part].restore(&e)
		return
	}
	q.transit = false
	q.ready.restore(&e)
	q.noteExpiry(&e)
	q.checkNow()
}

// Restored ends a recovery.
func (q *Queue) Restored() {
	for d := range q.delays.parts {
		d.restored()
	}
	q.checkNow()
}

// BlockEntries is the number of entries in a block for RestoreBlock.
const BlockEntries = chunkEntries

// RestoreBlock is Restore for a block of BlockEntries entries at once, in the time of one: all of
// them redelivered and none delayed, first and last the Seq of both ends, bytes their size together. The queue keeps
// the block, has no priorities and is not empty, and an entry is restored after it. It reports false,
// having done nothing, when the queue cannot take it.
func (q *Queue) RestoreBlock(block []byte, first, last uint64, bytes int64) bool {
	return q.RestorePacked(block, first, last, bytes, true)
}

// RestorePacked is RestoreBlock with a choice: unless redelivered is set, each entry keeps the flag
// stored in the block. It also accepts a quorum queue whose messages all have normal priority.
func (q *Queue) RestorePacked(block []byte, first, last uint64, bytes int64, redelivered bool) bool {
	if q.cfg.MaxPriority != None || q.ready.n == 0 || q.ready.levels != nil && q.ready.levels.used[0]&(1<<q.ready.levels.normal()) == 0 {
		return false
	}
	q.ready.restoreBlock(block, first, bytes, redelivered)
	q.soonest = 1
	q.nextSeq = max(q.nextSeq, last+1)
	q.transit = false
	return true
}

// waits says whether e may not be handed out because its record is not committed. A position of
// 0 means that the record is not even appended.
func waits(e *Entry, committed uint64) bool {
	if !e.Journaled || e.Msg == nil {
		return false
	}
	pos := e.Msg.Position()
	return pos == 0 || pos >= committed
}

// Waiting says whether the next message is only held up by the journal, or a delayed one is:
// Dispatch is worth another call after the next commit.
func (q *Queue) Waiting(committed uint64) bool {
	return q.ready.n > 0 && waits(q.head(), committed) || q.delays != nil && q.delays.hasFresh()
}

// dispatchBytes ends a Dispatch once it has delivered this many body bytes. Receivers see their
// buffers fill only between calls, so this bounds the memory of a batch of large messages.
const dispatchBytes = 1 << 20

// Dispatch hands ready messages to consumers: the next message to the next consumer of the
// highest priority that has room. Heads that have expired, and those over a limit that nobody
// took, go to out.Dead. At most limit messages leave the queue; more says that this limit ended
// the call and another one would find work. It stops at a message that waits for the journal.
//
// Before that, delayed messages that are due become ready: 1,024 at most, then there is more.
func (q *Queue) Dispatch(now int64, committed uint64, limit int, out *Effects) (more bool) {
	if q.delays != nil {
		more = q.delays.settle(committed, sweep)
		more = q.ripen(now, sweep, out) == sweep || more
	}
	return q.dispatch(now, committed, limit, out) || more
}

func (q *Queue) dispatch(now int64, committed uint64, limit int, out *Effects) (more bool) {
	left, bytes := limit, 0
	plain := q.ready.levels == nil
	if plain {
		q.ready.plain.fifo.warm(0, warmAhead)
	} else if q.transit && !q.paused { // a long requeue pauses the queue, which then sorts only once
		q.ready.levels.arrivals.update()
	}
	for q.ready.n > 0 {
		var e *Entry
		if plain {
			q.ready.plain.fifo.warm(warmAhead, 1)
			e = q.ready.plain.head()
		} else {
			e = q.head()
		}
		if q.expired(e, now) && !q.transit && left > 0 {
			q.die(Expired, out)
			left--
			continue
		}
		c := q.consumers.pick()
		if c == nil {
			// What was in transit came one by one: a limit let one go, then what had expired behind it.
			if q.transit && q.ready.levels != nil && q.ready.n <= left && q.over() {
				left -= q.replay(now, out)
			}
			batch := 1
			if q.cfg.Quorum && !q.transit {
				batch = left // as in RabbitMQ, the whole excess goes before the next head expires
			}
			q.transit, q.grace = false, 0
			for left -= q.expire(now, left, out); left > 0 && q.trimsNow(); left -= q.expire(now, left, out) {
				left -= q.trim(min(batch, left), out)
			}
			more = left == 0 && (q.due(now) || q.trimsNow())
			break
		}
		if left == 0 || bytes >= dispatchBytes {
			more = true
			break
		}
		if waits(e, committed) || q.paused {
			break
		}
		if !c.Receiver.Reserve() {
			q.consumers.park(c)
			continue
		}
		m := e.Msg
		if m == nil && out.Loader != nil {
			m = out.Loader.Load(c, e)
			if m == nil {
				break
			}
		}
		out.Deliver = append(out.Deliver, Delivery{Consumer: c, Entry: *e})
		out.Deliver[len(out.Deliver)-1].Entry.Msg = m
		bytes += int(e.Size)
		if !c.NoAck {
			c.inflight++
			q.unacked++
			q.unackedBytes += int64(e.Size)
			q.debug.take(c, e.Seq)
		}
		if plain {
			q.ready.pop()
		} else {
			q.pop()
		}
		q.consumers.took(c)
		left--
	}
	if q.ready.n == 0 {
		q.grace = 0
	}
	if q.stranded && q.ready.n == 0 {
		q.stranded = false
		q.consumers.passOver()
	}
	q.checkNow()
	return more
}

// Get takes the next message for a basic.get, which no prefetch limits and single active
// consumer does not forbid. It counts as unacked without a consumer: settle it with Ack or
// Requeue and a nil consumer, at once for a no-ack get. Heads that have expired go to out.Dead, 1,024 at most.
// ok is false when the queue is empty, or as good as that: more than those have expired, and Expire, for which NextExpiry
// calls, comes first.
//
// A message that waits for the journal is handed out too, even before its record is appended: a client that
// publishes and then gets must find its message, and what is confirmed may lie behind one that is not.
func (q *Queue) Get(now int64, out *Effects) (e Entry, ok bool) {
	if !q.prepareHead(now, out) {
		return Entry{}, false
	}
	return q.takeHead(out)
}

// GetCommitted is Get, except that it leaves a head whose record is not committed and reports that.
func (q *Queue) GetCommitted(now int64, committed uint64, out *Effects) (e Entry, ok, uncommitted bool) {
	if ok = q.prepareHead(now, out); !ok || waits(q.head(), committed) {
		return Entry{}, false, ok
	}
	e, ok = q.takeHead(out)
	return e, ok, false
}

// prepareHead applies delays and expiry, and reports whether a message is ready.
func (q *Queue) prepareHead(now int64, out *Effects) bool {
	if q.delays != nil {
		q.ripen(now, sweep, out)
	}
	expiring := q.expire(now, sweep, out) == sweep && q.ready.n > 0 && q.head().expired(now)
	q.checkNow()
	return !expiring && q.ready.n > 0
}

func (q *Queue) takeHead(out *Effects) (Entry, bool) {
	e := *q.head()
	if e.Msg == nil && out.Loader != nil {
		e.Msg = out.Loader.Load(nil, q.head())
		if e.Msg == nil {
			return Entry{}, false
		}
	}
	q.pop()
	q.Keep(&e)
	return e, true
}

// Keep counts a delivery to a NoAck consumer as unacked after all, because it could not be sent: settle it
// as after a Get, with a nil consumer.
func (q *Queue) Keep(e *Entry) {
	q.unacked++
	q.unackedBytes += int64(e.Size)
	q.debug.take(nil, e.Seq)
	q.checkNow()
}

// Ack settles an unacked entry: for an ack, and for a reject that does not requeue. c is the
// consumer it was delivered to, removed or not, or nil for a Get. The owner journals the
// settlement, dead-letters what was rejected and releases the message.
func (q *Queue) Ack(c *Consumer, e *Entry) {
	q.settle(c, e)
	q.checkNow()
}

func (q *Queue) settle(c *Consumer, e *Entry) {
	q.debug.give(c, e.Seq)
	q.unacked--
	q.unackedBytes -= int64(e.Size)
	if c != nil {
		c.inflight--
		q.consumers.freed(c)
		if q.cfg.SingleActive {
			q.consumers.preempt()
		}
	}
}

// expired reads the setting last, so that a message within its TTL does not pay for it.
func (q *Queue) expired(e *Entry, now int64) bool { return e.expired(now) && !q.cfg.NoExpiry }

// due says whether a head has expired.
func (q *Queue) due(now int64) bool {
	if q.ready.n == 0 || q.transit {
		return false
	}
	at := q.ready.firstExpiry()
	return at != 0 && at <= now && !q.cfg.NoExpiry
}

// expire removes at most limit expired heads.
func (q *Queue) expire(now int64, limit int, out *Effects) (expired int) {
	for expired < limit && q.due(now) {
		out.Dead = append(out.Dead, Dead{Entry: q.ready.takeExpired(now), Reason: Expired})
		expired++
	}
	return expired
}

// Expire makes ready the delayed messages that are due, then removes the heads that have expired and
// those over the limits: 1,024 at most of each, then NextExpiry says that more are due. A message
// behind one that has not expired stays, expired or not, unless ExpireAnywhere says that it goes, too:
// then at most 1,024 of those go.
func (q *Queue) Expire(now int64, out *Effects) {
	if q.delays != nil {
		q.ripen(now, sweep, out)
	}
	if !q.transit {
		n := q.expire(now, sweep, out)
		q.trimSweep(sweep-n, out)
		q.expunge(now, sweep, out)
	}
	q.checkNow()
}

// NextExpiry is the Unix ms at which Expire should be called next: the expiry of the head, or about that
// of any message that may go, or the first due time, which all may have passed; 1 when the queue is over its limits; 0 when there
// is nothing to wait for. Any call can change it. One timer per queue is enough.
func (q *Queue) NextExpiry() int64 {
	at := q.headExpiry()
	if q.delays != nil {
		if e, _ := q.delays.next(); e != nil {
			return earliest(at, e.Due)
		}
	}
	return at
}

func (q *Queue) headExpiry() int64 {
	switch {
	case q.ready.n == 0 || q.transit:
		return 0
	case q.over():
		return 1
	case q.cfg.NoExpiry:
		return 0
	}
	return earliest(q.ready.firstExpiry(), q.nextExpunge())
}

// Reconfigure applies new limits (a policy changed): at once to what is ready, 1,024 messages at
// most, then NextExpiry says that more have to go; a new time to live to later publishes only.
// MaxPriority and SingleActive are fixed at New and keep their value.
func (q *Queue) Reconfigure(cfg Config, now int64, out *Effects) {
	cfg.MaxPriority, cfg.SingleActive, cfg.Quorum = q.cfg.MaxPriority, q.cfg.SingleActive, q.cfg.Quorum
	cfg.StrictPriorities = q.cfg.StrictPriorities
	cfg.NoExpiry = q.cfg.NoExpiry
	if cfg.ExpireAnywhere && !q.cfg.ExpireAnywhere {
		q.soonest, q.resume = 1, 0 // nobody kept it
	}
	q.configure(cfg)
	q.Expire(now, out)
}

// Purge takes every ready and delayed message off the queue, at once however many there are. Unacked
// messages are untouched.
func (q *Queue) Purge() Backlog {
	b := q.detach()
	q.checkNow()
	return b
}

func (q *Queue) detach() Backlog {
	b := Backlog{q.ready.detach(), q.delays, q.retained}
	q.delays, q.retained, q.retains = nil, nil, false
	q.suspects = suspectCount{}
	return b
}

// Close ends the queue for its deletion: it takes off every ready and delayed message, at once, and
// removes the consumers. Afterwards only Ack (for what is still unacked, which is thereby forgotten) and the
// counters may be called.
func (q *Queue) Close() Backlog {
	b := q.detach()
	for c := range q.consumers.all() {
		q.RemoveConsumer(c)
	}
	q.closed = true
	q.checkNow()
	return b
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

// Resident is about the memory, in bytes, of the ready and delayed messages that the journal holds too.
func (q *Queue) Resident() int64 {
	n := q.ready.resident
	if q.delays != nil {
		n += q.delays.resident()
	}
	if q.retains {
		n += q.retained.resident
	}
	return n
}

// IndexMemory is how many bytes the places of the ready and delayed messages take: what holds them, not the messages.
func (q *Queue) IndexMemory() (n int64) {
	for l := range q.ready.each() {
		for f := range l.fifos() {
			n += f.memory
		}
		n += int64(cap(l.back)) * int64(unsafe.Sizeof(Entry{}))
	}
	for d := range q.delays.parts {
		n += d.memory()
	}
	if q.retained != nil {
		n += q.retained.plain.ripe.memory
	}
	return n
}

// PageOut drops committed messages from memory, keeping their places: their entries come out
// with Msg nil and Pos set. The first ones up to keep bytes stay, those behind them go; requeued
// ones stay too (an owner who has no room for them requeues the entry with Msg nil and Pos set). Of
// those that were delayed, and of those that still are, half as many bytes stay.
// It looks at limit messages at most, never twice at the same, and says whether there are more:
// a call costs nothing when nothing was committed since the last one.
//
// The messages go to out with the reference that the queue had. While Resident is above its bound
// the owner calls this after publishes; it feels the bound as reads from the journal.
func (q *Queue) PageOut(keep int64, committed uint64, limit int, out *[]*message.Message) (more bool) {
	if q.delays != nil {
		q.delays.settle(committed, limit)
		more = q.delays.pageOut(keep/2, limit, out)
	}
	if q.retained != nil {
		more = q.retained.pageOut(0, committed, limit, out) || more
	}
	more = q.ready.pageOut(keep, committed, limit, out) || more
	q.checkNow()
	return more
}

// Len is the number of ready messages, Bytes the size of their bodies.
func (q *Queue) Len() int     { return q.ready.n }
func (q *Queue) Bytes() int64 { return q.ready.bytes }

// Delayed is the number of messages that are not ready yet, DelayedBytes the size of their bodies.
func (q *Queue) Delayed() int {
	if q.delays == nil {
		return 0
	}
	n, _ := q.delays.total(published)
	return n
}

func (q *Queue) DelayedBytes() int64 {
	if q.delays == nil {
		return 0
	}
	_, bytes := q.delays.total(published)
	return bytes
}

// Unacked is the number of messages delivered or got and not yet settled, UnackedBytes the size
// of their bodies. Deliveries to NoAck consumers do not count.
func (q *Queue) Unacked() int        { return q.unacked }
func (q *Queue) UnackedBytes() int64 { return q.unackedBytes }

// Consumers is the number of consumers.
func (q *Queue) Consumers() int { return q.consumers.n }

// HasExclusive says whether one of them consumes exclusively.
func (q *Queue) HasExclusive() bool { return q.consumers.exclusive > 0 }

// Active is the single active consumer; nil when there is none, or the queue is not of that kind.
func (q *Queue) Active() *Consumer { return q.consumers.active }

// Inflight is the number of unacked deliveries of c.
func (q *Queue) Inflight(c *Consumer) uint64 { return c.inflight }
