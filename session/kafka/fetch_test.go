package kafka

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker/auth"
	wire "github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/internal/frames/kafka/kafkatest"
	"github.com/firemq/firemq/pool"
)

// consumer fetches the topic "wide".
type consumer struct {
	*client
	id, epoch int32
	maxBytes  int32
}

// at maps partitions to offsets.
type at map[int32]int64

func firstOffsets(partitions int32) at {
	offsets := at{}
	for i := range partitions {
		offsets[i] = 0
	}
	return offsets
}

func (s *scene) createWide(partitions int32, configs ...kmsg.CreateTopicsRequestTopicConfig) *consumer {
	topic := kmsg.CreateTopicsRequestTopic{Topic: "wide", NumPartitions: partitions, ReplicationFactor: -1, Configs: configs}
	c := s.dial()
	c.call(&kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{topic}})
	return &consumer{client: c, maxBytes: 1 << 20}
}

func (c *client) produceTo(partition int32, batch []byte) {
	r := produce(batch)
	r.Topics[0].Topic, r.Topics[0].Partitions[0].Partition = "wide", partition
	c.call(r)
}

func (c *consumer) request(named at, forgotten ...int32) *kmsg.FetchRequest {
	r := &kmsg.FetchRequest{Version: 12, MinBytes: 1, MaxBytes: c.maxBytes, MaxWaitMillis: 500, SessionID: c.id, SessionEpoch: c.epoch}
	topic := kmsg.FetchRequestTopic{Topic: "wide"}
	for _, index := range slices.Sorted(maps.Keys(named)) {
		topic.Partitions = append(topic.Partitions, kmsg.FetchRequestTopicPartition{Partition: index, FetchOffset: named[index], PartitionMaxBytes: 1 << 20})
	}
	r.Topics = []kmsg.FetchRequestTopic{topic}
	r.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{{Topic: "wide", Partitions: forgotten}}
	return r
}

// fetch describes each partition of the response as INDEX:BATCHES, or as INDEX!ERROR.
func (c *consumer) fetch(named at, forgotten ...int32) string {
	r := c.call(c.request(named, forgotten...)).(*kmsg.FetchResponse)
	if r.ErrorCode != 0 {
		return fmt.Sprint("error ", r.ErrorCode)
	}
	if c.epoch != sessionlessEpoch {
		c.id, c.epoch = r.SessionID, c.epoch+1
	}
	var list []string
	for _, t := range r.Topics {
		for _, p := range t.Partitions {
			batches := 0
			for b, rest := wire.CutBatch(p.RecordBatches); b != nil; b, rest = wire.CutBatch(rest) {
				batches++
			}
			text := fmt.Sprint(p.Partition, ":", batches)
			if p.ErrorCode != 0 {
				text = fmt.Sprint(p.Partition, "!", p.ErrorCode)
			}
			list = append(list, text)
		}
	}
	return strings.Join(list, " ")
}

func TestFetchSessionNamesOnlyChanges(t *testing.T) {
	play(t, func(s *scene) {
		c := s.createWide(3)
		s.equal("full response", c.fetch(firstOffsets(3)), "0:0 1:0 2:0")
		s.equal("without changes", c.fetch(nil), "")
		c.produceTo(1, one(0))
		s.equal("a new record", c.fetch(nil), "1:1")
		s.equal("the offset has not moved", c.fetch(nil), "1:1")
		s.equal("the offset has moved", c.fetch(at{1: 1}), "")
		s.equal("a step back", c.fetch(at{1: 0}), "1:1")
		s.equal("forgotten", c.fetch(nil, 1, 9), "")
		c.produceTo(1, one(0))
		s.equal("a record of a forgotten partition", c.fetch(nil), "")
		s.equal("added again", c.fetch(at{1: 1}), "1:1")
		s.equal("beyond the end", c.fetch(at{1: 3}), "1!1")
		s.equal("the error again", c.fetch(nil), "1!1")
		s.equal("corrected", c.fetch(at{1: 2}), "1:0")
		s.equal("all forgotten", c.fetch(nil, 0, 1, 2), "")
		s.equal("session without partitions", c.id, 0)
		for range 2 * keptFetches {
			c.epoch = sessionlessEpoch
			c.fetch(nil)
		}
		s.equal("memory of forgotten partitions", c.session.fetcher.memory, 0)
	})
}

func TestFetchSessionErrors(t *testing.T) {
	notFound, badEpoch := fmt.Sprint("error ", wire.FetchSessionIDNotFound), fmt.Sprint("error ", wire.InvalidFetchSessionEpoch)
	play(t, func(s *scene) {
		c := s.createWide(1)
		c.fetch(at{0: 0})
		for _, epoch := range []int32{-2, 2} {
			s.equal("wrong epoch", (&consumer{c.client, c.id, epoch, 0}).fetch(nil), badEpoch)
		}
		s.equal("wrong ID", (&consumer{c.client, c.id ^ 1, 1, 0}).fetch(nil), notFound)
		s.equal("another connection", (&consumer{s.dial(), c.id, 1, 0}).fetch(nil), notFound)
		s.equal("the owner", c.fetch(nil), "")

		c.session.fetcher.session.epoch, c.epoch = math.MaxInt32, math.MaxInt32
		c.fetch(nil)
		c.epoch = 1
		s.equal("after the epoch has wrapped", c.fetch(nil), "")

		s.equal("closing", (&consumer{c.client, c.id, sessionlessEpoch, 0}).fetch(at{0: 0}), "0:0")
		s.equal("closed", c.fetch(nil), notFound)
	})
}

