package kafka

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"

	wire "github.com/firemq/firemq/internal/frames/kafka"
)

// Skip implements driver.Skipper.
func (p *peer) Skip(b []byte) (size, messages int) {
	if len(b) < 4 {
		return 0, 0
	}
	declared := binary.BigEndian.Uint32(b)
	if declared > maxProduce {
		return len(b), 0
	}
	size = 4 + int(declared)
	if size > len(b) {
		return size, 0
	}
	var request wire.Produce
	header, ok := wire.ParseRequest(b[4:size])
	if ok && kmsg.Key(header.Key) == kmsg.Produce && request.Parse(&header) {
		messages = countRecords(&request)
	}
	return size, messages
}

func countRecords(request *wire.Produce) (records int) {
	for _, part := range request.Partitions {
		if b, _ := wire.CutBatch(part.Records); b != nil {
			records += min(max(b.Count(), 0), maxCountedRecords)
		}
	}
	return records
}

// maxCountedRecords keeps the header of an invalid batch from inflating the counter.
const maxCountedRecords = 1 << 20
