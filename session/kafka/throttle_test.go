package kafka

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/internal/frames/kafka/kafkatest"
	"github.com/firemq/firemq/internal/kafkaquota"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/quota"
)

func (s *scene) setQuota(d kafkaquota.Direction, rate int) {
	value := fmt.Sprintf(`{%q: %d}`, kafkaquota.Keys[d], rate)
	must.Succeed(s, s.broker.PutParameter(broker.Parameter{VHost: "/", Component: kafkaquota.Component, Name: "user=guest", Value: value}))
}

func (s *scene) setLimit(name string, value int) {
	if e := s.broker.SetVHostLimit("/", name, value); e != nil {
		s.Fatal(e)
	}
}

// stored returns the number of records in "t".
func (s *scene) stored() int {
	_, next := s.broker.KafkaTopic("/", "t").Partitions[0].Stream().Range()
	return int(next)
}

// pass lets time pass in steps, so that the clients' timers can repeat.
func pass(d time.Duration, clients ...*client) {
	const step = 50 * time.Millisecond
	for range d / step {
		for _, c := range clients {
			c.wait(step / time.Duration(len(clients)))
		}
	}
}

// sized returns a request with one record, and the Java client's timeout.
func sized(bytes int, acks int16) *kmsg.ProduceRequest {
	r := produce(kafkatest.Batch(0, kmsg.Record{Value: make([]byte, bytes)}))
	r.Acks = acks
	r.TimeoutMillis = 30_000
	return r
}

// produced returns the error code and the throttle time in whole seconds of an immediate response.
func (c *client) produced(r *kmsg.ProduceRequest) []int {
	c.s.Helper()
	response := c.callWithin(0, r).(*kmsg.ProduceResponse)
	return []int{int(response.Topics[0].Partitions[0].ErrorCode), int(response.ThrottleMillis / 1000)}
}

func TestRatesHoldProducersThatIgnoreTheThrottleTime(t *testing.T) {
	const size, perSecond, seconds = 10_000, 5, 30
	for name, limit := range map[string]func(*scene){
		"quota":       func(s *scene) { s.setQuota(kafkaquota.Produce, perSecond*size) },
		"vhost bytes": func(s *scene) { s.setLimit(quota.MaxByteRate, perSecond*size) },
		"vhost":       func(s *scene) { s.setLimit(quota.MaxRate, perSecond) },
		"user":        func(s *scene) { s.broker.Users().SetLimit("guest", quota.MaxRate, perSecond) },
	} {
		play(t, func(s *scene) {
			limit(s)
			old := sized(size, 1)
			old.Version = 3
			var clients []*client
			for _, r := range []kmsg.Request{old, sized(size, -1), sized(size, 0)} {
				c := s.dial()
				c.write([]byte(strings.Repeat(string(kafkatest.Request(r)), 100)))
				clients = append(clients, c)
			}
			before := s.stored()
			pass(seconds*time.Second, clients...)
			if n := s.stored() - before; n < perSecond*seconds*95/100 || n > perSecond*seconds*105/100 {
				t.Errorf("%s: %d records in %d s of the fake clock", name, n, seconds)
			}
			pass((seconds+5)*time.Second, clients...)
			s.equal(name+": records and responses", []int{s.stored(), len(clients[0].responses()), len(clients[2].responses())}, "[300 100 0]")
		})
	}
}

func TestLongThrottlePostponesBatchesAndOutlastsTheConnection(t *testing.T) {
	play(t, func(s *scene) {
		s.setQuota(kafkaquota.Produce, 1000)
		first, second := s.dial(), s.dial()
		s.equal("first request", first.produced(sized(61_000, 1)), "[0 60]")
		first.session.OnClose(io.EOF)
		s.equal("after a reconnect", second.produced(sized(1, 1)), []int{postponedCode, 60})
		second.callWithin(58*time.Second, &kmsg.MetadataRequest{})
		s.equal("an early retry", second.produced(sized(1, 1)), []int{postponedCode, 2})
		second.wait(3 * time.Second)
		s.equal("the retry", second.produced(sized(1, 1)), "[0 0]")
		s.equal("records", s.stored(), 2)
	})
}

