package bucket_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/bucket/buckettest"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestTieredThousandColdPartitions(t *testing.T) {
	const (
		size, count = 32 << 10, 40 // each partition has a closed segment of 1 MiB
		cache       = 8 << 20
		// A block of 256 KiB for each partition would take more than twice this much.
		maxGrowth = cache + 100<<20
	)
	server, store := listen(t)
	server.SetSpeed(0, 1<<30)
	b := brokertest.Start(t, tieredOptions(t, store, "--bucket-interval=10s", fmt.Sprint("--bucket-cache=", cache)))
	logOnFailure(t, b)
	hot := series{"hot", 32}
	hot.declare(t, b, 1<<20)
	cold := series{"cold", size}.createTopic(t, b, 1000, 1<<20)
	producer := kafkaClient(t, b, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerBatchMaxBytes(5*size), kgo.MaxBufferedBytes(16<<20))
	produced := kgo.AbortingFirstErrPromise(producer)
	epoch := time.Now().UnixMilli()
	for i, p := range cold {
		for n := range count {
			r := &kgo.Record{Topic: "cold", Partition: int32(i), Value: p.body(n), Timestamp: time.UnixMilli(epoch + int64(n))}
			producer.Produce(t.Context(), r, produced.Promise())
		}
	}
	must.Succeed(t, produced.Err())
	var local []int
	coldRecords := 0
	for i, p := range cold {
		local = append(local, p.awaitOffloaded(t, b))
		coldRecords += local[i]
	}
	b.Stop(t) // resets the peak of its memory
	b.Start(t)
	syncPoint(t, b)
	server.SetSpeed(buckettest.TypicalLatency, buckettest.TypicalRate)

	// The hot partition gets its next record whenever the consumer has the last one.
	ch := channel(t, b)
	must.Succeed(t, hot.publish(bounded(t), ch, 0, 1))
	idle, before, began := b.PeakResident(t), server.Stats(), time.Now()
	consumer := kafkaClient(t, b, kgo.ConsumeTopics("cold", hot.name))
	next := make([]int, len(cold))
	var hotRecords, sinceHot, longestGap int // the last two count offloaded records
	for remaining := len(cold) * count; remaining > 0; {
		fetches := consumer.PollFetches(bounded(t))
		must.Succeed(t, fetches.Err())
		for r := range fetches.RecordsAll() {
			received := func() (int, []byte) { return int(r.Offset), r.Value }
			if r.Topic == hot.name {
				hot.want(t, received, hotRecords, hotRecords+1)
				hotRecords++
				sinceHot = 0
				must.Succeed(t, hot.publish(bounded(t), ch, hotRecords, hotRecords+1))
				continue
			}
			cold[r.Partition].want(t, received, next[r.Partition], next[r.Partition]+1)
			next[r.Partition]++
			remaining--
			if int(r.Offset) < local[r.Partition] {
				sinceHot++
				longestGap = max(longestGap, sinceHot)
			}
		}
	}
	after, growth := server.Stats(), b.PeakResident(t)-idle
	t.Logf("read %d MiB of offloaded records in %s with %d requests, and %.2f bytes downloaded per byte read", coldRecords*size>>20,
		time.Since(began).Round(time.Second), after.Gets-before.Gets, float64(after.Downloaded-before.Downloaded)/float64(coldRecords*size))
	t.Logf("%d hot records, each after at most %d MiB of those; memory grew by %d MiB", hotRecords, longestGap*size>>20, growth>>20)
	if longestGap > coldRecords/4 {
		t.Error("the hot partition has waited for the cold ones")
	}
	if growth > maxGrowth {
		t.Errorf("memory grew by more than %d MiB", maxGrowth>>20)
	}
	wantOffsetsAt(t, b, len(cold), epoch+count/2, count/2)
}

// wantOffsetsAt searches all partitions by time. Like Kafka's Java client, it waits 30 s for a response, and
// asks again for the partitions with a retriable error.
func wantOffsetsAt(t *testing.T, b *brokertest.Broker, partitions int, timestamp, want int64) {
	search := func(partition int32) kmsg.ListOffsetsRequestTopicPartition {
		return kmsg.ListOffsetsRequestTopicPartition{Partition: partition, CurrentLeaderEpoch: -1, Timestamp: timestamp}
	}
	var remaining []kmsg.ListOffsetsRequestTopicPartition
	for i := range int32(partitions) {
		remaining = append(remaining, search(i))
	}
	broker := kafkaClient(t, b, kgo.RequestTimeoutOverhead(30*time.Second)).SeedBrokers()[0]
	for began := time.Now(); len(remaining) > 0; {
		asked := remaining
		remaining = nil
		request := &kmsg.ListOffsetsRequest{ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: "cold", Partitions: asked}}}
		results := must.Get(request.RequestWith(t.Context(), broker))(t).Topics[0].Partitions
		for _, p := range results {
			err := kerr.ErrorForCode(p.ErrorCode)
			if kerr.IsRetriable(err) {
				remaining = append(remaining, search(p.Partition))
			} else if err != nil || p.Offset != want {
				t.Fatalf("ListOffsets returns %+v, want offset %d", p, want)
			}
		}
		if len(results) != len(asked) || len(remaining) == len(asked) {
			t.Fatalf("ListOffsets for %d partitions has %d results, and %d are errors", len(asked), len(results), len(remaining))
		}
		t.Logf("the search by time has %d partitions left after %s", len(remaining), time.Since(began).Round(time.Second))
	}
}
