package kafka

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/klauspost/compress/s2"
	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"

	"github.com/firemq/firemq/internal/frames/kafka/kafkatest"
	"github.com/firemq/firemq/internal/leak"
	"github.com/firemq/firemq/internal/seeded"
)

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }

func drawRecords(t *rapid.T) []kmsg.Record {
	nullable := rapid.OneOf(rapid.Just([]byte(nil)), rapid.SliceOfN(rapid.Byte(), 0, 200))
	header := rapid.Custom(func(t *rapid.T) kmsg.Header {
		return kmsg.Header{Key: rapid.String().Draw(t, "name"), Value: nullable.Draw(t, "value")}
	})
	return rapid.SliceOfN(rapid.Custom(func(t *rapid.T) kmsg.Record {
		return kmsg.Record{
			Key: nullable.Draw(t, "key"), Value: nullable.Draw(t, "value"), Headers: rapid.SliceOfN(header, 0, 3).Draw(t, "headers"),
			TimestampDelta64: rapid.Int64Range(0, 1<<42).Draw(t, "timestamp"),
		}
	}), 1, 80).Draw(t, "records")
}

func show(r *kmsg.Record) string {
	return fmt.Sprintf("%d %#v %#v %#v", r.TimestampDelta64, r.Key, r.Value, append([]kmsg.Header{}, r.Headers...))
}

func TestCheckAcceptsEveryValidBatch(t *testing.T) {
	seeded.Check(t, func(t *rapid.T) {
		want := drawRecords(t)
		c, e := Check(kafkatest.Batch(rapid.Int16Range(0, 4).Draw(t, "compression"), want...))
		if e != nil {
			t.Fatal(e)
		}
		c.Place(1000)
		all, _ := c.Records()
		defer all.Close()
		newest := int64(0)
		for i := range want {
			var r Record
			ok := all.Next(&r)
			got := kmsg.Record{Key: r.Key, Value: r.Value, TimestampDelta64: r.Timestamp}
			for name, value := range r.Headers {
				got.Headers = append(got.Headers, kmsg.Header{Key: name, Value: value})
			}
			if !ok || r.Offset != 1000+uint64(i) || show(&got) != show(&want[i]) {
				t.Fatalf("record %d at offset %d is %s, want %s", i, r.Offset, show(&got), show(&want[i]))
			}
			newest = max(newest, r.Timestamp)
		}
		if c.Newest != newest || c.End() != 1000+uint64(len(want)) {
			t.Fatalf("newest is %d and the end %d", c.Newest, c.End())
		}
	})
}

func TestBuilderAgreesWithKmsg(t *testing.T) {
	var w Builder
	seeded.Check(t, func(t *rapid.T) {
		records := drawRecords(t)
		w.Reset()
		for i, r := range records {
			for _, h := range r.Headers {
				w.Header(h.Key, h.Value)
			}
			w.Record(r.Key, r.Value)
			records[i].TimestampDelta64 = 0
		}
		want := kafkatest.Unsealed(0, records...)
		want.FirstOffset, want.PartitionLeaderEpoch, want.Attributes = 7, -1, logAppendTime
		want.FirstTimestamp, want.MaxTimestamp = 99, 99
		if got := w.Finish(7, 99); !bytes.Equal(got, kafkatest.Encode(want)) {
			t.Fatalf("got %x, want %x", got, kafkatest.Encode(want))
		}
	})
}

func TestCheckRefuses(t *testing.T) {
	two := kafkatest.Values("a", "b")
	changed := func(compression int16, change func(*kmsg.RecordBatch)) []byte {
		b := kafkatest.Unsealed(compression, two...)
		change(&b)
		return kafkatest.Encode(b)
	}
	valid := kafkatest.Batch(0, two...)
	repetitive := kafkatest.Unsealed(0, kafkatest.Values(string(bytes.Repeat([]byte("0123456789ab"), 40)))...)
	//lint:ignore SA1019 the broker must refuse this encoding
	repetitive.Attributes, repetitive.Records = snappyCompression, s2.Encode(nil, repetitive.Records)
	type refusal struct {
		batch []byte
		code  int16
	}
	tests := map[string]refusal{
		"nothing":          {nil, InvalidRecord},
		"truncated":        {valid[:len(valid)-1], InvalidRecord},
		"two batches":      {slices.Concat(valid, valid), InvalidRecord},
		"checksum":         {append(bytes.Clone(valid[:len(valid)-1]), 9), CorruptMessage},
		"old format":       {changed(0, func(b *kmsg.RecordBatch) { b.Magic = 1 }), InvalidRecord},
		"no records":       {kafkatest.Batch(0), InvalidRecord},
		"transactional":    {changed(0, func(b *kmsg.RecordBatch) { b.Attributes = transactional }), InvalidRecord},
		"broker's time":    {changed(0, func(b *kmsg.RecordBatch) { b.Attributes = logAppendTime }), InvalidTimestamp},
		"unknown codec":    {changed(0, func(b *kmsg.RecordBatch) { b.Attributes = 5 }), InvalidRecord},
		"no sequence":      {changed(0, func(b *kmsg.RecordBatch) { b.ProducerID, b.ProducerEpoch = 1, 0 }), InvalidRecord},
		"S2 is not Snappy": {kafkatest.Encode(repetitive), InvalidRecord},
	}
	zeros := make([]byte, MaxExpanded+1)
	for compression := range int16(5) {
		for name, change := range map[string]func(*kmsg.RecordBatch){
			"more records":  func(b *kmsg.RecordBatch) { b.NumRecords, b.LastOffsetDelta = 1, 0 },
			"fewer records": func(b *kmsg.RecordBatch) { b.NumRecords, b.LastOffsetDelta = 1<<31-1, 1<<31-2 },
			"short data":    func(b *kmsg.RecordBatch) { b.Records = b.Records[:len(b.Records)/2] },
		} {
			tests[fmt.Sprint(name, " with codec ", compression)] = refusal{changed(compression, change), InvalidRecord}
		}
		if compression > 0 {
			bomb := changed(compression, func(b *kmsg.RecordBatch) { b.Records = kafkatest.Compress(compression, zeros) })
			tests[fmt.Sprint("bomb with codec ", compression)] = refusal{bomb, MessageTooLarge}
		}
	}
	for name, test := range tests {
		if _, e := Check(test.batch); e == nil || e.Code != test.code {
			t.Errorf("%s: got %+v, want code %d", name, e, test.code)
		}
	}
}

