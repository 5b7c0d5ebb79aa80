package kafka

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/frames/kafka/kafkatest"
	"github.com/firemq/firemq/internal/must"
)

const (
	burstRecords    = 8
	burstRecordSize = 900_000
)

// A consumer at the end of a topic gets all of a commit that exceeds the topic's size limit.
func TestBurstAboveTheSizeLimit(t *testing.T) {
	for name, send := range map[string]func(*scene){"batches": produceBurst, "converted": publishBurst} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { readBurst(newScene(t, "/journal"), send) })
		})
	}
}

func readBurst(s *scene, send func(*scene)) {
	c := s.dial()
	s.equal("error of retention.bytes", c.set("retention.bytes", "1048576"), 0)
	s.equal("error of segment.bytes", c.set("segment.bytes", "1048576"), 0)
	c.produceOne(one(0))
	c.send(fetchFrom(1, time.Hour))
	s.equal("responses before the burst", len(c.responses()), 0)
	send(s)
	c.wait(3 * time.Second) // retention runs three times before the consumer continues

	for next := int64(1); next <= burstRecords; {
		if next > 1 {
			c.send(fetchFrom(next, 0))
		}
		frames := c.responses()
		if len(frames) != 1 {
			s.Fatalf("the fetch from offset %d has %d responses", next, len(frames))
		}
		response := fetchFrom(next, 0).ResponseKind().(*kmsg.FetchResponse)
		must.Succeed(s, response.ReadFrom(frames[0][4:]))
		p := &response.Topics[0].Partitions[0]
		values, end := kafkatest.ReadCommitted(s, p, next)
		if p.ErrorCode != 0 || end == next {
			s.Fatalf("no record at offset %d: error code %d", next, p.ErrorCode)
		}
		for ; next < end; next++ {
			s.equal("size of a record", len(values[next]), burstRecordSize)
		}
	}

	c.wait(time.Minute)
	late := s.dial().call(fetchFrom(2, 0)).(*kmsg.FetchResponse)
	const offsetOutOfRange = 1
	s.equal("error once retention has caught up", late.Topics[0].Partitions[0].ErrorCode, offsetOutOfRange)
}

// produceBurst sends one request, so that its batches share a commit.
func produceBurst(s *scene) {
	batch := kafkatest.Batch(0, kmsg.Record{Value: make([]byte, burstRecordSize)})
	producer := s.dial()
	producer.send(produce(slices.Repeat([][]byte{batch}, burstRecords)...))
	s.equal("responses to the producer", len(producer.responses()), 1)
}

// publishBurst commits an AMQP transaction.
func publishBurst(s *scene) {
	succeed := func(e *broker.Error) {
		if e != nil {
			s.Fatal(e)
		}
	}
	conn, e := s.broker.Administer("/")
	succeed(e)
	defer conn.Close()
	sink := commitSink{committed: make(chan struct{})}
	ch, e := conn.Open(1, sink)
	succeed(e)
	succeed(ch.TxSelect())
	for range burstRecords {
		succeed(ch.Publish(conn.NewPublish(&table.Properties{}, "", "t", make([]byte, burstRecordSize))))
	}
	succeed(ch.TxCommit())
	_, e = conn.EndTurn()
	succeed(e)
	must.Receive(s, sink.committed)
}

type commitSink struct {
	broker.Sink
	committed chan struct{}
}

func (s commitSink) Committed() { close(s.committed) }
