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
}

func (b *slowBucket) Get(_ context.Context, key string, offset, _ int64, read func(io.Reader) error) error {
	time.Sleep(30 * time.Millisecond) // the clock is fake
	if b.down.Load() {
		return errors.New("503")
	}
	return read(bytes.NewReader(b.objects[key][offset:]))
}

func (b *slowBucket) offloadAll(s *scene, disk vfs.FS) {
	streams := broker.StoredFiles(s.broker).Streams()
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

// The cache holds a fifth of the cold batches, and a slow client takes four in each fetch.
func TestColdPartitionsShareFetchesWithAHotOne(t *testing.T) {
	const partitions, hot, batchBytes = 100, 100, 10_000
	store := &slowBucket{objects: map[string][]byte{}}
	var tier *offload.Tier
	var disk vfs.FS
	open := func(t testing.TB, o broker.Options) *broker.Broker {
		disk = o.FS
		tier = offload.NewTier(offload.NewIndex(disk, ""), offload.Options{Store: store, CacheBytes: func() int64 { return 20 * batchBytes }})
		o.Offloading = broker.Offloading{Tier: tier, MayOffload: func() error { return nil }, RecordOffloaded: tier.Index.Add}
		return sessiontest.OpenBroker(t, o)
	}
	sessiontest.OnHeldDisk(t, open, func(t *testing.T, b *broker.Broker, _ *vfs.Gate) {
		s := &scene{TB: t, broker: b, hub: must.Get(OpenHub(b, slog.New(slog.DiscardHandler), 0))(t)}
		t.Cleanup(s.hub.Close)
		c := s.createWide(partitions+1,
			kmsg.CreateTopicsRequestTopicConfig{Name: "remote.storage.enable", Value: new("true")},
			kmsg.CreateTopicsRequestTopicConfig{Name: "segment.ms", Value: new("1")})
		for i := range int32(partitions) {
			c.produceTo(i, kafkatest.Batch(0, kafkatest.Values(strings.Repeat("v", batchBytes))...))
		}
		c.wait(2 * time.Second)
		store.offloadAll(s, disk)
		s.equal("offloaded segments", tier.Status().Segments, partitions)
		c.maxBytes = 4*batchBytes + 1000

		store.down.Store(true)
		c.fetch(firstOffsets(partitions + 1))
		c.produceTo(hot, one(0))
		s.equal("while the bucket fails", c.fetch(nil), "100:1")
		s.equal("errors of a search by time", searchErrors(c, partitions), map[int16]int{wire.StorageError: partitions})

		store.down.Store(false)
		c.wait(5 * time.Second)
		next, moved := at{hot: 1}, at{hot: 1}
		for round := int64(1); len(next) <= partitions; round++ {
			c.produceTo(hot, one(0))
			response := c.fetch(moved)
			moved = at{}
			for part := range strings.FieldsSeq(response) {
				var index, batches int32
				must.Get(fmt.Sscanf(part, "%d:%d", &index, &batches))(t)
				if batches > 0 {
					next[index] += int64(batches)
					moved[index] = next[index]
				}
			}
			if status := tier.Status(); round-next[hot] > 5 || round > partitions || status.CacheBytes > status.CacheLimit {
				t.Fatalf("after %d fetches, %d partitions are served, the hot one up to %d, with %+v", round, len(next), next[hot], status)
			}
		}
		s.equal("downloaded bytes", tier.Status().DownloadedBytes, tier.Status().Bytes)
		s.equal("errors of a search by time", searchErrors(c, partitions), map[int16]int{0: partitions})
		synctest.Wait()
	})
}

func searchErrors(c *consumer, partitions int32) map[int16]int {
	topic := kmsg.ListOffsetsRequestTopic{Topic: "wide"}
	for i := range partitions {
		topic.Partitions = append(topic.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: i})
	}
	codes := map[int16]int{}
	response := c.call(&kmsg.ListOffsetsRequest{Version: 7, Topics: []kmsg.ListOffsetsRequestTopic{topic}})
	for _, p := range response.(*kmsg.ListOffsetsResponse).Topics[0].Partitions {
		codes[p.ErrorCode]++
	}
	return codes
}
