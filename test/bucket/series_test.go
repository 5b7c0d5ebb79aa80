package bucket_test

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/firemq/firemq/internal/bucket"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// tieredOptions is backedUp with a listener for every protocol that reads streams.
func tieredOptions(t testing.TB, c bucket.Config, flags ...string) brokertest.Options {
	o := backedUp(t, c, "100ms")
	o.Flags = append(o.Flags, flags...)
	o.Listeners = []string{"kafka", "stomp", "stream"}
	o.KeepPorts = true
	return o
}

// bounded ends with the test, or after must.Timeout.
func bounded(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), must.Timeout)
	t.Cleanup(cancel)
	return ctx
}

// series is a stream in which each body follows from the stream's name and the offset. The programs in
// java/ and python/ have the same rule.
type series struct {
	name string
	size int // of a body; a multiple of 32
}

func (s series) body(offset int) []byte {
	return bytes.Repeat(fmt.Appendf(nil, "%-20s%12d", s.name, offset), s.size/32)
}

func (s series) path() string { return "/api/queues/%2F/" + s.name }

// declare creates a stream that offloads every closed segment.
func (s series) declare(t testing.TB, b *brokertest.Broker, segmentBytes int) {
	arguments := map[string]any{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": segmentBytes, "x-local-retention-bytes": 1}
	b.API.Call(t, "PUT", s.path(), map[string]any{"durable": true, "arguments": arguments})
}

// createTopic is declare for a Kafka topic, and returns its partitions.
func (s series) createTopic(t *testing.T, b *brokertest.Broker, partitions, segmentBytes int) (all []series) {
	settings := map[string]*string{
		"remote.storage.enable": new("true"), "local.retention.bytes": new("1"), "segment.bytes": new(fmt.Sprint(segmentBytes)),
	}
	client := kafkaClient(t, b)
	defer client.Close()
	must.Get(kadm.NewClient(client).CreateTopic(bounded(t), int32(partitions), -1, settings, s.name))(t)
	if partitions == 1 {
		return []series{s}
	}
	for i := range partitions {
		all = append(all, series{fmt.Sprint(s.name, "-", i), s.size})
	}
	return all
}

// publish appends the offsets before to, and waits for their confirms.
func (s series) publish(ctx context.Context, ch *amqp.Channel, from, to int) error {
	if err := ch.Confirm(false); err != nil {
		return err
	}
	for from < to {
		var confirms []*amqp.DeferredConfirmation
		for ; from < to && len(confirms) < batch; from++ {
			confirm, err := ch.PublishWithDeferredConfirm("", s.name, false, false, amqp.Publishing{Body: s.body(from)})
			if err != nil {
				return err
			}
			confirms = append(confirms, confirm)
		}
		for _, confirm := range confirms {
			if acked, err := confirm.WaitContext(ctx); !acked {
				return fmt.Errorf("a message before offset %d of %s was not confirmed (%v)", from, s.name, err)
			}
		}
	}
	return nil
}

func (s series) fill(t testing.TB, b *brokertest.Broker, from, to int) {
	t.Helper()
	must.Succeed(t, s.publish(bounded(t), channel(t, b), from, to))
}

// want checks that a consumer's next messages are the offsets before to.
func (s series) want(t testing.TB, next cursor, from, to int) {
	t.Helper()
	for n := from; n < to; n++ {
		offset, body := next()
		if offset != n || !bytes.Equal(body, s.body(n)) {
			t.Fatalf("got offset %d with %d bytes, %.32q, want offset %d of %s", offset, len(body), body, n, s.name)
		}
	}
}

type tieredState struct {
	Messages          int
	Segments          int
	OffloadedSegments int   `json:"offloaded_segments"`
	FirstLocal        int   `json:"first_local_offset"`
	ColdReadBytes     int64 `json:"cold_read_bytes"`
}

func (s series) state(t testing.TB, b *brokertest.Broker) (state tieredState) {
	t.Helper()
	b.API.Get(t, s.path(), &state)
	return state
}

// awaitOffloaded waits until only the open segment is local, and returns its first offset.
func (s series) awaitOffloaded(t testing.TB, b *brokertest.Broker) int {
	t.Helper()
	var state tieredState
	must.Succeed(t, must.Poll(50*time.Millisecond, must.Timeout, func() error {
		state = s.state(t, b)
		if state.OffloadedSegments == 0 || state.OffloadedSegments != state.Segments-1 {
			return fmt.Errorf("%s has %+v, and the bucket %+v", s.name, state, status(t, b).Offload)
		}
		return nil
	}))
	return state.FirstLocal
}

func awaitWaitingReaders(t testing.TB, b *brokertest.Broker, count int) {
	t.Helper()
	must.Succeed(t, must.Poll(10*time.Millisecond, must.Timeout, func() error {
		if got := status(t, b).Offload.WaitingReaders; got != count {
			return fmt.Errorf("%d readers wait for the bucket, want %d", got, count)
		}
		return nil
	}))
}

// logOnFailure prints the output of the brokers' last processes.
func logOnFailure(t testing.TB, brokers ...*brokertest.Broker) {
	t.Cleanup(func() {
		for _, b := range brokers {
			if t.Failed() {
				t.Logf("broker %s:\n%s", b.Name, b.Output())
			}
		}
	})
}
