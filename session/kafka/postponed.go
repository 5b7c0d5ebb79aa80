package kafka

import (
	"math"
	"time"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/internal/monotonic"
)

const (
	// A batch without a sequence number counts as having been in flight if it has a later timestamp, or
	// follows the previous one within retryGap. Clients wait about 100 ms before a retry by default.
	retryGap = 50 * time.Millisecond
	// A client may never retry. These bound the wait for that, without and with sequence numbers.
	maxUnsequencedWait = 5 * time.Second
	maxSequencedWait   = time.Minute
)

// postponedBatches has a connection's first postponed batch of each partition. If the limit ends while
// later batches are in flight, those must not overtake its retry. The stream cannot prevent that, because
// it accepts any sequence number from a new producer.
type postponedBatches map[*broker.Queue]postponedBatch

type postponedBatch struct {
	producer  int64 // negative without idempotence
	epoch     int16
	sequence  int32
	timestamp int64

	cause             *wire.Error
	limitedAt, lastAt int64 // monotonic.Nanos of the last batch that met the limit, and of the last one
}

// keepOrder returns the error of a batch. cause is nil unless a limit postpones it.
func (all *postponedBatches) keepOrder(stream *broker.Queue, records []byte, cause *wire.Error) *wire.Error {
	first, exists := (*all)[stream]
	b, _ := wire.CutBatch(records)
	if b == nil || !exists && cause == nil {
		return cause
	}
	now := monotonic.Nanos()
	if !exists || !first.precedes(b, now) {
		if cause == nil {
			delete(*all, stream)
			return nil
		}
		first.producer, first.epoch, first.sequence = b.Producer()
		first.timestamp = math.MaxInt64
	}
	first.timestamp = min(first.timestamp, b.BaseTimestamp())
	if cause != nil {
		first.cause = cause
		first.limitedAt = now
	}
	first.lastAt = now
	if *all == nil || len(*all) > wire.MaxProduceItems { // deleted streams leave their entries
		*all = postponedBatches{}
	}
	(*all)[stream] = first
	return first.cause
}

func (p *postponedBatch) precedes(b wire.Batch, now int64) bool {
	producer, epoch, sequence := b.Producer()
	waited := time.Duration(now - p.limitedAt)
	if producer < 0 {
		return (b.BaseTimestamp() > p.timestamp || time.Duration(now-p.lastAt) < retryGap) && waited < maxUnsequencedWait
	}
	ahead := (sequence - p.sequence) & math.MaxInt32 // sequence numbers wrap to 0
	return producer == p.producer && epoch == p.epoch && 0 < ahead && ahead < math.MaxInt32/2 && waited < maxSequencedWait
}
