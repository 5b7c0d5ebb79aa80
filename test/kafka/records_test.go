package kafka

import (
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/must"
)

// allCodecs is in the order of the codecs' numbers in a batch's attributes.
var allCodecs = []kgo.CompressionCodec{
	kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(),
	kgo.Lz4Compression(), kgo.ZstdCompression(),
}

// compressible returns a value that every codec shrinks. Clients do not compress other values.
func compressible(n int) string { return fmt.Sprint(n, strings.Repeat("x", 300)) }

// produceBatch sends the records in one batch.
func (s *scene) produceBatch(codec kgo.CompressionCodec, records ...*kgo.Record) {
	c := s.client(kgo.ProducerBatchCompression(codec), kgo.ManualFlushing())
	defer c.Close()
	result := kgo.AbortingFirstErrPromise(c)
	for _, r := range records {
		c.Produce(s.ctx, r, result.Promise())
	}
	must.Succeed(s, c.Flush(s.ctx))
	must.Succeed(s, result.Err())
}

func codecs(s *scene) {
	const perBatch = 50
	s.create(1)
	for i, codec := range allCodecs {
		var batch []*kgo.Record
		for j := range perBatch {
			batch = append(batch, kgo.StringRecord(compressible(i*perBatch+j)))
		}
		s.produceBatch(codec, batch...)
	}
	for _, start := range []int{0, perBatch + 7} {
		for i, r := range s.read(0, int64(start), len(allCodecs)*perBatch-start) {
			offset := start + i
			s.equal("offset, codec and value", []any{r.Offset, r.Attrs.CompressionType(), string(r.Value)},
				[]any{offset, offset / perBatch, compressible(offset)})
		}
	}
}

func acks(s *scene) {
	s.create(1)
	for i, level := range []kgo.Acks{kgo.NoAck(), kgo.LeaderAck(), kgo.AllISRAcks()} {
		// The client stays open, because closing may discard a request that has no response.
		c := s.client(kgo.RequiredAcks(level), kgo.DisableIdempotentWrite())
		must.Succeed(s, c.ProduceSync(s.ctx, kgo.StringRecord(fmt.Sprint(i))).FirstErr())
		s.awaitEnds(int64(i + 1))
	}
	c := s.dial()
	silent := produceRequest(s.name, 0, encode(newBatch("3")))
	silent.Acks = 0
	c.send(silent)
	c.received++
	next := c.produce(produceRequest(s.name, 0, encode(newBatch("4"))))
	s.equal("offset after a request with acks=0", next.BaseOffset, 4)
	s.equal("values", values(s.read(0, 0, 5)), "0 1 2 3 4")
}

func nulls(s *scene) {
	records := []*kgo.Record{
		{},
		{Key: []byte{}, Value: []byte{}},
		{Key: []byte("tombstone")},
		{Key: []byte{0, 0xff}, Value: []byte{0xfe, 0}},
		{Headers: []kgo.RecordHeader{{Key: "null"}, {Key: "empty", Value: []byte{}}, {Key: ""}}},
		{Headers: []kgo.RecordHeader{
			{Key: "b", Value: []byte("1")}, {Key: "a", Value: []byte{0xff}}, {Key: "b", Value: []byte("2")},
		}},
	}
	show := func(r *kgo.Record) string {
		return fmt.Sprintf("%#v %#v %#v", r.Key, r.Value, append([]kgo.RecordHeader{}, r.Headers...))
	}
	s.create(1)
	s.produceBatch(kgo.NoCompression(), records...)
	for i, r := range s.read(0, 0, len(records)) {
		s.equal("record", show(r), show(records[i]))
	}
}

// Producers choose the timestamps, which therefore need not increase.
func timestamps(s *scene) {
	s.create(1)
	base := time.Now().Add(-time.Hour).UnixMilli()
	at := func(ms int64) *kgo.Record { return &kgo.Record{Timestamp: time.UnixMilli(base + ms)} }
	s.produceBatch(kgo.NoCompression(), at(10), at(20), at(30))
	s.produceBatch(kgo.GzipCompression(), at(40), at(90), at(50))
	s.produceBatch(kgo.NoCompression(), at(60))

	var stored []int64
	for _, r := range s.read(0, 0, 7) {
		stored = append(stored, r.Timestamp.UnixMilli()-base)
	}
	s.equal("timestamps", stored, "[10 20 30 40 90 50 60]")
	for ms, offset := range map[int64]int{0: 0, 10: 0, 11: 1, 30: 2, 31: 3, 45: 4, 60: 4, 90: 4} {
		got := must.Get(s.admin.ListOffsetsAfterMilli(s.ctx, base+ms, s.name))(s)[s.name][0]
		s.equal(fmt.Sprint("offset and timestamp for ", ms),
			[]any{got.Offset, got.Timestamp - base}, []any{offset, stored[offset]})
	}
	// kadm substitutes the end offset when the broker finds no record.
	late := must.Get(s.admin.ListOffsetsAfterMilli(s.ctx, base+91, s.name))(s)[s.name][0]
	s.equal("offset after the last timestamp", late.Offset, 7)
	newest := must.Get(s.admin.ListMaxTimestampOffsets(s.ctx, s.name))(s)[s.name][0]
	s.equal("offset of the largest timestamp", newest.Offset, 4)
}

