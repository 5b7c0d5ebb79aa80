package kafka

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/test/internal/brokertest"
)

var kills = flag.Int("kills", 3, "number of kills in TestKill, TestFailover and the exactly-once tests")

// writer is an idempotent producer of one partition. Each record's value is its expected offset.
type writer struct {
	*scene
	partition int32
	producer  *kgo.Client
	sent      int64 // owned by produceUntil
	acked     atomic.Int64
	commits   map[string]int64 // last acknowledged offset by group; owned by commitUntil
}

// quickRetries shortens the client's pauses, which would otherwise dominate the tests.
var quickRetries = []kgo.Opt{
	kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }),
	kgo.MetadataMinAge(50 * time.Millisecond),
}

// newWriters creates a topic with one partition and one writer for each bootstrap address.
func newWriters(t *testing.T, addrs ...string) (writers []*writer) {
	newScene(t, addrs[0], "ledger").create(len(addrs), "segment.bytes=1048576")
	for i, addr := range addrs {
		w := &writer{scene: newScene(t, addr, "ledger"), partition: int32(i), commits: map[string]int64{}}
		w.ctx = t.Context() // a campaign outlasts a scene's deadline
		w.producer = w.client(append(quickRetries,
			kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.StopProducerOnDataLossDetected(),
			kgo.MaxBufferedRecords(200), kgo.ProducerBatchMaxBytes(1024), kgo.ProducerLinger(0))...)
		w.admin = kadm.NewClient(w.producer)
		writers = append(writers, w)
	}
	return writers
}

func (w *writer) produceUntil(stop context.Context) {
	for ; stop.Err() == nil; w.sent++ {
		want := w.sent
		record := &kgo.Record{Partition: w.partition, Value: fmt.Append(nil, want)}
		w.producer.Produce(w.ctx, record, func(r *kgo.Record, err error) {
			if w.ctx.Err() == nil && !w.Failed() && (err != nil || r.Offset != want) {
				w.Errorf("partition %d: record %d got offset %d, error %v", w.partition, want, r.Offset, err)
			}
			w.acked.Add(1)
		})
	}
}

// commitUntil uses a new group in each round, so that a later commit cannot hide a lost one.
func (w *writer) commitUntil(stop context.Context, group string, committed *atomic.Bool) {
	for offset := int64(1); stop.Err() == nil; offset++ {
		err := w.admin.CommitAllOffsets(stop, group, offsetOf(w.name, w.partition, offset))
		if err == nil {
			w.commits[group] = offset
			committed.Store(true)
		}
	}
}

// survive calls kill while all writers have requests in flight, and then calls restart.
func survive(writers []*writer, round int, kill, restart func()) {
	s := writers[0].scene
	rng := rand.New(rand.NewPCG(seeded.Seed(s), uint64(round)))
	stop, cancel := context.WithCancel(s.ctx)
	defer cancel()
	var wg sync.WaitGroup
	for _, w := range writers {
		var committed atomic.Bool
		target := w.acked.Load() + 1 + rng.Int64N(2000)
		wg.Go(func() { w.produceUntil(stop) })
		wg.Go(func() { w.commitUntil(stop, fmt.Sprint("round-", round), &committed) })
		s.await("progress", true, func() any { return w.acked.Load() >= target && committed.Load() })
	}
	kill()
	cancel()
	restart()
	done := make(chan struct{})
	go func() {
		wg.Wait()
		close(done)
	}()
	receive(s, "the writers", done)
	for _, w := range writers {
		s.await("acknowledged records", w.sent, func() any { return w.acked.Load() })
	}
}

func verify(writers []*writer) {
	var ends []int64
	for _, w := range writers {
		ends = append(ends, w.sent)
		for i, r := range w.read(w.partition, 0, int(w.sent), quickRetries...) {
			if r.Offset != int64(i) || string(r.Value) != strconv.Itoa(i) {
				w.Fatalf("partition %d: record %d is %q at offset %d", w.partition, i, r.Value, r.Offset)
			}
		}
		for group, want := range w.commits {
			got := w.committed(group)[w.partition]
			if got < want {
				w.Errorf("%s, partition %d: got offset %d, want at least %d", group, w.partition, got, want)
			}
		}
	}
	writers[0].awaitEnds(ends...)
}

func TestKill(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	writers := newWriters(t, n.Addr("kafka"), n.Addr("kafka"))
	for round := range *kills {
		survive(writers, round, n.Kill, func() { n.Start(t) })
	}
	verify(writers)
}

// A kill under load only sometimes loses a response, so this test repeats a batch on purpose.
func TestRetryAfterRestart(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	s := newScene(t, n.Addr("kafka"), "events")
	s.create(1)
	retryAcross(s, n.Kill, func() { n.Start(t) })
	retryAcross(s, func() { n.Stop(t) }, func() { n.Start(t) })
}

// retryAcross checks that the state of a producer of partition 0 outlives a broker process.
func retryAcross(s *scene, kill, restart func()) {
	c := s.dial()
	id := c.newProducerID()
	produce := func(sequence int32) kmsg.ProduceResponseTopicPartition {
		return c.produce(produceRequest(s.name, 0, sequenced(id, 0, sequence, "a b")))
	}
	first := produce(0)
	s.wantCode("first batch", first.ErrorCode, nil)
	s.wantCode("second batch", produce(2).ErrorCode, nil)
	kill()
	restart()
	c = s.dial()
	s.equal("a producer ID is reused", c.newProducerID() == id, false)
	s.wantCode("gap", produce(5).ErrorCode, kerr.OutOfOrderSequenceNumber)
	for _, sequence := range []int32{0, 2, 4} {
		s.equal("offset of the batch", produce(sequence).BaseOffset, first.BaseOffset+int64(sequence))
	}
}

func TestBackupAndRestore(t *testing.T) {
	t.Parallel()
	original := startFireMQ(t)
	restored := newNode(t)
	ids := map[int]kadm.TopicID{}
	for _, partitions := range []int{1, 3} {
		s := newScene(t, original.Addr("kafka"), fmt.Sprint("events", partitions))
		s.create(partitions, "retention.ms=3600000")
		s.produce(int32(partitions-1), "a b c")
		s.commit(2)
		ids[partitions] = s.describe().ID
	}
	archive := filepath.Join(t.TempDir(), "backup.tar")
	for _, args := range [][]string{
		{"ctl", "backup", archive, "--data", original.Options.Data},
		{"restore", archive, "--data", restored.Options.Data},
	} {
		result := brokertest.Run(t, "", nil, args...)
		if result.Code != 0 {
			t.Fatalf("firemq %v: %+v", args, result)
		}
	}
	restored.Start(t)
	for partitions, id := range ids {
		s := newScene(t, restored.Addr("kafka"), fmt.Sprint("events", partitions))
		topic := s.describe()
		s.equal("ID and partitions", []any{topic.ID, len(topic.Partitions)}, []any{id, partitions})
		s.awaitConfigs("retention.ms=3600000")
		s.equal("committed offsets", s.committed(s.name), "map[0:2]")
		s.produce(int32(partitions-1), "d")
		s.equal("values", values(s.read(int32(partitions-1), 0, 4)), "a b c d")
	}
}
