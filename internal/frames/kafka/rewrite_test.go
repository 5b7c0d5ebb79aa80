package kafka

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/frames/kafka/kafkatest"
)

func TestRecodeKeepsTheRecordsAndTheProducer(t *testing.T) {
	const codecs = 5
	value := strings.Repeat("x", 200_000) // several LZ4 blocks
	for i := range codecs * codecs {
		sent := kafkatest.Unsealed(int16(i/codecs), kafkatest.Values("a", value)...)
		sent.ProducerID, sent.ProducerEpoch, sent.FirstSequence = 7, 1, 2
		recoded, e := Batch(kafkatest.Encode(sent)).Recode(i % codecs)
		if e != nil {
			t.Fatal(e)
		}
		checked, e := Check(recoded)
		if e != nil {
			t.Fatalf("codec %d to %d: %v", i/codecs, i%codecs, e)
		}
		plain, _ := recoded.Recode(0)
		sent.Attributes, sent.Records = 0, kafkatest.Unsealed(0, kafkatest.Values("a", value)...).Records
		if checked.Codec() != i%codecs || string(plain) != string(kafkatest.Encode(sent)) {
			t.Errorf("codec %d to %d: the batch has codec %d, or other content", i/codecs, i%codecs, checked.Codec())
		}
	}
}

func TestStampReplacesEveryTimestamp(t *testing.T) {
	c, _ := Check(kafkatest.Batch(1, kmsg.Record{TimestampDelta64: -1}, kmsg.Record{TimestampDelta64: 9}, kmsg.Record{TimestampDelta64: 5}))
	got := []int64{c.Oldest, c.Newest}
	c.Stamp(100)
	all, _ := c.Records()
	defer all.Close()
	for r := new(Record); all.Next(r); {
		got = append(got, r.Timestamp)
	}
	if fmt.Sprint(got) != "[5 9 100 100 100]" || string(kafkatest.Seal([]byte(string(c.Batch)))) != string(c.Batch) {
		t.Errorf("the timestamps are %v, or the checksum is wrong", got)
	}
}

func TestLargestRecord(t *testing.T) {
	for size := range 200 {
		records := kafkatest.Values(strings.Repeat("x", size))
		var want kmsg.Record
		want.ReadFrom(kafkatest.Unsealed(0, records...).Records)
		if c, _ := Check(kafkatest.Batch(1, records...)); c.LargestRecord() != int(want.Length) {
			t.Errorf("a record of %d bytes counts as %d", want.Length, c.LargestRecord())
		}
	}
}
