package queue

import "github.com/firemq/firemq/broker/message"

// schedule holds the messages that are not due yet, by the reason for their delay.
type schedule [3]delays

const (
	published = iota // the publisher asked for the delay
	retries          // a requeue was delayed
	releasing        // retries whose wait an operator is ending
)

// partOf returns the part in which a delayed entry begins its wait.
func (s *schedule) partOf(e *Entry) *delays {
	if e.Retried {
		return &s[retries]
	}
	return &s[published]
}

// total returns the number and the body size of the messages in the parts from first on.
func (s *schedule) total(first int) (n int, bytes int64) {
	for i := first; i < len(s); i++ {
		n += s[i].n
		bytes += s[i].bytes
	}
	return n, bytes
}

// parts yields those that have messages. s may be nil.
func (s *schedule) parts(yield func(*delays) bool) {
	for i := 0; s != nil && i < len(s); i++ {
		if s[i].n > 0 && !yield(&s[i]) {
			return
		}
	}
}

// next is delays.next for all parts, and also returns the part.
func (s *schedule) next() (first *Entry, in *delays) {
	for d := range s.parts {
		if e := d.next(); e != nil && (first == nil || earlier(e, first)) {
			first, in = e, d
		}
	}
	return first, in
}

// settle is delays.settle for all parts. It reports whether committed messages remain.
func (s *schedule) settle(committed uint64, limit int) (more bool) {
	for d := range s.parts {
		d.settle(committed, limit)
		more = more || d.settles(committed)
	}
	return more
}

func (s *schedule) hasFresh() bool {
	for d := range s.parts {
		if !d.fresh.empty() {
			return true
		}
	}
	return false
}

func (s *schedule) resident() (cost int64) {
	for d := range s.parts {
		cost += d.resident
	}
	return cost
}

func (s *schedule) pageOut(keep int64, limit int, out *[]*message.Message) (more bool) {
	for d := range s.parts {
		more = d.pageOut(keep, limit, out) || more
		keep = max(keep-d.resident, 0)
	}
	return more
}

// DueTimes returns when the first and the last delayed message are due, in Unix ms, or 0 for none.
func (q *Queue) DueTimes() (first, last int64) {
	if e, _ := q.delays.next(); e != nil {
		first = e.Due
	}
	for d := range q.delays.parts {
		last = max(last, d.latest)
	}
	return first, last
}
