package stream

import "github.com/firemq/firemq/internal/frames/kafka"

// forgottenAborts is a list of the aborted ranges that a stream has dropped with their batches. A
// slow reader can still have such a batch in its buffer, and must not take it for a committed one.
// The stream refers only to the end of the list, so a node lives as long as a reader may need it.
// Log.mu guards all nodes.
type forgottenAborts struct {
	aborted map[int64][]AbortedRange
	next    *forgottenAborts
}

// forgetAborted drops the ranges that end before an offset. l.mu is held.
func (l *Log) forgetAborted(before uint64) {
	dropped := map[int64][]AbortedRange{}
	for producer, list := range l.transactions.aborted {
		if n, _ := findMarker(list, before); n > 0 {
			dropped[producer] = list[:n]
		}
	}
	if len(dropped) == 0 {
		return
	}
	l.transactions.forgetAborted(before)
	*l.forgotten = forgottenAborts{dropped, new(forgottenAborts)}
	l.forgotten = l.forgotten.next
}

// Aborted is Log.Aborted for a batch of the reader's last chunk, even if that has been removed since.
func (r *Reader) Aborted(b kafka.Batch) (AbortedRange, bool) {
	return r.log.findAborted(b, r.forgotten)
}
