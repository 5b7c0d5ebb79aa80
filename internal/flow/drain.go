package flow

// maxDrainBytes holds the socket buffers of a few connections, on both sides.
const maxDrainBytes = 32 << 20

// DrainBytes returns the memory that the closed connections of one vhost or user may take for input
// that waits.
func (b *Budget) DrainBytes() int64 {
	if limit := b.inputCap.Load(); limit > 0 {
		return min(limit/2, maxDrainBytes)
	}
	return maxDrainBytes
}

// CountUnstored counts messages that waited in a connection's input, and were dropped at its end.
func (b *Budget) CountUnstored(messages int) { b.unstored.Add(int64(messages)) }

// Unstored returns the total of CountUnstored.
func (b *Budget) Unstored() int64 { return b.unstored.Load() }
