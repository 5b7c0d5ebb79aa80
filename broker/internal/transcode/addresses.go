package transcode

import "github.com/firemq/firemq/broker/message"

// Addresses describe the routing keys that only select a partition. Such a routing key is not a
// message's key, or compaction would keep one message per partition. They are immutable.
type Addresses struct {
	SuperStreams map[string]bool // the exchanges of which the stream is a partition
	Keys         map[string]bool // of its partition bindings
	Ordinary     map[string]bool // the exchanges that have other bindings to it
}

// include reports whether the routing key of m is an address. a may be nil.
func (a *Addresses) include(m *message.Message) bool {
	switch exchange := m.Exchange(); {
	case len(exchange) == 0: // the routing key repeats the stream's name
		return true
	case a == nil:
		return false
	case a.SuperStreams[string(exchange)]:
		return true
	default: // the message can have come through an exchange that is bound to a super stream
		return a.Keys[string(m.Key())] && !a.Ordinary[string(exchange)]
	}
}

// addresses returns nil unless the stream is a partition of a super stream.
func (s *Source) addresses() *Addresses {
	if s.Addresses == nil {
		return nil
	}
	return s.Addresses()
}