func TestFetchSessionNeedsMemory(t *testing.T) {
	play(t, func(s *scene) {
		c := s.createWide(1)
		c.fetch(at{0: 0})
		s.broker.Budget().SetObjects(0, 1<<30, 0)
		many := firstOffsets(2000)
		s.equal("growth", c.fetch(many), fmt.Sprint("error ", wire.FetchSessionIDNotFound))
		s.equal("memory after the eviction", c.session.fetcher.memory, 0)
		c.id, c.epoch = 0, openingEpoch
		s.equal("partitions of a declined session", len(strings.Fields(c.fetch(many))), len(many))
		s.equal("its ID", c.id, 0)
		s.equal("partitions that are kept", c.session.fetcher.included, 1)
	})
}

func TestFetchFollowsPermissionsAndTopics(t *testing.T) {
	play(t, func(s *scene) {
		c := s.createWide(2)
		allow := func(read string) {
			s.broker.Users().SetPermissions(auth.Permission{User: "guest", VHost: "/", Configure: ".*", Write: ".*", Read: read})
		}
		s.equal("a missing partition", c.fetch(firstOffsets(3)), "0:0 1:0 2!3")
		c.call(&kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "wide", Count: 3}}})
		s.equal("an added partition", c.fetch(nil), "2:0")
		c.produceTo(1, one(0))
		sorted := func(outcomes string) []string { return slices.Sorted(strings.FieldsSeq(outcomes)) }
		allow("^wide-.*")
		s.equal("after a revocation", sorted(c.fetch(nil)), "[0!29 1!29 2!29]")
		allow("^wide$")
		s.equal("after a grant", sorted(c.fetch(nil)), "[0:0 1:1 2:0]")
		c.fetch(at{1: 1}, 0, 2)
		c.call(&kmsg.DeleteTopicsRequest{TopicNames: []string{"wide"}})
		s.equal("after the deletion", c.fetch(nil), "1!3")
		s.createWide(2)
		s.equal("in a new topic of that name", c.fetch(nil), "1!1")
	})
}

func TestFetchSessionReportsExpiredOffset(t *testing.T) {
	play(t, func(s *scene) {
		c := s.createWide(1, kmsg.CreateTopicsRequestTopicConfig{Name: "segment.bytes", Value: new("1")},
			kmsg.CreateTopicsRequestTopicConfig{Name: "retention.bytes", Value: new("1")})
		c.fetch(at{0: 0})
		for range 3 {
			c.produceTo(0, one(0))
		}
		c.wait(time.Minute)
		s.equal("response", c.fetch(nil), "0!1")
	})
}

func TestFullResponsesServePartitionsInTurn(t *testing.T) {
	play(t, func(s *scene) {
		c := s.createWide(3)
		for i := range int32(9) {
			c.produceTo(i%3, kafkatest.Batch(0, kmsg.Record{Value: make([]byte, 1000*(1+i%3))}))
		}
		c.maxBytes = 1500 // the batches of two partitions fit only as the first of a response
		got := []string{c.fetch(firstOffsets(3))}
		for i := range int32(5) {
			got = append(got, c.fetch(at{i % 3: int64(1 + i/3)}))
		}
		s.equal("responses", strings.Join(got, ", "), "0:1 1:0 2:0, 1:1, 2:1, 0:1, 1:1, 2:1")
	})
}

func TestFetchReadsOnlyChangedPartitions(t *testing.T) {
	for _, epoch := range []int32{openingEpoch, sessionlessEpoch} {
		play(t, func(s *scene) {
			c := s.createWide(100)
			c.epoch = epoch
			named := firstOffsets(100)
			c.fetch(named)
			if epoch == openingEpoch {
				named = nil
			}
			f := c.session.fetcher
			f.reads = 0
			c.fetch(named)
			s.equal("reads of an empty fetch", f.reads, 0)
			r := c.request(named)
			r.MaxWaitMillis = 60_000
			c.send(r)
			s.dial().produceTo(42, one(0))
			c.wait(0)
			s.equal("responses and reads after one record", []int{len(c.responses()), int(f.reads)}, "[1 1]")
		})
	}
}

func TestSharedAndCopiedBatchesArriveIntact(t *testing.T) {
	play(t, func(s *scene) {
		c := s.createWide(1)
		var want []byte
		for i, size := range []int{10, 100_000, 10, 3000, 3000, 20_000} {
			batch := kafkatest.Batch(0, kmsg.Record{Value: bytes.Repeat([]byte{byte(i)}, size)})
			c.produceTo(0, batch)
			wire.Batch(batch).Place(uint64(i))
			want = append(want, batch...)
		}
		lent := pool.Lent(pool.Messages)
		got := c.call(c.request(at{0: 0})).(*kmsg.FetchResponse).Topics[0].Partitions[0].RecordBatches
		s.equal("the records are intact", bytes.Equal(got, want), true)
		s.equal("buffers that are still lent", pool.Lent(pool.Messages)-lent, 0)
	})
}

func TestIdlePartitionReportsItsNewStart(t *testing.T) {
	for _, epoch := range []int32{openingEpoch, sessionlessEpoch} {
		play(t, func(s *scene) {
			c := s.createWide(1, kmsg.CreateTopicsRequestTopicConfig{Name: "segment.bytes", Value: new("1")},
				kmsg.CreateTopicsRequestTopicConfig{Name: "retention.ms", Value: new("60000")})
			c.produceTo(0, one(0))
			c.produceTo(0, one(0))
			c.epoch = epoch
			c.fetch(at{0: 2})
			c.wait(2 * time.Minute)
			r := c.call(c.request(at{0: 2})).(*kmsg.FetchResponse)
			s.equal("log start", r.Topics[0].Partitions[0].LogStartOffset, 2)
		})
	}
}