func TestMutedProducerAnnouncesNothing(t *testing.T) {
	frame := kafkatest.Request(sized(900_000, 1))
	for _, end := range []string{"raised", "alarm", "shutdown"} {
		play(t, func(s *scene) {
			s.setQuota(kafkaquota.Produce, 10)
			c := s.dial()
			// The large request begins while the compressed one is being checked.
			c.write(append(kafkatest.Request(produce(one(2))), frame[:1000]...))
			s.equal("announced behind a request", c.session.conn.Account().Uploading(), false)
			c.write(frame[1000:2000])
			c.write(frame[2000:3000]) // it was in flight
			pass(time.Second, c)
			s.equal("paused and announced", []bool{c.Paused != 0, c.session.conn.Account().Uploading()}, "[true false]")
			switch end {
			case "shutdown":
				s.broker.CloseConnections(broker.ErrShutdown, func(*broker.ConnInfo, string) bool { return true })
				c.wait(0)
				s.equal("closed", c.Closed, true)
				return
			case "alarm":
				c.session.peer.Pause(broker.PauseJournal)
			}
			s.setQuota(kafkaquota.Produce, 1e9)
			pass(recheckInterval, c)
			c.session.peer.Resume(broker.PauseJournal)
			c.wait(0)
			s.equal("pauses after the quota was raised", c.Paused, 0)
			c.write(frame[3000:])
			s.equal("records", s.stored(), 2)
		})
	}
}

