package queue

import "github.com/firemq/firemq/broker/message"

// Entry is one message in one queue. It is passed by value to a consumer, and back to Ack or Requeue.
// It carries one reference of Msg.
type Entry struct {
	Msg         *message.Message // nil while it is only in the journal (see PageOut)
	Seq         uint64           // the queue's own sequence number, from 1 in publish order
	Pos         uint64           // journal position; 0: Msg knows it (see Position)
	Expiry      int64            // Unix ms at which it expires at the head, 0: never
	Due         int64            // Unix ms before which it is not ready, 0: it has no delay
	Lag         uint32           // its rank minus its Seq, once it is due
	Size        uint32           // body bytes
	Deliveries  uint16           // requeues that count toward a delivery limit; stays at its maximum
	Priority    uint8            // already capped to MaxPriority
	Redelivered bool
	Journaled   bool  // it has a record, for which its delivery waits; see Queue.withholds
	Transient   bool  // Journaled only to save memory, so a restart drops it
	Death       uint8 // of a retained dead letter: its Reason plus 1; otherwise 0

	Retried   bool   // a requeue was delayed, so Due is no longer that of the journal record
	Uncounted uint32 // requeues that Deliveries omits
	Returns   uint16 // the part of Deliveries that were not failures
	Grade     uint8  // in a quorum queue, the publisher's priority plus 1; 0 for the default
	Oversized bool   // it is unacked or dead, and a client's size limit has ended its delivery

	Group uint64 // the hash of its key, or NoKey; 0 unless the queue has Config.Grouped
}

// rank is a message's place among the ready ones of its priority, lowest first. It is its Seq, or the
// queue's next Seq when its delay ended. Lag saturates after four billion messages.
func (e *Entry) rank() uint64 { return e.Seq + uint64(e.Lag) }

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

// Effects collects the work that the owner must do, in order. The owner reuses it after Reset.
type Effects struct {
	Deliver []Delivery
	Dead    []Dead
	// Joined has the delayed messages that have joined their groups. The owner journals their State,
	// which keeps their order across a crash. They carry no reference.
	Joined []Entry
	// Loader is set by the owner, and Reset keeps it. Without one, paged entries leave with a nil Msg.
	Loader Loader
}

// effectsKept is the largest capacity that Reset keeps.
const effectsKept = 4096

// Reset empties e for reuse and forgets the messages in it.
func (e *Effects) Reset() {
	e.Deliver = reset(e.Deliver)
	e.Dead = reset(e.Dead)
	if e.Joined != nil {
		e.Joined = reset(e.Joined)
	}
}

func reset[T any](s []T) []T {
	if cap(s) > effectsKept {
		return nil
	}
	clear(s)
	return s[:0]
}
