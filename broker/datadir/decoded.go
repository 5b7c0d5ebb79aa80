package datadir

import (
	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/definitions"
)

// Decoded is a definitions.json that was decoded ahead of Open. It stands only for a file with the
// same checksum, so it needs no invalidation when a file is replaced, repaired or damaged.
type Decoded struct {
	Snapshot broker.Snapshot // must not be changed
	sum      checksum
}

// Decode prepares a document for Dir.Decoded.
func Decode(document []byte) (*Decoded, error) {
	snapshot, err := definitions.Decode(document)
	if err != nil {
		return nil, err
	}
	return &Decoded{Snapshot: snapshot, sum: checksumOf(document)}, nil
}

// decode returns the content of a document with the given checksum. c may be nil.
func (c *Decoded) decode(document []byte, sum checksum) (broker.Snapshot, error) {
	if c != nil && c.sum == sum {
		return c.Snapshot, nil
	}
	return definitions.Decode(document)
}
