package browse

import (
	"errors"
	"fmt"
	"math/rand/v2"
)

// Numbering converts a queue's sequence numbers to those that operators see.
//
// A crash forgets the numbers of transient messages, and the queue assigns them again. It cannot skip
// far enough ahead, because queue.Entry.Lag has only 32 bits. So numbers that an earlier run may have
// shown are shifted into a random range instead.
type Numbering struct {
	run       uint64 // random; identifies this queue in this process
	shiftFrom uint64 // the first number to shift; 0 for none
}

// Shifted numbers stay below 2^53, which JSON clients can represent.
const (
	minShifted  = 1e15
	shiftStep   = 1e9
	shiftRanges = 7e6
)

// NewNumbering returns a numbering without a shift.
func NewNumbering() Numbering { return Numbering{run: rand.Uint64() | 1<<63} }

// ShiftFrom shifts the numbers from seq on. It must precede all other uses.
func (n *Numbering) ShiftFrom(seq uint64) { n.shiftFrom = seq }

// Shown returns the number by which operators select a message.
func (n Numbering) Shown(seq uint64) uint64 {
	if n.shiftFrom == 0 || seq < n.shiftFrom {
		return seq
	}
	return minShifted + n.run%shiftRanges*shiftStep + seq
}

// Selection is the messages that one queue had at one moment. The zero value stands for the moment at
// which an action begins.
type Selection struct {
	run uint64 // see Numbering
	end uint64 // the queue's next sequence number and rank
	// requeues is 0 if no message could come back at that moment, and otherwise Queue.Requeues plus 1.
	requeues uint64
}

// SameRun reports whether a sequence number names the same message in both selections.
func (s Selection) SameRun(other Selection) bool { return s.run == other.run }

// covers reports whether a message belongs to the selection. A ready message that has become due since
// has a later rank. So has one that a quorum queue has requeued, which only a copy could handle twice.
func (s Selection) covers(m *Browsed, action Action) bool {
	if m.Stage.Scheduled() {
		return m.Seq < s.end && (!m.retried || s.requeues != 0)
	}
	return m.place.Key < s.end || m.Seq < s.end && m.Redelivered && action != Copy
}

// mayBeUnseen reports whether a consumer may have had the message when the selection was made. A queue
// does not record when a message came back, so this holds for all requeued ones once any has.
func (s Selection) mayBeUnseen(m *Browsed, requeues uint64) bool {
	return s.requeues != 0 && s.requeues != requeues+1 && m.Deliveries > 0
}

// String encodes the selection for clients.
func (s Selection) String() string {
	if s == (Selection{}) {
		return ""
	}
	return fmt.Sprintf("%x-%d-%d", s.run, s.end, s.requeues)
}

// ParseSelection is the inverse of Selection.String, except for the zero value.
func ParseSelection(text string) (Selection, error) {
	var s Selection
	_, err := fmt.Sscanf(text, "%x-%d-%d", &s.run, &s.end, &s.requeues)
	if err != nil || s.run == 0 || s.String() != text {
		return Selection{}, errors.New("invalid selection: use the selection of a preview or of a page of messages")
	}
	return s, nil
}
