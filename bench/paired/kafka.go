//go:build linux

package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"
)

const (
	recordSize = 1000
	// replays is the number of consumers that read a topic in a turn, one after the other.
	replays = 4
)

// kafkaLoad has a fixed number of records in a turn, instead of a fixed time.
type kafkaLoad struct {
	partitions int
	batchBytes int32
	records    int
	fetchBytes int32 // per partition; 0 for the clients' usual 1 MiB
}

var (
	largeBatches = kafkaLoad{partitions: 1, batchBytes: 250_000, records: 50_000}
	manyBatches  = kafkaLoad{partitions: 100, batchBytes: 16_000, records: 50_000}
	smallBatches = kafkaLoad{partitions: 1, batchBytes: 2200, records: 4000}
)

func (k kafkaLoad) produce(ctx context.Context, t *turn) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if t.broker.topic == "" {
		if err := k.newTopic(ctx, t.broker); err != nil {
			return err
		}
	}
	t.messages = float64(k.records)
	return k.fill(ctx, t.broker, t.measureWhenQuiet)
}

func (k kafkaLoad) replay(ctx context.Context, t *turn) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if t.broker.topic == "" {
		if err := k.newFullTopic(ctx, t.broker); err != nil {
			return err
		}
	}
	t.messages = float64(replays * k.records)
	return t.measureWhenQuiet(ctx, func() (err error) {
		for i := 0; err == nil && i < replays; i++ {
			err = k.consume(ctx, t.broker)
		}
		return err
	})
}

// transact commits transactions one after the other. Each counts as one message.
func transact(ctx context.Context, t *turn) error {
	const transactions = 500
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if t.broker.topic == "" {
		if err := smallBatches.newTopic(ctx, t.broker); err != nil {
			return err
		}
	}
	producer, err := kgo.NewClient(kgo.SeedBrokers(t.broker.address(kafkaPort)), kgo.DefaultProduceTopic(t.broker.topic),
		kgo.TransactionalID("bench"), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.UnknownTopicRetries(-1), kgo.MetadataMinAge(100*time.Millisecond))
	if err != nil {
		return err
	}
	defer producer.Close()
	defer syncFileSystem(t.broker.dir)
	value := make([]byte, recordSize)
	commit := func() error {
		if err := producer.BeginTransaction(); err != nil {
			return err
		}
		if err := producer.ProduceSync(ctx, &kgo.Record{Value: value}).FirstErr(); err != nil {
			return err
		}
		return producer.EndTransaction(ctx, kgo.TryCommit)
	}
	if err := commit(); err != nil { // it also connects
		return err
	}
	t.messages = transactions
	return t.measureWhenQuiet(ctx, func() (err error) {
		for i := 0; err == nil && i < transactions; i++ {
			err = commit()
		}
		return err
	})
}

// measureWhenQuiet keeps background work, such as a JVM's compiler, from reaching into the measured
// time or into the turn of the next broker.
func (t *turn) measureWhenQuiet(ctx context.Context, run func() error) error {
	if _, err := t.broker.settle(ctx, quietWindow); err != nil {
		return err
	}
	t.begin()
	err := run()
	t.end()
	if err == nil {
		_, err = t.broker.settle(ctx, quietWindow)
	}
	return err
}

// newTopic creates the topic of a load, and deletes that of the previous load.
func (k kafkaLoad) newTopic(ctx context.Context, b *broker) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(b.address(kafkaPort)))
	if err != nil {
		return err
	}
	defer client.Close()
	if b.oldTopic != "" {
		if _, err := kadm.NewClient(client).DeleteTopic(ctx, b.oldTopic); err != nil {
			return err
		}
	}
	b.topic = rand.Text()
	b.oldTopic = b.topic
	return createTopic(ctx, client, b.topic, k.partitions)
}

func (k kafkaLoad) newFullTopic(ctx context.Context, b *broker) error {
	if err := k.newTopic(ctx, b); err != nil {
		return err
	}
	return k.fill(ctx, b, func(_ context.Context, send func() error) error { return send() })
}

func createTopic(ctx context.Context, client *kgo.Client, topic string, partitions int) error {
	_, err := kadm.NewClient(client).CreateTopic(ctx, int32(partitions), -1, nil, topic)
	return err
}

// fill buffers all records in a new idempotent producer with acks=all, so that every broker gets the
// same full batches. It then passes the function that sends them to measure.
func (k kafkaLoad) fill(ctx context.Context, b *broker, measure func(context.Context, func() error) error) error {
	producer, err := kgo.NewClient(kgo.SeedBrokers(b.address(kafkaPort)), kgo.DefaultProduceTopic(b.topic),
		kgo.ProducerBatchMaxBytes(k.batchBytes), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.ManualFlushing(), kgo.MaxBufferedRecords(k.records),
		// Kafka creates partitions after it has answered the request.
		kgo.UnknownTopicRetries(-1), kgo.MetadataMinAge(100*time.Millisecond))
	if err != nil {
		return err
	}
	defer producer.Close()
	// Kafka leaves its writes in the page cache, and their writeback would slow down another turn.
	defer syncFileSystem(b.dir)
	var result kgo.FirstErrPromise
	value := make([]byte, recordSize)
	for range k.records {
		producer.Produce(ctx, &kgo.Record{Value: value}, result.Promise())
	}
	return measure(ctx, func() error {
		if err := expect("unsent records", int(producer.BufferedProduceRecords()), k.records); err != nil {
			return err
		}
		if err := producer.Flush(ctx); err != nil {
			return err
		}
		return result.Err()
	})
}

func syncFileSystem(dir string) {
	if f, err := os.Open(dir); err == nil {
		unix.Syncfs(int(f.Fd()))
		f.Close()
	}
}

// consume reads the whole topic, and checks the offsets. The client verifies the checksums.
func (k kafkaLoad) consume(ctx context.Context, b *broker) error {
	consumer, err := kgo.NewClient(kgo.SeedBrokers(b.address(kafkaPort)), kgo.ConsumeTopics(b.topic),
		kgo.FetchMaxPartitionBytes(cmp.Or(k.fetchBytes, 1<<20)))
	if err != nil {
		return err
	}
	defer consumer.Close()
	next := make([]int64, k.partitions)
	for left := k.records; left > 0; {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		for r := range fetches.RecordsAll() {
			if r.Offset != next[r.Partition] || len(r.Value) != recordSize {
				return fmt.Errorf("partition %d: got offset %d with %d bytes, want offset %d",
					r.Partition, r.Offset, len(r.Value), next[r.Partition])
			}
			next[r.Partition]++
			left--
		}
	}
	return nil
}
