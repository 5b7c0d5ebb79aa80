package kafka

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/frames/kafka/kafkatest"
)

// faultyBatch has one record for each letter: "." is valid, "k" has no key, "o" is too old, "n" is
// too new, "b" is too new and has no key, and "l" has a value of 2,000 bytes.
func faultyBatch(codec int16, letters string) kmsg.RecordBatch {
	day := (24 * time.Hour).Milliseconds()
	var records []kmsg.Record
	for _, letter := range letters {
		r := kmsg.Record{TimestampDelta64: map[rune]int64{'o': -day, 'n': day, 'b': day}[letter]}
		if letter != 'k' && letter != 'b' {
			r.Key = []byte("key")
		}
		if letter == 'l' {
			r.Value = make([]byte, 2000)
		}
		records = append(records, r)
	}
	b := kafkatest.Unsealed(codec, records...)
	b.FirstTimestamp = time.Now().UnixMilli()
	b.MaxTimestamp = b.FirstTimestamp
	return b
}

func (s *scene) wantRecordErrors(what string, p kmsg.ProduceResponseTopicPartition, want error, positions string) {
	s.Helper()
	var got []int32
	for _, r := range p.ErrorRecords {
		got = append(got, r.RelativeOffset)
		s.equal(what+" has a reason", r.ErrorMessage != nil, true)
	}
	s.wantCode(what, p.ErrorCode, want)
	s.equal("positions of "+what, got, positions)
}

func invalidRecords(s *scene) {
	settings := []string{"cleanup.policy=compact", "message.timestamp.before.max.ms=3600000", "max.message.bytes=1500"}
	recoded, stamped := s.named("recoded"), s.named("stamped")
	s.create(1, settings...)
	recoded.create(1, append(settings, "compression.type=lz4")...)
	stamped.create(1, append(settings, "message.timestamp.type=LogAppendTime")...)
	c := s.dial()
	send := func(to *scene, codec int16, letters string) kmsg.ProduceResponseTopicPartition {
		return c.produce(produceRequest(to.name, 0, encode(faultyBatch(codec, letters))))
	}
	for _, test := range []struct {
		letters   string
		want      error
		positions string
	}{
		{"..k..", kerr.InvalidRecord, "[2]"},
		{"k.kk", kerr.InvalidRecord, "[0 2 3]"},
		{".n.", kerr.InvalidTimestamp, "[1]"},
		{"o..n", kerr.InvalidTimestamp, "[0 3]"},
		{"k.n.o", kerr.InvalidTimestamp, "[0 2 4]"},
		{".b", kerr.InvalidRecord, "[1]"},
	} {
		for codec := range int16(5) {
			for _, to := range []*scene{s, recoded} {
				what := fmt.Sprintf("%s in %s with codec %d", test.letters, to.name, codec)
				s.wantRecordErrors(what, send(to, codec, test.letters), test.want, test.positions)
			}
		}
	}
	s.wantRecordErrors("the broker's timestamps", send(stamped, 0, "nko"), kerr.InvalidRecord, "[1]")
	s.wantRecordErrors("an oversized batch", send(s, 0, "kl"), kerr.MessageTooLarge, "[]")
	c.versions[kmsg.Produce.Int16()] = 8
	s.wantRecordErrors("version 8", send(s, 0, "kn."), kerr.InvalidTimestamp, "[0 1]")
	c.versions[kmsg.Produce.Int16()] = 7
	s.wantRecordErrors("version 7", send(s, 0, "kn."), kerr.InvalidTimestamp, "[]")
	s.equal("offset after the refusals", send(s, 0, "..").BaseOffset, 0)

	x := s.transactor("x", timeout)
	s.wantCode("AddPartitionsToTxn", x.add(0), nil)
	const transactional = 1 << 4
	b := faultyBatch(1, ".k.")
	b.Attributes |= transactional
	b.ProducerID, b.ProducerEpoch, b.FirstSequence = x.producer, x.epoch, 0
	request := produceRequest(s.name, 0, encode(b))
	request.TransactionID = &x.id
	s.wantRecordErrors("a transaction", x.conn.produce(request), kerr.InvalidRecord, "[1]")
}

// Kafka stops at the first oversized record, and lists no position.
func TestOversizedRecordsAreListed(t *testing.T) {
	t.Parallel()
	s := newScene(t, startFireMQ(t).Addr("kafka"), "events")
	s.create(1, "max.decompressed.message.bytes=1000")
	p := s.dial().produce(produceRequest(s.name, 0, encode(faultyBatch(4, ".l.ln"))))
	s.wantRecordErrors("oversized records", p, kerr.InvalidRecord, "[1 3 4]")
}

func TestInvalidRecordsThroughFollower(t *testing.T) {
	t.Parallel()
	invalidRecords(newScene(t, startCluster(t).Followers(t)[0].Addr("kafka"), "events"))
}