func TestFullSpacePostponesOnlyItsBatches(t *testing.T) {
	for limit, outside := range map[string]int{quota.MaxBytes: postponedCode, quota.PrefixBytes + "t": 0} {
		play(t, func(s *scene) {
			s.setLimit(limit, 10_000)
			s.createWide(1).call(sized(20_000, 1))
			c, silent := s.dial(), s.dial()
			both := sized(1, 1)
			both.Topics = append(both.Topics, kmsg.ProduceRequestTopic{Topic: "wide", Partitions: both.Topics[0].Partitions})
			topics := c.callWithin(0, both).(*kmsg.ProduceResponse).Topics
			s.equal("codes", []int16{topics[0].Partitions[0].ErrorCode, topics[1].Partitions[0].ErrorCode}, []int{postponedCode, outside})
			s.equal("message", *topics[0].Partitions[0].ErrorMessage, c.session.conn.BlockedBy())
			s.equal("commit", c.call(commit()).(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode, 0)
			s.equal("fetched", len(c.call(fetchFrom(0, 0)).(*kmsg.FetchResponse).Topics[0].Partitions[0].RecordBatches) > 20_000, true)
			silent.send(sized(1, 0), sized(1, 0))
			pass(time.Minute, c, silent)
			s.equal("records, and the state with acks=0", []any{s.stored(), silent.Closed, strings.Contains(silent.session.conn.BlockedBy(), limit)}, "[1 false true]")

			s.setLimit(limit, 1<<20)
			pass(time.Second, c, silent)
			s.equal("the retry", c.produced(both), "[0 0]")
			s.equal("records, pauses and reason", []any{s.stored(), silent.Paused, c.session.conn.BlockedBy()}, "[4 0 ]")
		})
	}
}

func TestBatchesInFlightDoNotOvertakeAPostponedOne(t *testing.T) {
	for gap, number := range map[time.Duration]func(*kmsg.RecordBatch, int32){
		10 * time.Second: func(b *kmsg.RecordBatch, n int32) { b.ProducerID, b.ProducerEpoch, b.FirstSequence = 7, 0, n },
		time.Second:      func(b *kmsg.RecordBatch, n int32) { b.FirstTimestamp = int64(n) },
		retryGap / 2:     func(*kmsg.RecordBatch, int32) {},
	} {
		play(t, func(s *scene) {
			c := s.dial()
			send := func(sequence int32) int {
				b := kafkatest.Unsealed(0, kafkatest.Values("v")...)
				number(&b, sequence)
				return c.produced(produce(kafkatest.Encode(b)))[0]
			}
			s.setLimit(quota.MaxBytes, 0)
			s.equal("at the limit", send(0), postponedCode)
			s.setLimit(quota.MaxBytes, -1)
			for sequence := range int32(4) {
				c.wait(gap)
				s.equal("in flight", send(1+sequence), postponedCode)
			}
			c.wait(retryGap)
			s.equal("retries and records", []int{send(0), send(1), s.stored()}, "[0 0 2]")
		})
	}
}

func TestConsumerQuotaKeepsTheFetchSession(t *testing.T) {
	play(t, func(s *scene) {
		c := s.createWide(1)
		for range 3 {
			c.produceTo(0, kafkatest.Batch(0, kmsg.Record{Value: make([]byte, 21_000)}))
		}
		s.setQuota(kafkaquota.Fetch, 1000)
		s.equal("one batch exceeds the quota", c.fetch(at{0: 0}), "0:1")
		early := c.callWithin(maxFetchHold, c.request(at{0: 1})).(*kmsg.FetchResponse)
		c.epoch++
		s.equal("topics, throttle and session", []any{len(early.Topics), early.ThrottleMillis / 1000, early.SessionID}, []any{0, 14, c.id})
		other := s.dial()
		s.equal("producers", other.produced(sized(100_000, 1)), "[0 0]")
		old := fetchFrom(0, 0)
		old.Version = 4
		other.callWithin(maxFetchHold, old) // it waits only for its own debt
		p := other.callWithin(maxFetchHold, old).(*kmsg.FetchResponse).Topics[0].Partitions[0]
		s.equal("another connection", []any{p.ErrorCode, len(p.RecordBatches), p.HighWatermark}, "[0 0 1]")
		c.wait(23 * time.Second) // both repay their debts at half the rate
		s.equal("a request just before its turn", c.fetch(nil), "0:1")
	})
}

func TestOnlyAdministratorsAlterQuotas(t *testing.T) {
	play(t, func(s *scene) {
		c := s.dial()
		alter := func(user string) int16 {
			return c.call(&kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{
				Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: &user}},
				Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: "producer_byte_rate", Value: 5}},
			}}}).(*kmsg.AlterClientQuotasResponse).Entries[0].ErrorCode
		}
		s.equal("administrator", []any{alter("guest"), alter("other"), s.broker.Usage().HasQuotas()}, "[0 0 true]")
		for tag, visible := range map[string]int{"monitoring": 2, "policymaker": 1} {
			s.broker.Users().SetTags("guest", tag)
			s.equal(tag+" alters", alter("third"), wire.ClusterAuthorizationFailed)
			s.equal(tag+" sees", len(c.call(&kmsg.DescribeClientQuotasRequest{}).(*kmsg.DescribeClientQuotasResponse).Entries), visible)
		}
		s.equal("audit lines", strings.Count(s.audit.String(), "action=quota.alter"), 2)
	})
}

func TestObjectLimitsRefuseTopics(t *testing.T) {
	for _, limit := range []string{quota.MaxBindings, quota.MaxExchanges} {
		play(t, func(s *scene) {
			s.setLimit(limit, 0)
			c := s.dial()
			create := &kmsg.CreateTopicsRequest{Version: 7, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "new", NumPartitions: 2, ReplicationFactor: -1}}}
			created := c.call(create).(*kmsg.CreateTopicsResponse).Topics[0]
			grow := &kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "t", Count: 2}}}
			grown := c.call(grow).(*kmsg.CreatePartitionsResponse).Topics[0]
			s.equal(limit, []int16{created.ErrorCode, grown.ErrorCode}, []int{wire.PolicyViolation, wire.PolicyViolation})
			s.equal("the message names "+limit, strings.Contains(*created.ErrorMessage, limit), true)
		})
	}
}