// An accepted batch must be readable by kmsg, because it reaches consumers unchanged.
func FuzzCheck(f *testing.F) {
	records := []kmsg.Record{{Key: []byte("k"), Headers: []kmsg.Header{{Key: "h"}}}, {Value: []byte("v")}}
	for compression := range int16(5) {
		f.Add(kafkatest.Batch(compression, records...))
	}
	xerial := kafkatest.Unsealed(snappyCompression, records...)
	xerial.Records = slices.Concat(xerialMagic, make([]byte, 11), []byte{byte(len(xerial.Records))}, xerial.Records)
	if _, e := Check(kafkatest.Encode(xerial)); e != nil {
		f.Fatal(e)
	}
	f.Add(kafkatest.Encode(xerial))
	f.Fuzz(func(t *testing.T, input []byte) {
		c, e := Check(kafkatest.Seal(bytes.Clone(input)))
		if e != nil {
			return
		}
		all, _ := c.Records()
		defer all.Close()
		for i := range c.Count() {
			var ours Record
			var theirs kmsg.Record
			err := theirs.ReadFrom(all.d.rest)
			if !all.Next(&ours) || err != nil || !bytes.Equal(ours.Value, theirs.Value) || int(theirs.OffsetDelta) != i {
				t.Fatalf("record %d is %+v, but kmsg reads %+v, %v", i, ours, theirs, err)
			}
		}
	})
}

func produceFrame(version int16, partitions int) []byte {
	topic := kmsg.ProduceRequestTopic{Topic: "t", TopicID: [16]byte{1, 15: 2}, Partitions: make([]kmsg.ProduceRequestTopicPartition, partitions)}
	topic.Partitions[0] = kmsg.ProduceRequestTopicPartition{Partition: 3, Records: []byte("records")}
	topic.UnknownTags.Set(9, []byte("tag"))
	return kafkatest.Request(&kmsg.ProduceRequest{Version: version, Acks: -1, Topics: []kmsg.ProduceRequestTopic{topic, topic}})[4:]
}

func TestProduceLimit(t *testing.T) {
	for partitions, want := range map[int]bool{MaxProduceItems/2 - 1: true, MaxProduceItems / 2: false} {
		r, _ := ParseRequest(produceFrame(9, partitions))
		if new(Produce).Parse(&r) != want {
			t.Errorf("twice %d partitions: accepted is not %t", partitions, want)
		}
	}
}

// Whatever both parsers accept must mean the same, and every request that kmsg encodes is accepted.
func FuzzProduce(f *testing.F) {
	for version := range int16(FirstWithTopicIDs + 1) {
		f.Add(produceFrame(version, 2))
	}
	f.Fuzz(func(t *testing.T, frame []byte) {
		r, ok := ParseRequest(frame)
		var ours Produce
		accepted := ours.Parse(&r)
		theirs := kmsg.ProduceRequest{Version: r.Version}
		body, hasBody := r.Body(theirs.IsFlexible())
		if !ok || !hasBody || r.Version < 0 || r.Version > FirstWithTopicIDs || theirs.ReadFrom(body) != nil {
			return
		}
		if !accepted {
			r, _ = ParseRequest(kafkatest.Request(&theirs)[4:])
			accepted = ours.Parse(&r)
		}
		var want []ProducePartition
		for _, topic := range theirs.Topics {
			for _, p := range topic.Partitions {
				want = append(want, ProducePartition{Topic{topic.Topic, topic.TopicID}, p.Partition, p.Records})
			}
		}
		if len(want)+len(theirs.Topics) <= MaxProduceItems && (!accepted || ours.Acks != theirs.Acks || fmt.Sprint(ours.Partitions) != fmt.Sprint(want)) {
			t.Fatalf("got %t and %+v, but kmsg reads %+v", accepted, ours, theirs)
		}
	})
}
