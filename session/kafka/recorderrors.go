package kafka

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kmsg"

	wire "github.com/firemq/firemq/internal/frames/kafka"
)

// A response names the records that have caused the refusal of a batch (KIP-467), so that a client
// can send the others again. The limits below keep it about as small as its request. A client takes
// an unlisted record for valid, so a limit costs another refusal and never a valid record.
const (
	// recordErrorSize is the size of a position without a reason. An uncompressed record is larger.
	recordErrorSize = 6
	// spareRecordErrors is how many positions of a response may exceed the size of their compressed
	// batches. It is the number of records in librdkafka's default batch.
	spareRecordErrors = 10_000
	// maxRecordErrors bounds the memory of a response.
	maxRecordErrors = 1 << 20
	// minRecordErrors is for each batch, and overrides that bound. With fewer positions, librdkafka
	// reports all records as invalid.
	minRecordErrors = 2
	// maxRecordReasons is per response. Clients use the batch's message for the other records.
	maxRecordReasons = 10
)

func (p *producer) hasInvalidRecords() bool {
	for i := range p.batches {
		if p.batches[i].RefusedBy != nil {
			return true
		}
	}
	return false
}

// respondWithRecordErrors reads the refused batches again on another goroutine, because they can be
// compressed. It requires a kept request.
func (s *Session) respondWithRecordErrors() {
	p := &s.producer
	header := s.request
	var frame []byte
	s.offload(func() {
		p.listRecordErrors()
		frame = appendResponse(nil, &header, &p.response)
		clear(p.partitions) // the scratch slice would keep the lists
	}, func() {
		s.peer.Lock()
		p.pending = append(p.pending, frame...)
		s.peer.Outbox.Unlock() // nothing is staged
		p.uncommitted = true   // the commit of the request's other batches has started without it
		if frame == nil {
			s.failOnLongString()
		}
		s.endProduce()
	})
}

// listRecordErrors completes p.partitions. It must not run on an event loop.
func (p *producer) listRecordErrors() {
	spare, positions, reasons := spareRecordErrors, maxRecordErrors, maxRecordReasons
	for i := range p.batches {
		b, result := &p.batches[i], &p.partitions[i]
		if b.RefusedBy == nil {
			continue
		}
		sent := p.request.Partitions[i].Records // b.Batch can alias the input of an earlier turn
		share := len(sent) / recordErrorSize
		limit := max(min(share+spare, positions), minRecordErrors)
		found := b.RefusedBy.FindViolations(wire.Batch(sent), limit, reasons)
		spare -= max(len(found.Positions)-share, 0)
		positions -= len(found.Positions)
		reasons -= len(found.Reasons)

		b.err = cmp.Or(found.Err, b.err)
		result.ErrorCode, result.ErrorMessage = b.err.Fields()
		result.ErrorRecords = make([]kmsg.ProduceResponseTopicPartitionErrorRecord, len(found.Positions))
		for j, position := range found.Positions {
			result.ErrorRecords[j].RelativeOffset = position
		}
		for j := range found.Reasons {
			result.ErrorRecords[j].ErrorMessage = &found.Reasons[j]
		}
	}
}
