package usage

// MinOverhead is about what a journal record without properties takes beyond its body.
const MinOverhead = 88

// Overhead is the average size of a queue's messages beyond their bodies: properties, routing keys and
// the journal's framing. A paged message keeps only its body's size in memory, so the queue cannot
// subtract the exact amount. The zero value is MinOverhead.
type Overhead struct{ aboveMin float64 }

// Matches reports whether messages with a total overhead of bytes would leave the average unchanged.
func (o Overhead) Matches(added int, bytes int64) bool {
	return float64(bytes) == float64(added)*(o.aboveMin+MinOverhead)
}

// Add includes new messages with a total overhead of bytes. The queue has total messages with them.
func (o *Overhead) Add(added int, bytes int64, total int) {
	if added > 0 {
		o.aboveMin += (float64(bytes) - float64(added)*(o.aboveMin+MinOverhead)) / float64(max(total, added))
	}
}

// Of returns the overhead of a number of messages.
func (o Overhead) Of(messages int) int64 {
	return int64(float64(messages)*(o.aboveMin+MinOverhead) + 0.5)
}
