//go:build linux

package qualify

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

// kafkaOptions leave it to the library to find the leader, and to retry.
func kafkaOptions(ctx context.Context, n *node, more ...kgo.Opt) []kgo.Opt {
	seeds := []string{n.Addr("kafka")}
	for _, host := range n.alternatives() {
		seeds = append(seeds, host.Addr("kafka"))
	}
	return slices.Concat([]kgo.Opt{
		kgo.WithContext(ctx), kgo.SeedBrokers(seeds...), kgo.SASL(plain.Auth{User: n.user(), Pass: n.user()}.AsMechanism()),
		kgo.RetryBackoffFn(func(int) time.Duration { return pace }), kgo.MetadataMinAge(pace),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
	}, more)
}

func onKafka(options func() []kgo.Opt, f func(context.Context, *kgo.Client) error) client {
	return func(ctx context.Context, n *node) error {
		c, err := kgo.NewClient(kafkaOptions(ctx, n, options()...)...)
		if err != nil {
			return err
		}
		context.AfterFunc(ctx, c.Close) // only that ends a produce request in flight
		return f(ctx, c)
	}
}

func fixed(options ...kgo.Opt) func() []kgo.Opt { return func() []kgo.Opt { return options } }

// records returns a copy of each message for each of the partitions.
func records(topic string, partitions int32, batch []message) (list []*kgo.Record) {
	for _, m := range batch {
		for partition := range partitions {
			list = append(list, &kgo.Record{Topic: topic, Partition: partition, Key: fmt.Append(nil, m.key()), Value: m.body()})
		}
	}
	return list
}

// produceKafka is an idempotent producer for partition 0. Its library repeats unconfirmed batches.
func produceKafka(topic string, s *source) client {
	return onKafka(fixed(kgo.ProducerOnDataLossDetected(func(string, int32) {
		s.ledger.violate("loss: the broker has forgotten the sequence numbers of %s", s.name)
	})), func(ctx context.Context, c *kgo.Client) error {
		for batch := range s.batches(ctx) {
			if err := c.ProduceSync(ctx, records(topic, 1, batch)...).FirstErr(); err != nil {
				return err
			}
			confirm(batch...)
		}
		return nil
	})
}

// transactional gives a transaction a short timeout, because one that is open when the publishers
// stop holds up the audit until then.
func transactional(id string) []kgo.Opt {
	return []kgo.Opt{kgo.TransactionalID(id), kgo.TransactionTimeout(8 * time.Second)}
}

// transactKafka writes each message to both partitions.
func transactKafka(topic string, s *source) client {
	return onKafka(fixed(transactional(s.name)...), func(ctx context.Context, c *kgo.Client) error {
		return transact(ctx, s, func(batch []message, commit bool) error {
			if err := c.BeginTransaction(); err != nil {
				return err
			}
			if err := c.ProduceSync(ctx, records(topic, 2, batch)...).FirstErr(); err != nil {
				return err
			}
			return c.EndTransaction(ctx, kgo.TransactionEndTry(commit))
		})
	})
}

// readKafka reads the committed records of a partition, whose stream has the given name.
func readKafka(topic string, partition int32, stream string, s *sink) client {
	options := func() []kgo.Opt {
		return []kgo.Opt{kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {partition: kgo.NewOffset().At(s.resume())}})}
	}
	return onKafka(options, func(ctx context.Context, c *kgo.Client) error {
		for {
			fetches := c.PollFetches(ctx)
			for r := range fetches.RecordsAll() {
				s.read(stream, r.Offset, r.Value)
			}
			if err := fetches.Err(); err != nil {
				return err
			}
		}
	})
}

// copyKafka is an exactly-once application. It copies partition 0 of one topic to another, and
// commits its group's offsets in the same transaction.
func copyKafka(from, to string) client {
	return func(ctx context.Context, n *node) error {
		options := append(transactional("copier"), kgo.ConsumerGroup("copiers"), kgo.InstanceID("copier"), kgo.ConsumeTopics(from))
		session, err := kgo.NewGroupTransactSession(kafkaOptions(ctx, n, options...)...)
		if err != nil {
			return err
		}
		context.AfterFunc(ctx, session.Close)
		// This aborts the predecessor's transaction, which would otherwise hold the offsets until its timeout.
		if _, _, err := session.Client().ProducerID(ctx); err != nil {
			return err
		}
		for range ticks(ctx) {
			fetches := session.PollFetches(ctx)
			if err := fetches.Err(); err != nil {
				return err
			}
			var copies []*kgo.Record
			for r := range fetches.RecordsAll() {
				if r.Partition == 0 {
					copies = append(copies, &kgo.Record{Topic: to, Value: r.Value})
				}
			}
			if err := session.Begin(); err != nil {
				return err
			}
			if err := session.ProduceSync(ctx, copies...).FirstErr(); err != nil {
				return err
			}
			if _, err := session.End(ctx, kgo.TryCommit); err != nil {
				return err
			}
		}
		return nil
	}
}
