package stats

import "math/bits"

// Removal is the reason why a message left a queue. The list is complete: every path that removes
// a message goes through the broker's Queue.remove. An I/O error is deliberately not a reason.
type Removal uint8

// The first four values equal the corresponding queue.Reason.
const (
	RemovedRejected      Removal = iota // rejected or nacked without requeue
	RemovedExpired                      // its TTL passed
	RemovedMaxLength                    // dropped from the head of a full queue
	RemovedDeliveryLimit                // requeued more often than the delivery limit allows
	RemovedAcknowledged                 // acked, or sent to a client in automatic ack mode
	RemovedPurged                       // purged, or deleted by an operator
	RemovedMoved                        // moved to another queue by an operator
	RemovedQueueDeleted                 // its queue or vhost was deleted
	RemovedCorrupt                      // its record is proven to be damaged

	// Removals is the number of reasons.
	Removals = int(iota)
)

var removalNames = [Removals]string{
	"rejected", "expired", "max_length", "delivery_limit", "acknowledged", "purged", "moved",
	"queue_deleted", "corrupt",
}

// String returns the reason's metric label.
func (r Removal) String() string { return removalNames[r] }

// RemovalTally counts a turn's removals, so that the shared counters change once per turn. It
// belongs to the turn's goroutine.
type RemovalTally struct {
	used   uint16 // a bit for each non-zero count
	counts [Removals]uint32
}

// Add counts one removal.
func (r *RemovalTally) Add(why Removal) {
	r.used |= 1 << why
	r.counts[why]++
}

// Flush moves the tally to the shared counters.
func (r *RemovalTally) Flush(to *Counters) {
	for ; r.used != 0; r.used &= r.used - 1 {
		i := bits.TrailingZeros16(r.used)
		to.removed[i].Add(uint64(r.counts[i]))
		r.counts[i] = 0
	}
}

// CountRemoved counts n removals without a tally.
func CountRemoved(c *Counters, why Removal, n uint64) { c.removed[why].Add(n) }

// Removed returns the number of removals for each reason.
func Removed(c *Counters) (counts [Removals]uint64) {
	for i := range counts {
		counts[i] = c.removed[i].Load()
	}
	return counts
}
