package unacked

import "maps"

// TimedOut has the tags of deliveries that were requeued after a consumer timeout. Settling such a
// tag is valid and has no effect. A consumer stays suspended until it has none left.
type TimedOut[C any] struct {
	tags    map[uint64]*C
	open    map[*C]int // the number of each consumer's tags
	resumed []*C       // have no tags left, and are still suspended
}

// NewTimedOut returns an empty set.
func NewTimedOut[C any]() *TimedOut[C] {
	return &TimedOut[C]{tags: map[uint64]*C{}, open: map[*C]int{}}
}

// Add records a delivery that has timed out.
func (t *TimedOut[C]) Add(tag uint64, c *C) {
	t.tags[tag] = c
	t.open[c]++
}

// Has reports whether a tag has timed out and is not settled.
func (t *TimedOut[C]) Has(tag uint64) bool { return t.tags[tag] != nil }

// Empty reports whether all tags are settled.
func (t *TimedOut[C]) Empty() bool { return len(t.tags) == 0 }

// Settle removes the tags that an ack or nack covers, and reports whether its own tag was among
// them. With multiple, the tag 0 covers all.
func (t *TimedOut[C]) Settle(tag uint64, multiple bool) bool {
	found := t.Has(tag)
	if found {
		t.remove(tag)
	}
	if !multiple {
		return found
	}
	for other := range t.tags {
		if other < tag || tag == 0 {
			t.remove(other)
		}
	}
	return found
}

// TakeResumed returns the consumers that have settled their last tag since the previous call.
func (t *TimedOut[C]) TakeResumed() []*C {
	resumed := t.resumed
	t.resumed = nil
	return resumed
}

// Drop removes the tags of a consumer whose client can no longer settle them. t may be nil.
func (t *TimedOut[C]) Drop(c *C) {
	if t != nil {
		maps.DeleteFunc(t.tags, func(_ uint64, owner *C) bool { return owner == c })
		delete(t.open, c)
	}
}

func (t *TimedOut[C]) remove(tag uint64) {
	c := t.tags[tag]
	delete(t.tags, tag)
	t.open[c]--
	if t.open[c] == 0 {
		delete(t.open, c)
		t.resumed = append(t.resumed, c)
	}
}
