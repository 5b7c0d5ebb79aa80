//go:build linux

package main

import (
	"encoding/binary"
	"hash/crc32"
	"io"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// kafkaConn sends one request at a time. Unlike a client library, it sends none of its own, and
// uses exactly one connection.
type kafkaConn struct{ net.Conn }

// call needs a version without tagged fields, whose response header is only the correlation ID.
func (c kafkaConn) call(request kmsg.Request, response kmsg.Response) error {
	c.SetDeadline(time.Now().Add(patience))
	if _, err := c.Write(kmsg.NewRequestFormatter().AppendRequest(nil, request, 1)); err != nil {
		return err
	}
	var header [8]byte // size and correlation ID
	if _, err := io.ReadFull(c, header[:]); err != nil {
		return err
	}
	body := make([]byte, max(4, binary.BigEndian.Uint32(header[:]))-4)
	if _, err := io.ReadFull(c, body); err != nil {
		return err
	}
	response.SetVersion(request.GetVersion())
	return response.ReadFrom(body)
}

// partitions returns the number of partitions of a topic in a Metadata response.
func (c kafkaConn) partitions(topic string) (int, error) {
	var r kmsg.MetadataResponse
	if err := c.call(&kmsg.MetadataRequest{Version: 8, Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}, &r); err != nil {
		return 0, err
	}
	if err := expect("topics", len(r.Topics), 1); err != nil {
		return 0, err
	}
	return len(r.Topics[0].Partitions), kerr.ErrorForCode(r.Topics[0].ErrorCode)
}

// produce appends one record to each of the partitions from first on.
func (c kafkaConn) produce(topic string, first, count int, value string) error {
	data := kmsg.ProduceRequestTopic{Topic: topic}
	for i := range count {
		data.Partitions = append(data.Partitions, kmsg.ProduceRequestTopicPartition{Partition: int32(first + i), Records: batchOf(value)})
	}
	var r kmsg.ProduceResponse
	request := &kmsg.ProduceRequest{Version: 8, Acks: -1, TimeoutMillis: int32(patience.Milliseconds()), Topics: []kmsg.ProduceRequestTopic{data}}
	if err := c.call(request, &r); err != nil {
		return err
	}
	var codes []int16
	for _, t := range r.Topics {
		for _, p := range t.Partitions {
			codes = append(codes, p.ErrorCode)
		}
	}
	return checkCodes(codes, count)
}

// commit commits offset 0 of the first partitions for a group without members.
func (c kafkaConn) commit(group, topic string, count int) error {
	offsets := kmsg.OffsetCommitRequestTopic{Topic: topic}
	for i := range count {
		offsets.Partitions = append(offsets.Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: int32(i), LeaderEpoch: -1})
	}
	var r kmsg.OffsetCommitResponse
	request := &kmsg.OffsetCommitRequest{Version: 7, Group: group, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{offsets}}
	if err := c.call(request, &r); err != nil {
		return err
	}
	var codes []int16
	for _, t := range r.Topics {
		for _, p := range t.Partitions {
			codes = append(codes, p.ErrorCode)
		}
	}
	return checkCodes(codes, count)
}

func checkCodes(codes []int16, partitions int) error {
	for _, code := range codes {
		if code != 0 {
			return kerr.ErrorForCode(code)
		}
	}
	return expect("partitions in the response", len(codes), partitions)
}

// batchOf encodes a batch of one record, whose value must be shorter than 50 bytes.
func batchOf(value string) []byte {
	record := kmsg.Record{Value: []byte(value)}
	record.Length = int32(len(record.AppendTo(nil)) - 1)
	now := time.Now().UnixMilli()
	batch := kmsg.RecordBatch{
		Magic: 2, FirstTimestamp: now, MaxTimestamp: now, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1,
		NumRecords: 1, Records: record.AppendTo(nil),
	}
	// The length and the checksum each cover what follows them.
	const afterLength, afterChecksum = 12, 21
	encoded := batch.AppendTo(nil)
	batch.Length = int32(len(encoded) - afterLength)
	batch.CRC = int32(crc32.Checksum(encoded[afterChecksum:], crc32.MakeTable(crc32.Castagnoli)))
	return batch.AppendTo(nil)
}
