package flow

import (
	"errors"
	"fmt"
)

// ReserveCompression accounts for the n bytes that a compressed connection can come to hold. It
// allocates them only with its traffic, so the resident memory alone would admit too many idle ones.
// Together they get the same share of the memory limit as incomplete input.
func (b *Budget) ReserveCompression(n int64) error {
	if b.Alarm()&Memory != 0 {
		return errors.New("the memory alarm is active; reconnect the client after it")
	}
	limit := b.inputCap.Load()
	if b.compression.Add(n) > limit && limit > 0 {
		b.ReleaseCompression(n)
		return fmt.Errorf("compressed connections have reached their memory limit of %d bytes; raise limits.memory", limit)
	}
	return nil
}

// ReleaseCompression undoes ReserveCompression.
func (b *Budget) ReleaseCompression(n int64) { b.compression.Add(-n) }
