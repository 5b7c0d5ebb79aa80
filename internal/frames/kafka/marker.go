package kafka

import (
	"hash/crc32"
	"math"
)

// The error codes of transactions.
const (
	InvalidTransactionState        = 48
	InvalidProducerIDMapping       = 49
	InvalidTransactionTimeout      = 50
	TransactionAuthorizationFailed = 53
	OperationNotAttempted          = 55
	UnstableOffsetCommit           = 88
	ProducerFenced                 = 90
	TransactionalIDNotFound        = 105
	TransactionAbortable           = 120
)

// Transactional reports whether the batch belongs to a transaction. That includes its marker.
func (b Batch) Transactional() bool { return b.attributes()&transactional != 0 }

// Control reports whether the batch is a marker, which applications never see.
func (b Batch) Control() bool { return b.attributes()&control != 0 }

// Marker is the control batch that ends a producer's transaction in one partition.
type Marker struct {
	Producer int64
	Epoch    int16
	Commit   bool
}

// markerRecord has the key (version 0, type 0: abort) and the value (version 0, coordinator epoch 0).
// Its lengths are zigzag varints.
const (
	markerRecord = "\x20" + "\x00\x00\x00" + "\x08\x00\x00\x00\x00" + "\x0c\x00\x00\x00\x00\x00\x00" + "\x00"
	atMarkerType = BatchHeader + 8
)

// MarkerSize is the number of bytes that Marker.AppendTo adds.
const MarkerSize = BatchHeader + len(markerRecord)

// AppendTo encodes the marker.
func (m Marker) AppendTo(dst []byte, offset uint64, timestamp int64) []byte {
	start := len(dst)
	dst = append(append(dst, make([]byte, BatchHeader)...), markerRecord...)
	b := Batch(dst[start:])
	if m.Commit {
		b[atMarkerType] = 1
	}
	b.Place(offset)
	be.PutUint32(b[atLength:], uint32(len(b)-atLeaderEpoch))
	b[atMagic] = magic
	be.PutUint16(b[atAttributes:], transactional|control)
	be.PutUint64(b[atTimestamp:], uint64(timestamp))
	be.PutUint64(b[atMaxTimestamp:], uint64(timestamp))
	be.PutUint64(b[atProducer:], uint64(m.Producer))
	be.PutUint16(b[atEpoch:], uint16(m.Epoch))
	be.PutUint32(b[atSequence:], math.MaxUint32) // -1
	be.PutUint32(b[atCount:], 1)
	be.PutUint32(b[atCRC:], crc32.Checksum(b[atAttributes:], castagnoli))
	return dst
}