func longPoll(s *scene) {
	const wait = 300 * time.Millisecond
	s.create(1)
	s.produce(0, "a")
	c := s.dial()
	for _, test := range []struct {
		offset   int64
		minBytes int32
		want     string
	}{{1, 1, ""}, {0, 100_000, "a"}} {
		request := fetchRequest(s.name, 0, test.offset)
		request.MinBytes = test.minBytes
		request.MaxWaitMillis = int32(wait.Milliseconds())
		start := time.Now()
		s.equal("values after the wait", fetchedValues(s, c.fetch(request), test.offset), test.want)
		s.equal(fmt.Sprintf("the fetch %+v waits", test), time.Since(start) > wait/2, true)
	}

	// The wait exceeds the connection's deadline, so only the new record can end it in time.
	request := fetchRequest(s.name, 0, 1)
	request.MaxWaitMillis = int32(2 * timeout.Milliseconds())
	c.send(request)
	s.produce(0, "b")
	woken := response[*kmsg.FetchResponse](c, request).Topics[0].Partitions[0]
	s.equal("values and high watermark", []any{fetchedValues(s, woken, 1), woken.HighWatermark}, "[b 2]")
}

// A consumer must make progress even if the first batch exceeds its limits.
func fetchLimits(s *scene) {
	s.create(1)
	c := s.dial()
	large := strings.Repeat("x", 900_000)
	for _, words := range []string{large, "a b"} {
		s.wantCode("produce", c.produce(produceRequest(s.name, 0, encode(newBatch(words)))).ErrorCode, nil)
	}
	request := fetchRequest(s.name, 0, 0)
	request.MaxBytes = 100
	s.equal("only the first batch fits MaxBytes", fetchedValues(s, c.fetch(request), 0) == large, true)
	request = fetchRequest(s.name, 0, 0)
	request.Topics[0].Partitions[0].PartitionMaxBytes = 100
	s.equal("only the first batch fits the partition", fetchedValues(s, c.fetch(request), 0) == large, true)
	committed := kgo.FetchIsolationLevel(kgo.ReadCommitted())
	s.equal("read_committed", values(s.read(0, 1, 2, committed)), "a b")
}

// newProducerID retries, because Kafka allocates its first IDs on demand.
func (c *rawConn) newProducerID() (id int64) {
	c.s.await("InitProducerID", nil, func() any {
		r := call[*kmsg.InitProducerIDResponse](c, kmsg.NewPtrInitProducerIDRequest())
		id = r.ProducerID
		return kerr.ErrorForCode(r.ErrorCode)
	})
	return id
}

func sequenced(id int64, epoch int16, sequence int32, words string) []byte {
	b := newBatch(words)
	b.ProducerID = id
	b.ProducerEpoch = epoch
	b.FirstSequence = sequence
	return encode(b)
}

func idempotence(s *scene) {
	s.create(2)
	c := s.dial()
	id := c.newProducerID()
	other := c.newProducerID()
	steps := []struct {
		name      string
		partition int32
		batch     []byte
		offset    int64
		err       error
	}{
		{"first batch", 0, sequenced(id, 0, 0, "a b"), 0, nil},
		{"retry", 0, sequenced(id, 0, 0, "a b"), 0, nil},
		{"another producer", 0, sequenced(other, 0, 0, "c"), 2, nil},
		{"another partition", 1, sequenced(id, 0, 0, "z"), 0, nil},
		{"gap", 0, sequenced(id, 0, 3, "gap"), -1, kerr.OutOfOrderSequenceNumber},
		{"second batch", 0, sequenced(id, 0, 2, "d"), 3, nil},
		{"third batch", 0, sequenced(id, 0, 3, "e"), 4, nil},
		{"fourth batch", 0, sequenced(id, 0, 4, "f"), 5, nil},
		{"fifth batch", 0, sequenced(id, 0, 5, "g"), 6, nil},
		{"retry of the fifth last batch", 0, sequenced(id, 0, 0, "a b"), 0, nil},
		{"retry of the fourth last batch", 0, sequenced(id, 0, 2, "d"), 3, nil},
		{"new epoch with a gap", 0, sequenced(id, 1, 6, "gap"), -1, kerr.OutOfOrderSequenceNumber},
		{"new epoch", 0, sequenced(id, 1, 0, "h"), 7, nil},
		{"old epoch", 0, sequenced(id, 0, 6, "old"), -1, kerr.InvalidProducerEpoch},
	}
	// The requests are pipelined, so a retry can arrive before the original is on disk.
	var requests []kmsg.Request
	for i, step := range steps {
		requests = append(requests, produceRequest(s.name, step.partition, step.batch))
		c.send(requests[i])
	}
	for i, step := range steps {
		got := response[*kmsg.ProduceResponse](c, requests[i]).Topics[0].Partitions[0]
		s.wantCode(step.name, got.ErrorCode, step.err)
		s.equal("offset of "+step.name, got.BaseOffset, step.offset)
	}
	s.awaitEnds(8, 1)
	s.equal("values", values(s.read(0, 0, 8)), "a b c d e f g h")
}

func headerTimestamps(s *scene) {
	s.create(1)
	c := s.dial()
	sent := newBatch("a")
	for offset, wrong := range []int64{-1, sent.FirstTimestamp + 1000} {
		sent.MaxTimestamp = wrong
		s.wantCode("Produce", c.produce(produceRequest(s.name, 0, encode(sent))).ErrorCode, nil)
		fetched := c.fetch(fetchRequest(s.name, 0, int64(offset)))
		var stored kmsg.RecordBatch
		must.Succeed(s, stored.ReadFrom(fetched.RecordBatches))
		s.equal("highest timestamp", stored.MaxTimestamp, sent.FirstTimestamp)
		s.equal("values, which need the right checksum", fetchedValues(s, fetched, int64(offset)), "a")
	}
}
