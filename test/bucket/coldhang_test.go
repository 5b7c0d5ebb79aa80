package bucket_test

import (
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/bucket/buckettest"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// hungCount is the number of messages in each stream of startHung.
const hungCount = 90

// startHung returns a broker whose store hangs after it has offloaded most of the streams.
func startHung(t *testing.T, streams ...series) (*buckettest.Server, *brokertest.Broker) {
	server, store := listen(t)
	b := brokertest.Start(t, tieredOptions(t, store))
	logOnFailure(t, b)
	t.Cleanup(func() { server.SetFault(buckettest.Healthy) }) // for the last restore point
	for _, s := range streams {
		s.declare(t, b, 25*s.size)
		s.fill(t, b, 0, hungCount)
	}
	for _, s := range streams {
		s.awaitOffloaded(t, b)
	}
	server.SetFault(buckettest.Hang)
	return server, b
}

func TestHotTrafficBesideHungColdReads(t *testing.T) {
	t.Parallel()
	events, old := series{"events", 8000}, series{"old", 8000}
	server, b := startHung(t, events, old)
	local, end := events.state(t, b).FirstLocal, hungCount
	// The cold consumers outnumber the broker's read slots.
	serveHot := func(t *testing.T) (cold []cursor) {
		// One fetch of this client names a cold and a hot partition.
		both := map[string]map[int32]kgo.Offset{old.name: {0: kgo.NewOffset().At(0)}, events.name: {0: kgo.NewOffset().At(int64(local))}}
		hot := []cursor{polling(t, kafkaClient(t, b, kgo.ConsumePartitions(both)))}
		for _, subscribe := range protocols {
			cold = append(cold, subscribe(t, b, events.name, origin{}))
		}
		awaitWaitingReaders(t, b, len(cold)+1)
		for _, subscribe := range protocols {
			hot = append(hot, subscribe(t, b, events.name, origin{offset: int64(local)}))
		}
		events.fill(t, b, end, end+hungCount)
		end += hungCount
		for _, next := range append(hot, overHTTP(t, b, events.name, origin{offset: int64(local)})) {
			events.want(t, next, local, end)
		}
		return cold
	}

	var searches sync.WaitGroup
	t.Run("until a stop", func(t *testing.T) {
		cold := serveHot(t)
		admin := kadm.NewClient(kafkaClient(t, b))
		searches.Go(func() { admin.ListOffsetsAfterMilli(t.Context(), 1, old.name) })
		searches.Go(func() { b.API.Request("GET", old.path()+"/messages", nil) })
		awaitWaitingReaders(t, b, len(cold)+3)
		b.Stop(t)
		wantNoTimeout(t, b)
		if strings.Contains(b.Output(), "timeout after") {
			t.Error("the stop has waited for a search")
		}
	})
	searches.Wait()
	b.Start(t)
	cold := serveHot(t)
	wantNoTimeout(t, b)
	server.SetFault(buckettest.Healthy)
	for _, next := range cold {
		events.want(t, next, 0, end)
	}
}

// As with local files, Kafka reports the removed offset, and the other protocols continue at the oldest.
func TestRemovalPassesHungColdReads(t *testing.T) {
	t.Parallel()
	limited, aged, trimmed, deleted := series{"limited", 8000}, series{"aged", 8000}, series{"trimmed", 8000}, series{"deleted", 8000}
	_, b := startHung(t, limited, aged, trimmed, deleted)
	byPolicy := func(key string, value any) func(*testing.T, series, int) int {
		return func(t *testing.T, s series, local int) int {
			b.API.Call(t, "PUT", "/api/policies/%2F/"+s.name, map[string]any{"pattern": s.name, "definition": map[string]any{key: value}})
			return local
		}
	}
	for s, remove := range map[series]func(t *testing.T, s series, local int) (first int){
		limited: byPolicy("max-length-bytes", 1),
		aged:    byPolicy("max-age", "1s"),
		trimmed: func(t *testing.T, s series, _ int) int {
			before := kadm.Offsets{s.name: {0: {At: hungCount - 1}}}
			must.Succeed(t, must.Get(kadm.NewClient(kafkaClient(t, b)).DeleteRecords(bounded(t), before))(t).Error())
			return hungCount - 1
		},
	} {
		t.Run(s.name, func(t *testing.T) {
			var cold []cursor
			for _, subscribe := range []subscriber{overAMQP, overAMQP10, overSTOMP, overFMQ1, overStream} {
				cold = append(cold, subscribe(t, b, s.name, origin{}))
			}
			wantFetchError := fetchAt(t, b, s.name, 0)
			awaitWaitingReaders(t, b, len(cold)+1)
			first := remove(t, s, s.state(t, b).FirstLocal)
			wantFetchError(kerr.OffsetOutOfRange)
			for _, next := range cold {
				s.want(t, next, first, hungCount)
			}
			awaitWaitingReaders(t, b, 0)
		})
	}

	ch := channel(t, b)
	cancelled := ch.NotifyCancel(make(chan string, 1))
	onChannel(t, ch, deleted.name, amqp.Table{"x-stream-offset": "first"})
	wantFetchError := fetchAt(t, b, deleted.name, 0)
	awaitWaitingReaders(t, b, 2)
	b.API.Call(t, "DELETE", deleted.path(), nil)
	wantFetchError(kerr.UnknownTopicOrPartition)
	if must.Receive(t, cancelled) == "" {
		t.Error("the channel was closed without basic.cancel")
	}
	awaitWaitingReaders(t, b, 0)
	b.API.Call(t, "POST", "/api/trash/%2F/empty", `{"all": true}`)
	must.Eventually(t, "no segment is offloaded", func() bool { return status(t, b).Offload.Segments == 0 })
	wantNoTimeout(t, b)
}

// fetchAt sends one fetch for an offset. Its wait outlasts the bucket client's timeouts, so
// wantNoTimeout detects a lost wake-up.
func fetchAt(t *testing.T, b *brokertest.Broker, topic string, offset int64) (wantError func(error)) {
	partition := kmsg.NewFetchRequestTopicPartition()
	partition.FetchOffset = offset
	partition.PartitionMaxBytes = 1 << 20
	request := kmsg.NewPtrFetchRequest()
	request.MinBytes, request.MaxWaitMillis = 1, int32(time.Minute.Milliseconds())
	client := kafkaClient(t, b)
	id := must.Get(kadm.NewClient(client).ListTopics(bounded(t), topic))(t)[topic].ID
	request.Topics = []kmsg.FetchRequestTopic{{TopicID: id, Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
	broker := client.SeedBrokers()[0]
	result := make(chan error, 1)
	go func() {
		response, err := request.RequestWith(t.Context(), broker)
		if err == nil {
			err = kerr.ErrorForCode(response.Topics[0].Partitions[0].ErrorCode)
		}
		result <- err
	}()
	return func(want error) {
		t.Helper()
		if got := must.Receive(t, result); got != want {
			t.Errorf("the fetch of %s returns %v, want %v", topic, got, want)
		}
	}
}
