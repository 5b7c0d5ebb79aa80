package kafkatest

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/must"
)

// Attributes of a record batch.
const (
	Transactional = 0x10
	Control       = 0x20
)

// Conn sends one request at a time to a broker.
type Conn struct {
	t         testing.TB
	socket    net.Conn
	formatter *kmsg.RequestFormatter
}

// Dial connects without a login. The connection closes when the test ends.
func Dial(t testing.TB, address, clientID string) *Conn {
	t.Helper()
	socket := must.Get(net.Dial("tcp", address))(t)
	t.Cleanup(func() { socket.Close() })
	return &Conn{t, socket, kmsg.NewRequestFormatter(kmsg.FormatterClientID(clientID))}
}

// Call sends a request with the version that it has, and returns the response.
func Call[R kmsg.Response](c *Conn, request kmsg.Request) R {
	c.t.Helper()
	must.Succeed(c.t, c.socket.SetDeadline(time.Now().Add(must.Timeout)))
	must.Get(c.socket.Write(c.formatter.AppendRequest(nil, request, 1)))(c.t)
	var size uint32
	must.Succeed(c.t, binary.Read(c.socket, binary.BigEndian, &size))
	frame := make([]byte, size)
	must.Get(io.ReadFull(c.socket, frame))(c.t)
	body := frame[4:] // after the correlation ID
	if request.IsFlexible() {
		body = body[1:] // after the empty list of tags
	}
	response := request.ResponseKind()
	must.Succeed(c.t, response.ReadFrom(body))
	return response.(R)
}

// ReadCommitted decodes uncompressed batches as a read_committed consumer at the offset from does.
// It returns the values by offset, and the offset of the next fetch. A test in test/kafka compares
// it with franz-go.
func ReadCommitted(t testing.TB, p *kmsg.FetchResponseTopicPartition, from int64) (map[int64]string, int64) {
	t.Helper()
	const lengthEnd, abortKey = 12, "\x00\x00\x00\x00"
	values := map[int64]string{}
	next := from
	aborted := slices.Clone(p.AbortedTransactions)
	for rest := p.RecordBatches; len(rest) > 0; {
		var batch kmsg.RecordBatch
		must.Succeed(t, batch.ReadFrom(rest))
		if !bytes.HasPrefix(rest, Encode(batch)) {
			t.Fatalf("the batch at offset %d has an invalid length or checksum", batch.FirstOffset)
		}
		rest = rest[lengthEnd+batch.Length:]
		next = max(next, batch.FirstOffset+int64(batch.LastOffsetDelta)+1)

		// An aborted transaction lasts from its first offset to its producer's next abort marker.
		covers := func(a kmsg.FetchResponseTopicPartitionAbortedTransaction) bool {
			return batch.Attributes&Transactional != 0 && a.ProducerID == batch.ProducerID && a.FirstOffset <= batch.FirstOffset
		}
		isControl := batch.Attributes&Control != 0
		for _, r := range decodeRecords(t, batch) {
			offset := batch.FirstOffset + int64(r.OffsetDelta)
			switch {
			case isControl && string(r.Key) == abortKey:
				aborted = slices.DeleteFunc(aborted, covers)
			case !isControl && offset >= from && !slices.ContainsFunc(aborted, covers):
				values[offset] = string(r.Value)
			}
		}
	}
	return values, next
}

func decodeRecords(t testing.TB, batch kmsg.RecordBatch) []kmsg.Record {
	records := make([]kmsg.Record, batch.NumRecords)
	rest := batch.Records
	for i := range records {
		length, prefix := binary.Varint(rest)
		size := prefix + int(length)
		must.Succeed(t, records[i].ReadFrom(rest[:size]))
		rest = rest[size:]
	}
	return records
}
