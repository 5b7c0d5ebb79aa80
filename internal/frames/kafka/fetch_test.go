package kafka

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const lastFetch = 18

// Any input is safe to parse, and what kmsg decodes from it and encodes again has the same fields.
func FuzzFetchRequest(f *testing.F) {
	partition := kmsg.FetchRequestTopicPartition{
		Partition: 1, CurrentLeaderEpoch: 2, FetchOffset: 3 << 40, LastFetchedEpoch: 4, LogStartOffset: 5, PartitionMaxBytes: 6,
	}
	partition.UnknownTags.Set(9, []byte("tag"))
	sample := kmsg.FetchRequest{
		ClusterID: new("c"), MaxWaitMillis: 7, MinBytes: 8, MaxBytes: 9, SessionID: 10, SessionEpoch: 11, Rack: "r",
		Topics:          []kmsg.FetchRequestTopic{{Topic: "a", Partitions: []kmsg.FetchRequestTopicPartition{partition, {}}}, {Topic: "b", TopicID: [16]byte{1, 15: 2}}},
		ForgottenTopics: []kmsg.FetchRequestForgottenTopic{{Topic: "c", TopicID: [16]byte{3, 15: 4}, Partitions: []int32{12, 13}}},
	}
	const versions = lastFetch - 4 + 1
	for n := range uint8(versions) {
		sample.Version = 4 + int16(n)
		f.Add(sample.AppendTo(nil), n)
	}
	f.Fuzz(func(t *testing.T, body []byte, n uint8) {
		theirs := kmsg.FetchRequest{Version: 4 + int16(n%versions)}
		var ours FetchRequest
		parse := func(body []byte) bool {
			if theirs.IsFlexible() {
				body = append([]byte{0}, body...) // the header's tags
			}
			return ours.Parse(&Request{Version: theirs.Version, rest: body})
		}
		parse(body)
		if theirs.ReadFrom(body) != nil {
			return
		}
		want := FetchRequest{theirs.MaxWaitMillis, theirs.MinBytes, theirs.MaxBytes, theirs.IsolationLevel != 0, theirs.SessionID, theirs.SessionEpoch, nil, nil}
		for _, topic := range theirs.Topics {
			var list []FetchPartition
			for _, p := range topic.Partitions {
				list = append(list, FetchPartition{p.Partition, p.PartitionMaxBytes, p.FetchOffset})
			}
			want.Topics = append(want.Topics, FetchTopic{Topic{topic.Topic, topic.TopicID}, list})
		}
		for _, topic := range theirs.ForgottenTopics {
			want.Forgotten = append(want.Forgotten, ForgottenTopic{Topic{topic.Topic, topic.TopicID}, topic.Partitions})
		}
		body = theirs.AppendTo(nil)
		if !parse(body) || fmt.Sprint(ours) != fmt.Sprint(want) {
			t.Fatalf("version %d: got %v, want %v", theirs.Version, ours, want)
		}
		if parse(body[:len(body)-1]) {
			t.Fatalf("version %d: a truncated request is accepted", theirs.Version)
		}
	})
}

// Each three bytes of shape describe a partition: its topic, its numbers and the size of its records.
func FuzzFetchResponse(f *testing.F) {
	f.Add([]byte{}, int64(0))
	f.Add([]byte{1, 0, 0, 1, 3, 11, 200, 255, 12, 0, 1, 255, 1, 9, 1}, int64(-1))
	f.Add(bytes.Repeat([]byte{7, 1, 2}, 130), int64(1<<40+12345))
	f.Fuzz(func(t *testing.T, shape []byte, n int64) {
		ours := FetchResponse{CorrelationID: int32(n >> 8), ErrorCode: int16(n), SessionID: int32(n >> 16)}
		theirs := kmsg.FetchResponse{ErrorCode: ours.ErrorCode, SessionID: ours.SessionID}
		var records [][]byte
		var current *Topic
		for ; len(shape) >= 3 && len(records) < 300; shape = shape[3:] {
			k, size := int64(shape[1]), int(shape[2])
			named := Topic{strings.Repeat("t", int(shape[0])), [16]byte{1, 15: shape[0]}}
			if current == nil || *current != named {
				current = &named
				theirs.Topics = append(theirs.Topics, kmsg.FetchResponseTopic{Topic: named.Name, TopicID: named.ID})
			}
			p := FetchedPartition{
				Topic: current, Index: int32(n * k), ErrorCode: int16(k - 1),
				HighWatermark: n + k, LastStable: n, LogStart: n - k, RecordBytes: size * size,
			}
			q := kmsg.NewFetchResponseTopicPartition()
			for a := range (n + k) % 3 {
				p.Aborted = append(p.Aborted, AbortedTransaction{Producer: a, First: k})
				q.AbortedTransactions = append(q.AbortedTransactions, kmsg.FetchResponseTopicPartitionAbortedTransaction{ProducerID: a, FirstOffset: k})
			}
			ours.Partitions = append(ours.Partitions, p)
			q.Partition, q.ErrorCode, q.LogStartOffset = p.Index, p.ErrorCode, p.LogStart
			q.HighWatermark, q.LastStableOffset = p.HighWatermark, p.LastStable
			q.RecordBatches = bytes.Repeat(shape[1:2], p.RecordBytes)
			records = append(records, q.RecordBatches)
			topic := &theirs.Topics[len(theirs.Topics)-1]
			topic.Partitions = append(topic.Partitions, q)
		}
		for version := int16(4); version <= lastFetch; version++ {
			ours.Version, theirs.Version = version, version
			want := be.AppendUint32(make([]byte, 4), uint32(ours.CorrelationID))
			if theirs.IsFlexible() {
				want = append(want, 0)
			}
			want = theirs.AppendTo(want)
			be.PutUint32(want, uint32(len(want)-4))

			fields := ours.AppendTo(nil)
			var got []byte
			at := 0
			for i, p := range ours.Partitions {
				got = append(got, fields[at:p.RecordsAt]...)
				got = append(got, records[i]...)
				at = p.RecordsAt
			}
			got = append(got, fields[at:]...)
			if !bytes.Equal(got, want) {
				t.Fatalf("version %d:\n got %.200x\nwant %.200x", version, got, want)
			}
			if len(fields) > ours.MaxSize() {
				t.Fatalf("version %d: %d bytes exceed the bound of %d", version, len(fields), ours.MaxSize())
			}
		}
	})
}
