//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/firemq/firemq/frames/amqp"
)

const (
	growthTopic     = "growth"
	producers       = 500 // connections
	fetchedRecords  = 100
	groupPartitions = 100 // for which each group has offsets
)

func (t *trial) dialKafka() (kafkaConn, error) {
	socket, err := t.dial(net.Dialer{}, kafkaPort)
	return kafkaConn{socket}, err
}

// createPartitions creates a topic with one record in each partition.
func createPartitions(t *trial) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(t.broker.address(kafkaPort)))
	if err != nil {
		return err
	}
	defer client.Close()
	if err := createTopic(t.ctx, client, growthTopic, t.size); err != nil {
		return err
	}
	if t.kafka, err = t.dialKafka(); err != nil {
		return err
	}
	return t.kafka.produce(growthTopic, 0, t.size, "first")
}

func (t *trial) checkPartitions(c kafkaConn) error {
	n, err := c.partitions(growthTopic)
	if err != nil {
		return err
	}
	return expect("partitions", n, t.size)
}

func partitionsExist(t *trial) error { return t.checkPartitions(t.kafka) }

// connectProducers opens connections that have each used the topic, unless they are open.
func connectProducers(t *trial) error {
	for len(t.producers) < t.scaledCount(producers) {
		c, err := t.dialKafka()
		if err != nil {
			return err
		}
		if err := c.produce(growthTopic, len(t.producers)%t.size, 1, "producer"); err != nil {
			return err
		}
		t.producers = append(t.producers, c)
	}
	return t.connectAMQP("/")
}

// afterDeclaration declares an unrelated durable queue, and then sends a request on each connection.
func afterDeclaration(send func(t *trial, c kafkaConn) error) step {
	return func(t *trial) error {
		t.amqp.add(&amqp.QueueDeclare{Queue: []byte(t.unique("unrelated-")), Durable: true})
		err := t.amqp.call(amqp.IDQueueDeclareOk)
		for i := 0; err == nil && i < len(t.producers); i++ {
			err = send(t, t.producers[i])
		}
		return err
	}
}

var (
	requestMetadata = afterDeclaration((*trial).checkPartitions)
	produceOnEach   = afterDeclaration(func(_ *trial, c kafkaConn) error { return c.produce(growthTopic, 0, 1, "producer") })
)

// fetchRecords measures records that go to each partition in turn, and that one consumer of all
// partitions receives one at a time. franz-go uses a fetch session if the broker offers one.
func fetchRecords(t *trial) (cost, error) {
	consumer, err := kgo.NewClient(kgo.SeedBrokers(t.broker.address(kafkaPort)), kgo.ConsumeTopics(growthTopic))
	if err != nil {
		return cost{}, err
	}
	defer consumer.Close()
	// pass produces to count partitions, and waits until the consumer has those records.
	pass := func(first, count int) error {
		ctx, cancel := context.WithTimeout(t.ctx, patience)
		defer cancel()
		value := t.unique("record-")
		err := t.kafka.produce(growthTopic, first, count, value)
		for err == nil && count > 0 {
			fetches := consumer.PollFetches(ctx)
			err = fetches.Err()
			for record := range fetches.RecordsAll() {
				if string(record.Value) == value {
					count--
				}
			}
		}
		return err
	}
	// Afterwards, the consumer is at the end of every partition.
	if err := pass(0, t.size); err != nil {
		return cost{}, err
	}
	return request(func(t *trial) (err error) {
		for i := 0; err == nil && i < t.scaledCount(fetchedRecords); i++ {
			err = pass(t.serial%t.size, 1)
		}
		return err
	})(t)
}

// commitOffsets creates as many groups as there are partitions. Each has a lag of one record
// per partition, because partitions without an offset count from their start.
func commitOffsets(t *trial) error {
	err := createPartitions(t)
	for i := 0; err == nil && i < t.size; i++ {
		err = t.kafka.commit(fmt.Sprint("group-", i), growthTopic, min(groupPartitions, t.size))
	}
	return err
}

func scrapeGroups(t *trial) error {
	lags, err := t.series("firemq_kafka_group_lag")
	if err != nil {
		return err
	}
	return t.checkLags(lags)
}

func listGroups(t *trial) error {
	body, err := t.broker.get(t.ctx, t.broker.leader, "/api/kafka/groups")
	if err != nil {
		return err
	}
	var groups []struct{ Lag int }
	if err := json.Unmarshal(body, &groups); err != nil {
		return err
	}
	var lags []int
	for _, g := range groups {
		lags = append(lags, g.Lag)
	}
	return t.checkLags(lags)
}

func (t *trial) checkLags(lags []int) error {
	if err := expect("groups", len(lags), t.size); err != nil {
		return err
	}
	return errors.Join(expect("smallest lag", slices.Min(lags), t.size), expect("largest lag", slices.Max(lags), t.size))
}
