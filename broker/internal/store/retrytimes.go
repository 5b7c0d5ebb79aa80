package store

import (
	"math"

	"github.com/firemq/firemq/broker/queue"
)

// retryTimes tells one round of compaction the due times of retries. A queue finds a delayed message by
// that time, which a retry's publish record does not have. A message whose time changes during the
// round is not found, and keeps its position until a later round.
type retryTimes struct {
	scanned map[queueSegment]bool
	due     map[messageID]int64
}

type queueSegment struct{ queue, segment uint64 }

func (r *retryTimes) reset() { *r = retryTimes{} }

// dueOf returns queue.Move.Due for a target of a record.
func (s *Store) dueOf(record *oldRecord, t Target) int64 {
	r := &s.retryTimes
	if r.scanned == nil {
		r.scanned, r.due = map[queueSegment]bool{}, map[messageID]int64{}
	}
	if key := (queueSegment{t.Queue, s.j.SegmentOf(record.pos)}); !r.scanned[key] {
		r.scanned[key] = true
		q := QueueState{s: s, id: t.Queue, before: math.MaxUint64}
		s.index.CaptureRetried(t.Queue, &q)
		q.eachEntry(func(e *queue.Entry) {
			if e.Retried && s.j.SameSegment(e.Pos, record.pos) {
				r.due[messageID{t.Queue, e.Seq}] = e.Due
			}
		})
	}
	if due, retried := r.due[messageID{t.Queue, t.Seq}]; retried {
		return due
	}
	return record.due
}
