package broker

import (
	"math"

	"github.com/firemq/firemq/broker/queue"
)

// maxFailureCounts bounds a failureCounts. At the bound it starts over, which also drops the counts
// of messages that were purged.
const maxFailureCounts = 1 << 16

// failureCounts has the number of failed deliveries of requeued messages, by sequence number. It is
// not journaled. A requeued message without a count has failed once: clients still see that it may
// have been processed, but do not discard it as poison. Guarded by Queue.mu.
type failureCounts map[uint64]uint16

func (f failureCounts) of(e *queue.Entry) uint16 {
	if e.Deliveries == 0 {
		return 0
	}
	if n, ok := f[e.Seq]; ok {
		return n
	}
	return 1
}

// requeue must be called before the requeue increments e.Deliveries.
func (f *failureCounts) requeue(e *queue.Entry, failed bool) {
	n := f.of(e)
	if failed && n < math.MaxUint16 {
		n++
	}
	if n == 1 {
		f.forget(e)
		return
	}
	if *f == nil || len(*f) == maxFailureCounts {
		*f = failureCounts{}
	}
	(*f)[e.Seq] = n
}

func (f *failureCounts) forget(e *queue.Entry) {
	if *f == nil {
		return
	}
	delete(*f, e.Seq)
	if len(*f) == 0 {
		*f = nil // a map never shrinks
	}
}
