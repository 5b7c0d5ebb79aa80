package kafka

import (
	"encoding/binary"
	"hash/crc32"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/must"
)

// versionCaps are the last versions that name one topic or group instead of an ID or a list.
var versionCaps = map[kmsg.Key]int16{
	kmsg.Produce: 12, kmsg.Fetch: 12, kmsg.OffsetCommit: 9, kmsg.DeleteTopics: 5,
	kmsg.FindCoordinator: 3, kmsg.ApiVersions: 3, kmsg.OffsetFetch: 7, kmsg.TxnOffsetCommit: 5,
}

// rawConn sends requests as they are, without a client's corrections and retries.
type rawConn struct {
	net.Conn
	s              *scene
	versions       map[int16]int16 // the broker's highest, by API key
	uncapped       bool            // versionCaps do not apply
	sent, received int32           // correlation IDs
}

func (s *scene) dial() *rawConn {
	c := &rawConn{Conn: must.Get(net.DialTimeout("tcp", s.addr, timeout))(s), s: s}
	s.Cleanup(func() { c.Close() })
	supported := call[*kmsg.ApiVersionsResponse](c, &kmsg.ApiVersionsRequest{})
	c.versions = map[int16]int16{}
	for _, api := range supported.ApiKeys {
		c.versions[api.ApiKey] = api.MaxVersion
	}
	return c
}

func (c *rawConn) send(request kmsg.Request) {
	limit, capped := versionCaps[kmsg.Key(request.Key())]
	if !capped || c.uncapped {
		limit = request.MaxVersion()
	}
	request.SetVersion(min(limit, c.versions[request.Key()]))
	c.sent++
	must.Succeed(c.s, c.SetDeadline(time.Now().Add(timeout)))
	formatter := kmsg.NewRequestFormatter(kmsg.FormatterClientID("raw"))
	must.Get(c.Write(formatter.AppendRequest(nil, request, c.sent)))(c.s)
}

// response reads the response to the oldest outstanding request.
func response[R kmsg.Response](c *rawConn, request kmsg.Request) R {
	var header struct{ Size, CorrelationID int32 }
	if err := binary.Read(c, binary.BigEndian, &header); err != nil {
		c.s.Fatalf("no response to %T: %v", request, err)
	}
	c.received++
	c.s.equal("correlation ID", header.CorrelationID, c.received)
	body := make([]byte, header.Size-4)
	must.Get(io.ReadFull(c, body))(c.s)
	if request.IsFlexible() && request.Key() != kmsg.ApiVersions.Int16() {
		body = body[1:] // the header's empty tagged fields
	}
	r := request.ResponseKind()
	must.Succeed(c.s, r.ReadFrom(body))
	return r.(R)
}

func call[R kmsg.Response](c *rawConn, request kmsg.Request) R {
	c.send(request)
	return response[R](c, request)
}

// newBatch returns an uncompressed batch without a producer ID, with one record for each word.
func newBatch(words string) kmsg.RecordBatch {
	now := time.Now().UnixMilli()
	b := kmsg.RecordBatch{
		Magic: 2, PartitionLeaderEpoch: -1, FirstTimestamp: now, MaxTimestamp: now,
		ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1,
	}
	for word := range strings.FieldsSeq(words) {
		r := kmsg.Record{OffsetDelta: b.NumRecords, Value: []byte(word)}
		r.Length = int32(len(r.AppendTo(nil)) - 1) // without the one byte of Length 0
		b.Records = r.AppendTo(b.Records)
		b.LastOffsetDelta = b.NumRecords
		b.NumRecords++
	}
	return b
}

// encode fills in the length and the checksum.
func encode(b kmsg.RecordBatch) []byte {
	const lengthEnd, crcStart, crcEnd = 12, 17, 21
	b.Length = int32(len(b.AppendTo(nil)) - lengthEnd)
	encoded := b.AppendTo(nil)
	crc := crc32.Checksum(encoded[crcEnd:], crc32.MakeTable(crc32.Castagnoli))
	binary.BigEndian.PutUint32(encoded[crcStart:], crc)
	return encoded
}

func produceRequest(topic string, partition int32, batch []byte) *kmsg.ProduceRequest {
	return &kmsg.ProduceRequest{
		Acks: -1, TimeoutMillis: int32(timeout.Milliseconds()),
		Topics: []kmsg.ProduceRequestTopic{{
			Topic:      topic,
			Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: batch}},
		}},
	}
}

func (c *rawConn) produce(request *kmsg.ProduceRequest) kmsg.ProduceResponseTopicPartition {
	return call[*kmsg.ProduceResponse](c, request).Topics[0].Partitions[0]
}

// fetchRequest returns a request that does not wait.
func fetchRequest(topic string, partition int32, offset int64) *kmsg.FetchRequest {
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition = partition
	p.FetchOffset = offset
	p.PartitionMaxBytes = 1 << 20
	request := kmsg.NewPtrFetchRequest()
	request.MinBytes = 1
	request.Topics = []kmsg.FetchRequestTopic{
		{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{p}},
	}
	return request
}

func (c *rawConn) fetch(request *kmsg.FetchRequest) kmsg.FetchResponseTopicPartition {
	return call[*kmsg.FetchResponse](c, request).Topics[0].Partitions[0]
}

// fetchedValues returns the values in a response from an offset on, as words.
func fetchedValues(t testing.TB, p kmsg.FetchResponseTopicPartition, offset int64) string {
	options := kgo.ProcessFetchPartitionOpts{Offset: offset}
	parsed, _ := kgo.ProcessFetchPartition(options, &p, kgo.DefaultDecompressor(), nil)
	must.Succeed(t, parsed.Err)
	return values(parsed.Records)
}
