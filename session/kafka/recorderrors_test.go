package kafka

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	wire "github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/internal/frames/kafka/kafkatest"
)

var compacted = kmsg.CreateTopicsRequestTopicConfig{Name: cleanupPolicy, Value: new("compact")}

// keyed returns a batch with one record for each letter. A hyphen stands for a missing key.
func keyed(compression int16, keys string) []byte {
	records := make([]kmsg.Record, len(keys))
	for i, key := range []byte(keys) {
		if key != '-' {
			records[i].Key = []byte{key}
		}
	}
	return kafkatest.Batch(compression, records...)
}

func produceWide(batches ...[]byte) *kmsg.ProduceRequest {
	r := produce(batches...)
	r.Topics[0].Topic = "wide"
	return r
}

func positions(p kmsg.ProduceResponseTopicPartition) (list []int32) {
	for _, r := range p.ErrorRecords {
		list = append(list, r.RelativeOffset)
	}
	return list
}

func TestRecordErrorsBelongToTheirBatch(t *testing.T) {
	for _, repeats := range []int{1, batchesPerTurn} {
		for compression := range int16(2) {
			play(t, func(s *scene) {
				c := s.createWide(1, compacted)
				batches := slices.Repeat([][]byte{keyed(compression, "a-b-"), keyed(0, "ab"), keyed(0, "-")}, repeats)
				topic := c.call(produceWide(batches...)).(*kmsg.ProduceResponse).Topics[0]
				s.equal("topic", topic.Topic, "wide")
				for i, p := range topic.Partitions {
					want := [][]any{{wire.InvalidRecord, -1, "[1 3]"}, {0, i / 3 * 2, "[]"}, {wire.InvalidRecord, -1, "[0]"}}[i%3]
					s.equal("code, offset and positions", []any{p.ErrorCode, p.BaseOffset, positions(p)}, want)
				}
				next := c.call(produceWide(keyed(0, "a"))).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
				s.equal("the next request", []any{next.BaseOffset, positions(next)}, []any{2 * repeats, "[]"})
			})
		}
	}
}

func TestRecordErrorsKeepTheOrderAndFollowTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, "/journal")
		synctest.Wait() // see TestRepeatedChangesFollowTheDisk
		c := s.createWide(1, compacted)
		c.call(produceWide(keyed(0, "a")))
		mixed := produceWide(keyed(0, "a"), keyed(0, "-"))
		s.disk.Shut()
		c.send(mixed, produceWide(keyed(0, "a")), mixed, &kmsg.HeartbeatRequest{}, produceWide(keyed(1, "-")))
		c.wait(time.Second)
		s.equal("responses before the fsync", c.answered(), "[]")
		s.disk.Open()
		c.wait(time.Second)
		s.equal("responses", c.answered(), "[0 1 2 3 4]")
	})
}

func TestRecordErrorsStayAsSmallAsTheRequest(t *testing.T) {
	const count = 100_000
	keyless := make([]kmsg.Record, count)
	play(t, func(s *scene) {
		c := s.createWide(1, compacted)
		call := func(spare int, batches ...[]byte) []kmsg.ProduceResponseTopicPartition {
			request := produceWide(batches...)
			response := c.call(request).(*kmsg.ProduceResponse)
			const reasons = 2 << 10
			if got, limit := len(response.AppendTo(nil)), len(request.AppendTo(nil))+spare+reasons; got > limit {
				t.Errorf("the response has %d bytes, want at most %d", got, limit)
			}
			return response.Topics[0].Partitions
		}
		plain := call(0, kafkatest.Batch(0, keyless...))
		s.equal("positions without compression", len(plain[0].ErrorRecords), count)

		dense := kafkatest.Batch(4, keyless...)
		share := len(dense) / recordErrorSize
		both := call(spareRecordErrors*recordErrorSize, dense, dense)
		s.equal("positions with compression", []int{len(both[0].ErrorRecords), len(both[1].ErrorRecords)}, []int{share + spareRecordErrors, share})
	})
}

func TestRecordErrorsOfARequestAreBounded(t *testing.T) {
	large := kafkatest.Batch(0, make([]kmsg.Record, maxRecordErrors+1)...)
	refused := batch{Checked: wire.Checked{RefusedBy: &wire.RecordRules{NeedsKey: true, MaxBytes: 100}}}
	p := producer{batches: []batch{refused, refused}, partitions: make([]kmsg.ProduceResponseTopicPartition, 2)}
	p.request.Partitions = []wire.ProducePartition{{Records: large}, {Records: keyed(0, "a---")}}
	p.listRecordErrors()
	if first, second := len(p.partitions[0].ErrorRecords), positions(p.partitions[1]); first != maxRecordErrors || !slices.Equal(second, []int32{1, 2}) {
		t.Errorf("the first batch has %d positions, and the second has %v", first, second)
	}
}

func TestRefusedRecordsWithoutAcksCloseTheConnection(t *testing.T) {
	play(t, func(s *scene) {
		c := s.createWide(1, compacted)
		request := produceWide(keyed(0, "a-"))
		request.Acks = 0
		c.send(request)
		s.equal("closed, and responses", []any{c.Closed, len(c.responses())}, "[true 0]")
	})
}
