// Package trash keeps the positions of messages that have left their queues, and decides which of
// them to give up. It has no clock and no I/O, and only the Ledger has a lock.
//
// A message in the trash is still a live target of its journal record, under its queue's id and its
// sequence number. A Mark takes the place of the settle record, which follows when the message is
// restored or evicted.
//
// Invariants:
//   - A sequence number enters the trash at most once, because a restored message gets a new one.
//     Marks can therefore be repeated, and replayed in any order.
//   - A lost mark returns a message to its queue. It never loses one.
//   - A packed block is immutable.
package trash

import (
	"fmt"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker/internal/inventory"
)

// Reason is why a message or an object is in the trash. The journal stores these numbers.
type Reason uint8

// The reasons. In a Filter, 0 stands for all.
const (
	Rejected Reason = iota + 1
	Expired
	MaxLength
	DeliveryLimit
	Acknowledged
	Purged     // also single messages that an operator has deleted
	Deleted    // with its queue, stream, topic or vhost
	Unroutable // an exchange has held it, and had no queue for it when it was due
	reasons
)

var reasonNames = [reasons]string{
	Rejected: "rejected", Expired: "expired", MaxLength: "max_length", DeliveryLimit: "delivery_limit",
	Acknowledged: "acknowledged", Purged: "purged", Deleted: "deleted", Unroutable: "unroutable",
}

// String returns the reason's name in the API.
func (r Reason) String() string { return reasonNames[r] }

// ParseReason is the inverse of Reason.String.
func ParseReason(name string) (Reason, error) {
	i := slices.Index(reasonNames[:], name)
	if i < 0 {
		return 0, fmt.Errorf("unknown reason %q; use one of %s", name, strings.Join(reasonNames[1:], ", "))
	}
	return Reason(i), nil
}

// Rank orders the evictions, lowest first. The journal stores these numbers.
type Rank uint8

// The ranks.
const (
	Processed  Rank = iota // acknowledged
	Routine                // dropped as the queue is configured to; bounded for each queue and reason
	Incidental             // a loss that nobody has asked for, such as a side effect of an action
	Requested              // a client or an operator has purged or deleted it
	ranks
)

// Label is what the messages of one entry have in common.
type Label struct {
	ID            uint64 // the entries of one action share it
	Reason        Reason
	Rank          Rank
	NoDestination bool   // the queue has a dead-letter exchange, but no queue accepted the message
	By            string // the user; "" if the removal was automatic
	Keep          int64  // ms; of acknowledged messages, once their policy is gone; otherwise 0
}

// PushedOut reports whether a length limit or a TTL has dropped the messages, but not as a routine.
func (l Label) PushedOut() bool {
	return l.Rank == Incidental && (l.Reason == MaxLength || l.Reason == Expired)
}

// Entry is one row of the trash: the messages of one source with one label, or a deleted object.
type Entry struct {
	Label
	inventory.Object // the source
	Messages         int
	Bytes            int64 // of the bodies
	First, Last      int64 // Unix ms of the removals
	KeptUntil        int64 // Unix ms
	Evicted          int   // messages that a bound has removed from the entry
	SourceDeleted    bool
	VHostDeleted     bool // only administrators may see it
}

// Filter selects entries and messages. A zero field matches everything.
type Filter struct {
	Name   string // of the source
	Held   bool   // Name is that of an exchange, and not of a queue, stream or topic
	ID     uint64
	Reason Reason
	// Since and Until bound the time of the removal, in Unix ms. Both include their whole second.
	Since, Until int64
	// Unprocessed omits acknowledged messages, unless ID or Reason selects them.
	Unprocessed bool

	hidden *[]uint64 // see Hide; a pointer keeps Filter comparable
}

// MatchesSource reports whether the filter can select anything of an object.
func (f *Filter) MatchesSource(o inventory.Object) bool {
	return f.Name == "" || f.Name == o.Name && f.Held == (o.Kind == inventory.Exchange)
}

// Matches reports whether the filter can select a message of an entry, whatever its source.
func (f *Filter) Matches(e *Entry) bool {
	if f.hides(e.ID) {
		return false
	}
	if f.Unprocessed && f.ID == 0 && f.Reason == 0 && e.Reason == Acknowledged {
		return false
	}
	return (f.ID == 0 || f.ID == e.ID) && (f.Reason == 0 || f.Reason == e.Reason) && f.overlaps(e.First, e.Last)
}

func (f *Filter) overlaps(first, last int64) bool {
	return last/1000 >= f.Since/1000 && (f.Until == 0 || first/1000 <= f.Until/1000)
}

// Cause is why something has left the trash.
type Cause uint8

// The causes. The definitions store these numbers.
const (
	Restored    Cause = iota
	Emptied           // by an operator, or by the permanent deletion of its source
	TimedOut          // its time has passed
	QueueBound        // see Routine
	SizeBound         // of the whole trash
	LowDisk           // also counts the messages that the trash has not accepted for that reason
	MemoryBound       // also the bound on the number of entries
	Causes
)

// String returns the cause's metric label.
func (c Cause) String() string {
	return [Causes]string{"restored", "emptied", "time", "queue_size", "size", "disk", "memory"}[c]
}

// Stats describes the whole trash.
type Stats struct {
	Enabled  bool
	Keep     int64 // ms
	Entries  int
	Messages int64
	Bytes    int64 // estimated disk space
	MaxBytes int64 // the size limit, or less if free disk space is low
	Memory   int64
	Left     [Causes]uint64 // messages since the broker started
}

// Undo says how far the trash can reverse an action.
type Undo struct {
	Possible bool     // the trash keeps at least a part of what the action removes
	Limits   []string // a sentence for each reason why it does not keep everything
	ID       uint64   // of the entries; 0 in a preview, and if the messages leave after the action
	Keep     int64    // ms
}

// Limit adds a sentence to Limits, unless it is there.
func (u *Undo) Limit(sentence string) {
	if !slices.Contains(u.Limits, sentence) {
		u.Limits = append(u.Limits, sentence)
	}
}
