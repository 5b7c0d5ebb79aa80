package kafka

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/internal/frames/kafka/kafkatest"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/offload"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/session/internal/sessiontest"
)

// slowBucket has an object for each offloaded segment.
type slowBucket struct {
	objects map[string][]byte
	down    atomic.Bool
	delay   time.Duration // beyond the usual latency
}

func (b *slowBucket) Get(_ context.Context, key string, offset, _ int64, read func(io.Reader) error) error {
	time.Sleep(30*time.Millisecond + b.delay) // the clock is fake
	if b.down.Load() {
		return errors.New("503")
	}
	return read(bytes.NewReader(b.objects[key][offset:]))
}

func (b *slowBucket) offloadAll(s *scene, disk vfs.FS) {
	streams := s.broker.StoredFiles().Streams()
	streams.FlushAll()
	time.Sleep(2 * time.Second) // the clock is fake
	var files []offload.File
	for _, name := range must.Get(streams.Due(1 << 30))(s).Names {
		key := fmt.Sprint(len(b.objects))
		b.objects[key] = must.Get(vfs.ReadFile(disk, "streams/"+name, 1<<20))(s)
		files = append(files, offload.File{Name: name, Extents: []offload.Extent{{Object: key, Length: int64(len(b.objects[key]))}}})
	}
	must.Succeed(s, streams.Offload(files))
}

// playCold offloads one batch in each partition of the topic "wide", which also has a last, empty
// partition. The cache holds 20 batches.
func playCold(t *testing.T, store *slowBucket, partitions int32, batchBytes int, test func(*scene, *consumer, *offload.Tier)) {
	store.objects = map[string][]byte{}
	var tier *offload.Tier
	var disk vfs.FS
	open := func(t testing.TB, o broker.Options) *broker.Broker {
		disk = o.FS
		tier = offload.NewTier(offload.NewIndex(disk, ""), offload.Options{Store: store, CacheBytes: func() int64 { return 20 * int64(batchBytes) }})
		o.Offloading = broker.Offloading{Tier: tier, MayOffload: func() error { return nil }, RecordOffloaded: tier.Index.Add}
		return sessiontest.OpenBroker(t, o)
	}
	sessiontest.OnHeldDisk(t, open, func(t *testing.T, b *broker.Broker, _ *vfs.Gate) {
		s := &scene{TB: t, broker: b, hub: must.Get(OpenHub(b, slog.New(slog.DiscardHandler), 0))(t)}
		t.Cleanup(s.hub.Close)
		c := s.createWide(partitions+1,
			kmsg.CreateTopicsRequestTopicConfig{Name: "remote.storage.enable", Value: new("true")},
			kmsg.CreateTopicsRequestTopicConfig{Name: "segment.ms", Value: new("1")})
		for i := range partitions {
			c.produceTo(i, kafkatest.Batch(0, kafkatest.Values(strings.Repeat("v", batchBytes))...))
		}
		c.wait(2 * time.Second)
		store.offloadAll(s, disk)
		s.equal("offloaded segments", tier.Status().Segments, partitions)
		test(s, c, tier)
		synctest.Wait()
	})
}

// A slow client takes four batches in each fetch.
func TestColdPartitionsShareFetchesWithAHotOne(t *testing.T) {
	const partitions, hot, batchBytes = 100, 100, 10_000
	store := new(slowBucket)
	playCold(t, store, partitions, batchBytes, func(s *scene, c *consumer, tier *offload.Tier) {
		c.maxBytes = 4*batchBytes + 1000

		store.down.Store(true)
		c.fetch(firstOffsets(partitions + 1))
		c.produceTo(hot, one(0))
		s.equal("while the bucket fails", c.fetch(nil), "100:1")
		s.equal("errors of a search by time", searchErrors(c, partitions, time.Second), map[int16]int{wire.StorageError: partitions})

		store.down.Store(false)
		c.wait(5 * time.Second)
		next, moved := at{hot: 1}, at{hot: 1}
		for round := int64(1); len(next) <= partitions; round++ {
			c.produceTo(hot, one(0))
			response := c.fetch(moved)
			moved = at{}
			for part := range strings.FieldsSeq(response) {
				var index, batches int32
				must.Get(fmt.Sscanf(part, "%d:%d", &index, &batches))(s)
				if batches > 0 {
					next[index] += int64(batches)
					moved[index] = next[index]
				}
			}
			if status := tier.Status(); round-next[hot] > 5 || round > partitions || status.CacheBytes > status.CacheLimit {
				s.Fatalf("after %d fetches, %d partitions are served, the hot one up to %d, with %+v", round, len(next), next[hot], status)
			}
		}
		s.equal("downloaded bytes", tier.Status().DownloadedBytes, tier.Status().Bytes)
		s.equal("errors of a search by time", searchErrors(c, partitions, time.Second), map[int16]int{0: partitions})
	})
}

