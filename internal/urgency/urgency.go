// Package urgency lets the broker tell the network layer whether reading a connection later would
// have delayed a message. Reads that would not can share a wake-up.
package urgency

// Level describes the input of one turn. Mixed input has the highest level of its parts.
type Level uint8

const (
	// Unknown input has neither publishes nor acks. It must be treated as Urgent.
	Unknown Level = iota
	// SpareAcks come from consumers that have plenty of prefetch left, so that nothing waits for them.
	SpareAcks
	// Backlogged input is for queues in which messages wait for a consumer anyway.
	Backlogged
	// Urgent is all other input.
	Urgent
)

// Raise adds a part of the input.
func (l *Level) Raise(to Level) { *l = max(*l, to) }
