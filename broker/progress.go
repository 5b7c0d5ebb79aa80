package broker

import "time"

// Progress tells whether a queue's consumers finish its messages.
type Progress struct {
	// Idle is the time since a message was acked, rejected or removed by the delivery limit. It is
	// many years if that has not happened since the broker started.
	Idle time.Duration

	// Seq is the message that was requeued most often, as browsing numbers it. Requeues is 0 if none
	// was requeued lately. A delayed retry does not count.
	Seq         uint64
	Requeues    int64
	RequeuedFor time.Duration // from the queue's first recent requeue to its last
}

// Progress does not read the disk. Any goroutine may call it.
func (q *Queue) Progress() Progress {
	q.mu.Lock()
	defer q.mu.Unlock()
	mono := q.b.mono()
	worst := q.faults.MostRequeued(mono)
	return Progress{
		Idle:        time.Duration(mono-q.finishedAt) * time.Millisecond,
		Seq:         q.numbering.Shown(worst.Seq),
		Requeues:    worst.Count,
		RequeuedFor: time.Duration(worst.Last-worst.First) * time.Millisecond,
	}
}