func TestRepeatedSearchByTimeCompletes(t *testing.T) {
	const partitions = 5 * maxColdPartitions
	store := &slowBucket{delay: maxColdSearchTime / 2} // each request gets two rounds of downloads
	playCold(t, store, partitions, 10_000, func(s *scene, c *consumer, _ *offload.Tier) {
		for _, rounds := range []int{3, 1, 0} {
			codes := searchErrors(c, partitions, maxColdSearchTime+time.Second)
			s.equal("partitions without a result", codes[wire.StorageError], rounds*maxColdPartitions)
		}
	})
}

func TestSearchReusesOnlyCorrectResults(t *testing.T) {
	play(t, func(s *scene) {
		c := s.dial()
		c.produceOne(one(0))
		c.produceOne(one(0))
		q, _ := s.broker.Queue("/", "t")
		search := func(timestamp, end, offset int64) timeSearch {
			return timeSearch{timestamp, end, &kmsg.ListOffsetsResponseTopicPartition{Offset: offset}}
		}
		const untouched = 9
		for name, test := range map[string]struct {
			earlier              timeSearch
			timestamp, end, want int64
		}{
			"later records":           {search(5, 1, 0), 5, 2, 0},
			"another time":            {search(5, 2, 0), 6, 2, untouched},
			"before the first offset": {search(5, 1, -1), 5, 2, untouched},
			"in an open transaction":  {search(5, 2, 1), 5, 1, untouched},
			"the highest time":        {search(highestTimestamp, 2, 1), highestTimestamp, 2, 1},
			"a former highest time":   {search(highestTimestamp, 1, 0), highestTimestamp, 2, untouched},
		} {
			repeated := search(test.timestamp, test.end, untouched)
			s.equal(name, partialSearch{q.Stream().ID(): test.earlier}.reuse(q, repeated), test.want != untouched)
			s.equal(name, repeated.result.Offset, test.want)
		}
	})
}

func TestLogDirsOmitOffloadedBytes(t *testing.T) {
	const batchBytes = 10_000
	playCold(t, new(slowBucket), 1, batchBytes, func(s *scene, c *consumer, _ *offload.Tier) {
		request := &kmsg.DescribeLogDirsRequest{Topics: []kmsg.DescribeLogDirsRequestTopic{{Topic: "wide", Partitions: []int32{0}}}}
		size := c.call(request).(*kmsg.DescribeLogDirsResponse).Dirs[0].Topics[0].Partitions[0].Size
		s.equal("the size includes the offloaded batch", size >= batchBytes, false)
	})
}

func TestOffsetsOfTieredStorage(t *testing.T) {
	playCold(t, new(slowBucket), 1, 10_000, func(s *scene, c *consumer, _ *offload.Tier) {
		for timestamp, want := range map[int64]string{earliest: "[0 0]", earliestLocal: "[1 0]", latestOffloaded: "[0 -1]", nextToOffload: "[1 0]"} {
			partitions := []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: timestamp}, {Partition: 1, Timestamp: timestamp}}
			request := &kmsg.ListOffsetsRequest{Version: 11, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: "wide", Partitions: partitions}}}
			found := c.call(request).(*kmsg.ListOffsetsResponse).Topics[0].Partitions
			s.equal(fmt.Sprint("an offloaded and an empty partition at ", timestamp), []int64{found[0].Offset, found[1].Offset}, want)
		}
	})
}

func searchErrors(c *consumer, partitions int32, timeout time.Duration) map[int16]int {
	topic := kmsg.ListOffsetsRequestTopic{Topic: "wide"}
	for i := range partitions {
		topic.Partitions = append(topic.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: i})
	}
	codes := map[int16]int{}
	response := c.callWithin(timeout, &kmsg.ListOffsetsRequest{Version: 7, Topics: []kmsg.ListOffsetsRequestTopic{topic}})
	for _, p := range response.(*kmsg.ListOffsetsResponse).Topics[0].Partitions {
		codes[p.ErrorCode]++
	}
	return codes
}
