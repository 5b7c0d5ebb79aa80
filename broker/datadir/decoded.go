package datadir

import (
	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/definitions"
	"github.com/firemq/firemq/broker/internal/catalog"
)

// Decoded is a definitions.json that was decoded ahead of Open. It stands only for a file with the
// same checksum, so it needs no invalidation when a file is replaced, repaired or damaged.
type Decoded struct {
	Snapshot broker.Snapshot // must not be changed
	sum      checksum
}

// Decode prepares a document for Dir.Decoded.
func Decode(document []byte) (*Decoded, error) {
	snapshot, err := decodeSaved(document)
	if err != nil {
		return nil, err
	}
	return &Decoded{Snapshot: snapshot, sum: checksumOf(document)}, nil
}

// decodeSaved is for a document that cannot have been edited, because it validates less.
func decodeSaved(document []byte) (broker.Snapshot, error) {
	return catalog.DecodeSaved(document, definitions.Decode)
}

// decode returns the content of a document with the given checksum. c may be nil.
func (c *Decoded) decode(document []byte, sum checksum, otherwise func([]byte) (broker.Snapshot, error)) (broker.Snapshot, error) {
	if c != nil && c.sum == sum {
		return c.Snapshot, nil
	}
	return otherwise(document)
}
