package bucket_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/bucket/buckettest"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestDeletedStreamKeepsItsOffloadedSegments(t *testing.T) {
	t.Parallel()
	const count = 300 // two closed segments
	_, store := listen(t)
	events := series{"events", 8000}
	b := brokertest.Start(t, tieredOptions(t, store, tinyCache))
	logOnFailure(t, b)
	events.declare(t, b, 1<<20)
	events.fill(t, b, 0, count)
	events.awaitOffloaded(t, b)
	b.API.Call(t, "DELETE", "/api/queues/%2F/events", nil)
	syncPoint(t, b)
	b.Crash(t)
	syncPoint(t, b)
	for _, offset := range []string{"7", "last"} {
		page := b.API.Call(t, "GET", "/api/trash/%2F/messages?source=events&count=1&offset="+offset, nil)
		if !strings.Contains(page, `"sequence":`) || strings.Contains(page, `"sequence":0,`) {
			t.Errorf("the trash ignores the offset %s: %.500s", offset, page)
		}
	}
	if page := b.API.Call(t, "GET", "/api/trash/%2F/messages?source=events&count=1", nil); !strings.Contains(page, `"payload"`) {
		t.Errorf("the trash shows no offloaded message: %s", page)
	}
	b.API.Call(t, "POST", "/api/trash/%2F/restore", `{"source": "events"}`)
	browsed := events.state(t, b).ColdReadBytes
	events.want(t, overKafka(t, b, events.name, origin{}), 0, count)
	if events.state(t, b).ColdReadBytes == browsed {
		t.Error("the stream reports no cold read")
	}
}

// The trash keeps the segments, so their removal cannot be what ends the readers.
func TestDeletionEndsWaitingReaders(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"stream", "topic", "vhost"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			testDeletionEndsWaitingReaders(t, kind)
		})
	}
}

func testDeletionEndsWaitingReaders(t *testing.T, kind string) {
	events := series{"events", 8000}
	server, b := startHung(t, events)
	wantHotError := fetchAt(t, b, events.name, hungCount)
	wantColdError := fetchAt(t, b, events.name, 0)
	searched := searchByTime(t, b, events.name)
	consumers := []subscriber{overAMQP, overAMQP10, overSTOMP, overFMQ1, overStream}
	for _, subscribe := range consumers {
		subscribe(t, b, events.name, origin{})
	}
	queries := []string{"offset=first", "offset=last&count=90"}
	browsed := make(chan int, len(queries))
	for _, query := range queries {
		go func() {
			code, _ := b.API.Request("GET", events.path()+"/messages?"+query, nil)
			browsed <- code
		}()
	}
	awaitWaitingReaders(t, b, 2+len(consumers)+len(queries))

	switch kind {
	case "stream":
		b.API.Call(t, "DELETE", events.path(), nil)
	case "topic":
		must.Get(kadm.NewClient(kafkaClient(t, b)).DeleteTopic(bounded(t), events.name))(t)
	case "vhost":
		b.API.Call(t, "DELETE", "/api/vhosts/%2F", nil)
	}
	if kind != "vhost" { // whose connections may close before the responses
		wantHotError(kerr.UnknownTopicOrPartition)
		wantColdError(kerr.UnknownTopicOrPartition)
		if err := must.Receive(t, searched); err != kerr.UnknownTopicOrPartition {
			t.Errorf("the search by time returns %v", err)
		}
	}
	for range queries {
		if code := must.Receive(t, browsed); code != http.StatusNotFound {
			t.Errorf("the browser has the status %d, want 404", code)
		}
	}
	awaitWaitingReaders(t, b, 0)
	wantNoTimeout(t, b)

	server.SetFault(buckettest.Healthy)
	if kind == "vhost" {
		b.API.Call(t, "POST", "/api/trash/%2F/restore-vhost", `{}`)
	} else {
		b.API.Call(t, "POST", "/api/trash/%2F/restore", `{"source": "events"}`)
	}
	must.Succeed(t, must.Receive(t, searchByTime(t, b, events.name)))
	for _, subscribe := range append(consumers, overKafka, overHTTP) {
		events.want(t, subscribe(t, b, events.name, origin{}), 0, hungCount)
	}
}

// searchByTime sends one ListOffsets for the oldest record. An admin client would retry an error.
func searchByTime(t *testing.T, b *brokertest.Broker, topic string) <-chan error {
	partition := kmsg.NewListOffsetsRequestTopicPartition()
	partition.Timestamp = 1
	request := kmsg.NewPtrListOffsetsRequest()
	request.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{partition}}}
	broker := kafkaClient(t, b).SeedBrokers()[0]
	result := make(chan error, 1)
	go func() {
		response, err := request.RequestWith(t.Context(), broker)
		if err == nil {
			err = kerr.ErrorForCode(response.Topics[0].Partitions[0].ErrorCode)
		}
		result <- err
	}()
	return result
}
