package flow

import "math"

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

// AddReadAhead changes the input that all open connections have read ahead, and returns the room that
// is left for more. An alarm stops that input from being processed, so it would never clear one that it
// has raised.
func (b *Budget) AddReadAhead(change int64) (room int64) {
	total, limit := b.readAhead.Add(change), b.inputCap.Load()
	if limit <= 0 {
		return math.MaxInt64
	}
	return limit - total
}

// CountUnstored counts messages that waited in a connection's input, and were dropped at its end.
func (b *Budget) CountUnstored(messages int) { b.unstored.Add(int64(messages)) }

// Unstored returns the total of CountUnstored.
func (b *Budget) Unstored() int64 { return b.unstored.Load() }
