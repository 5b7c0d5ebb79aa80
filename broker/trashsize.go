package broker

import (
	"github.com/firemq/firemq/broker/internal/trash"
	"github.com/firemq/firemq/internal/usage"
)

// The trash counts whole records, with the measure of Queue.stored.

var guessedOverhead = trash.Overhead{Bytes: usage.MinOverhead, Guessed: true}

// measure reads a sample of each entry whose records the broker has not seen since its start. No
// checkpoint has their sizes. between is called after each queue, and ends the work with false.
func (tr *Trash) measure(between func() bool) {
	if !tr.account.TakeUnmeasured() {
		return
	}
	for _, q := range tr.withBins("") {
		q.mu.Lock()
		samples := q.trash.bin.TakeSamples()
		q.mu.Unlock()
		for _, s := range samples {
			q.measureTrashed(s)
		}
		if samples != nil && !between() {
			return
		}
	}
}

// measureTrashed waits for the disk. No lock is held.
func (q *Queue) measureTrashed(s trash.Sample) {
	var sum, n int64
	for _, it := range s.Items {
		m, err := q.b.store.LoadRemoved(it.Pos)
		if err != nil { // it has left or moved, or a restore reports the error
			continue
		}
		sum += overheadOf(m, it.Size)
		n++
		m.Release()
	}
	if n == 0 {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.trash.bin.Measure(s.ID, sum/n)
}
