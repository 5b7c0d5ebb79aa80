//go:build linux

package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// recordSize is the size of a record's value. It is large enough that the broker, and not the
// client's cost per record, limits the rate of large batches.
const recordSize = 1000

// kafkaLoad has a fixed number of records in a turn, instead of a fixed time.
type kafkaLoad struct {
	partitions int
	batchBytes int32
	records    int
}

var (
	largeBatches = kafkaLoad{partitions: 1, batchBytes: 250_000, records: 50_000}
	manyBatches  = kafkaLoad{partitions: 100, batchBytes: 16_000, records: 50_000}
	smallBatches = kafkaLoad{partitions: 1, batchBytes: 2200, records: 4000}
)

// replays is the number of consumers that read a topic in a turn, one after the other.
const replays = 4

func (k kafkaLoad) produce(ctx context.Context, t *turn) error {
	return k.withTopic(ctx, t, func(ctx context.Context, producer *kgo.Client, _ string) error {
		t.messages = float64(k.records)
		return k.fill(ctx, producer, t.begin, t.end)
	})
}

func (k kafkaLoad) replay(ctx context.Context, t *turn) error {
	return k.withTopic(ctx, t, func(ctx context.Context, producer *kgo.Client, topic string) error {
		err := k.fill(ctx, producer, func() {}, func() {})
		t.messages = float64(replays * k.records)
		t.begin()
		defer t.end()
		for i := 0; err == nil && i < replays; i++ {
			err = k.consume(ctx, t.broker, topic)
		}
		return err
	})
}

// withTopic passes an idempotent producer with acks=all for a new topic.
func (k kafkaLoad) withTopic(ctx context.Context, t *turn, use func(context.Context, *kgo.Client, string) error) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	topic := rand.Text()
	producer, err := kgo.NewClient(kgo.SeedBrokers(t.broker.address(kafkaPort)), kgo.DefaultProduceTopic(topic),
		kgo.ProducerBatchMaxBytes(k.batchBytes), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.ManualFlushing(), kgo.MaxBufferedRecords(k.records),
		kgo.MetadataMinAge(10*time.Millisecond))
	if err != nil {
		return err
	}
	defer producer.Close()
	if err := createTopic(ctx, producer, topic, k.partitions); err != nil {
		return err
	}
	err = use(ctx, producer, topic)
	_, deleteErr := kadm.NewClient(producer).DeleteTopic(ctx, topic)
	return errors.Join(err, deleteErr)
}

func createTopic(ctx context.Context, client *kgo.Client, topic string, partitions int) error {
	_, err := kadm.NewClient(client).CreateTopic(ctx, int32(partitions), -1, nil, topic)
	return err
}

// fill buffers its records before it sends them, so that all batches are full and every broker
// gets the same ones. One earlier record per partition waits until the partition has a leader.
func (k kafkaLoad) fill(ctx context.Context, producer *kgo.Client, begin, end func()) error {
	value := make([]byte, recordSize)
	var result kgo.FirstErrPromise
	buffer := func(records int) {
		for range records {
			producer.Produce(ctx, &kgo.Record{Value: value}, result.Promise())
		}
	}
	buffer(k.partitions)
	if err := producer.Flush(ctx); err != nil {
		return err
	}
	buffer(k.records)
	begin()
	err := producer.Flush(ctx)
	end()
	return errors.Join(err, result.Err())
}

// consume reads the whole topic, and checks the offsets. The client verifies the checksums.
func (k kafkaLoad) consume(ctx context.Context, b *broker, topic string) error {
	consumer, err := kgo.NewClient(kgo.SeedBrokers(b.address(kafkaPort)), kgo.ConsumeTopics(topic))
	if err != nil {
		return err
	}
	defer consumer.Close()
	next := make([]int64, k.partitions)
	for left := k.partitions + k.records; left > 0; {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		for r := range fetches.RecordsAll() {
			if r.Offset != next[r.Partition] || len(r.Value) != recordSize {
				return fmt.Errorf("partition %d: got offset %d with %d bytes, want offset %d", r.Partition, r.Offset, len(r.Value), next[r.Partition])
			}
			next[r.Partition]++
			left--
		}
	}
	return nil
}
