package queuestate

import (
	"iter"
	"maps"
	"slices"
)

// fewConsumers is the size up to which a scan is cheaper than a count per channel.
const fewConsumers = 8

// Consumers is a queue's set of consumers C, each with its channel H. The zero value is empty.
type Consumers[C, H comparable] struct {
	all        map[C]H
	perChannel map[H]int // nil while the consumers are few
}

// Add adds a consumer that is not in the set.
func (s *Consumers[C, H]) Add(c C, channel H) {
	if s.all == nil {
		s.all = make(map[C]H)
	}
	s.all[c] = channel
	if s.perChannel != nil {
		s.perChannel[channel]++
	} else if len(s.all) > fewConsumers {
		s.perChannel = s.Channels()
	}
}

// Remove removes a consumer that is in the set.
func (s *Consumers[C, H]) Remove(c C) {
	channel := s.all[c]
	delete(s.all, c)
	switch {
	case s.perChannel == nil:
	case len(s.all) <= fewConsumers/2: // lower than in Add, so that one consumer cannot toggle it
		s.perChannel = nil
	case s.perChannel[channel] == 1:
		delete(s.perChannel, channel)
	default:
		s.perChannel[channel]--
	}
}

// Clear removes all consumers.
func (s *Consumers[C, H]) Clear() { *s = Consumers[C, H]{} }

// Len returns the number of consumers.
func (s *Consumers[C, H]) Len() int { return len(s.all) }

// Has reports whether c is in the set.
func (s *Consumers[C, H]) Has(c C) bool {
	_, ok := s.all[c]
	return ok
}

// All yields the consumers in no order.
func (s *Consumers[C, H]) All() iter.Seq[C] { return maps.Keys(s.all) }

// List returns a copy of the set in no order.
func (s *Consumers[C, H]) List() []C { return slices.AppendSeq(make([]C, 0, len(s.all)), s.All()) }

// OnChannel returns the number of one channel's consumers.
func (s *Consumers[C, H]) OnChannel(channel H) (n int) {
	if s.perChannel != nil {
		return s.perChannel[channel]
	}
	for _, other := range s.all {
		if other == channel {
			n++
		}
	}
	return n
}

// Channels returns the number of consumers of each channel that has any. The result is read-only,
// and valid until the set changes.
func (s *Consumers[C, H]) Channels() map[H]int {
	if s.perChannel != nil {
		return s.perChannel
	}
	counts := make(map[H]int, len(s.all))
	for _, channel := range s.all {
		counts[channel]++
	}
	return counts
}
