package kafkagroup

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/internal/frames/kafka/kafkatest"
	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/internal/vfs"
)

const transactionTimeout = time.Minute

// writer is a transactional producer.
type writer struct {
	*scene
	id string
	Producer
	sequences map[string]int32
}

func (s *scene) succeed(e *kafka.Error) {
	s.Helper()
	if e != nil {
		s.Fatal(e)
	}
}

func (s *scene) writer(id string) *writer {
	s.Helper()
	p, e := s.InitProducer(id, transactionTimeout, noProducer)
	s.succeed(e)
	return &writer{s, id, p, map[string]int32{}}
}

func (s *scene) stream(name string) *broker.Queue {
	q, _ := s.broker.Queue("/", name)
	return q
}

func (s *scene) administer(do func(*broker.Conn)) {
	c, _ := s.broker.Administer("/")
	defer c.Close()
	do(c)
	c.EndTurn()
}

func (w *writer) add(stream string) {
	w.Helper()
	w.succeed(w.AddToTransaction(w.id, w.Producer, map[*broker.Queue]Partition{w.stream(stream): {stream, 0}}, "g"))
}

func (w *writer) send(stream, value string) (offset uint64, e *kafka.Error) {
	b := kafkatest.Unsealed(0, kafkatest.Values(value)...)
	b.Attributes, b.ProducerID, b.ProducerEpoch, b.FirstSequence = 1<<4, w.ID, w.Epoch, w.sequences[stream]
	checked, e := kafka.Check(kafkatest.Encode(b))
	w.succeed(e)
	w.sequences[stream]++
	w.administer(func(c *broker.Conn) {
		ch, _ := c.Open(1, nil)
		offset, e = w.Produce(w.id, ch, w.stream(stream), &checked)
	})
	return offset, e
}

func (w *writer) write(stream, value string) uint64 {
	w.Helper()
	w.add(stream)
	offset, e := w.send(stream, value)
	w.succeed(e)
	return offset
}

// sendOffset commits an offset of group "g" for the partition that has the writer's name.
func (w *writer) sendOffset(next int64) {
	w.Helper()
	w.succeed(w.AddToTransaction(w.id, w.Producer, nil, "g"))
	r := &kmsg.TxnOffsetCommitRequest{TransactionalID: w.id, ProducerID: w.ID, ProducerEpoch: w.Epoch, Group: "g", Generation: -1}
	w.succeed(w.CommitInTransaction(r, []Offset{{Partition: Partition{w.id, 0}, Stream: w.stream("t"), Next: next}}))
}

// readCommitted returns the values by offset. Kafka's readers and the others must agree.
func (s *scene) readCommitted(stream string) map[uint64]string {
	s.Helper()
	<-s.state.Settled()
	fetched, browsed := map[uint64]string{}, map[uint64]string{}
	cursor := s.stream(stream).NewKafkaCursor(func() {})
	defer cursor.Close()
	cursor.SetCommitted(true)
	offset, stable, _ := s.stream(stream).Stream().Offsets()
	for offset < stable {
		var records broker.KafkaRecords
		cursor.Seek(offset)
		_, err := cursor.ReadRecords(&records, 200, true, nil) // a few batches
		s.check(err)
		var p kmsg.FetchResponseTopicPartition
		for _, span := range records.Spans {
			p.RecordBatches = append(p.RecordBatches, span.B...)
		}
		for _, a := range records.Aborted {
			p.AbortedTransactions = append(p.AbortedTransactions, kmsg.FetchResponseTopicPartitionAbortedTransaction{ProducerID: a.Producer, FirstOffset: a.First})
		}
		records.Release()
		values, next := kafkatest.ReadCommitted(s, &p, int64(offset))
		s.equal("the fetch advances", uint64(next) > offset, true)
		for at, value := range values {
			fetched[uint64(at)] = value
		}
		offset = uint64(next)
	}
	s.administer(func(c *broker.Conn) {
		page, e := c.Browse(&broker.Browse{Queue: stream, From: broker.Before(broker.StageStored), Limit: math.MaxInt32}, func(m *broker.Browsed) bool {
			browsed[m.Seq] = string(m.Msg.Body())
			return true
		})
		s.equal("error and gaps of browsing", []any{e == nil, page.Stream.Gaps}, "[true []]")
	})
	s.equal("messages of other protocols", browsed, fetched)
	return fetched
}

func TestTransactionTimeout(t *testing.T) {
	for _, journal := range []string{inMemory, onDisk} {
		play(t, journal, func(s *scene) {
			w := s.writer("w")
			w.write("t", "committed")
			s.elapse(transactionTimeout / 2)
			s.succeed(s.EndTransaction(w.id, w.Producer, true))
			w.write("t", "late")
			w.sendOffset(1)
			s.elapse(transactionTimeout / 2)
			if journal == onDisk {
				s.crash()
			}
			s.elapse(transactionTimeout/2 - time.Millisecond)
			s.equal("open transactions before the timeout", len(s.Transactions(true)), 1)
			s.elapse(time.Millisecond)
			s.equal("open transactions", len(s.Transactions(true)), 0)
			s.equal("values", s.readCommitted("t"), "map[0:committed]")
			o, exists := s.Offset("g", Partition{"w", 0})
			s.equal("the offset exists or is unstable", exists || o.Unstable, false)
			s.equal("commit", s.EndTransaction(w.id, w.Producer, true), errFenced)
		})
	}
}

func TestPartitionDeletedDuringTransaction(t *testing.T) {
	play(t, onDisk, func(s *scene) {
		w := s.writer("w")
		w.write("t", "old")
		w.sendOffset(1)
		s.createStream()
		_, e := w.send("t", "new")
		s.equal("batch for the new stream", e, errNotAdded)
		s.writer("later") // the crash waits for its record, and so for the new stream
		s.crash()
		s.succeed(s.EndTransaction(w.id, w.Producer, true))
		s.equal("values and offsets", []any{s.readCommitted("t"), len(s.Offsets("g"))}, "[map[] 0]")
	})
}

func TestTransactionWithoutStateIsAborted(t *testing.T) {
	play(t, onDisk, func(s *scene) {
		s.writer("lost").write("t", "lost")
		w := s.writer("kept")
		w.write("t", "kept")
		s.forget(s.transactions.byID["lost"].record)
		s.crash()
		s.succeed(s.EndTransaction(w.id, w.Producer, true))
		s.equal("values", s.readCommitted("t"), "map[1:kept]")
	})
}

func TestLastEpochChangesTheProducerID(t *testing.T) {
	play(t, inMemory, func(s *scene) {
		first := s.writer("w").Producer
		s.transactions.byID["w"].producer.Epoch = math.MaxInt16 - 1
		last := Producer{first.ID, math.MaxInt16 - 1}
		next, e := s.InitProducer("w", time.Second, last)
		s.succeed(e)
		repeated, _ := s.InitProducer("w", time.Second, last)
		s.equal("new ID, epoch and repetition", []any{next.ID != first.ID, next.Epoch, repeated == next}, "[true 0 true]")
	})
}

func TestUnusedTransactionalIDsExpire(t *testing.T) {
	play(t, onDisk, func(s *scene) {
		s.writer("unused")
		later := func(d time.Duration) (int64, time.Time) { return s.broker.Now() + d.Milliseconds(), time.Now().Add(d) }
		s.expireTransactionalIDs(later(retention))
		now, _ := later(2 * retention)
		s.expireTransactionalIDs(now, time.Now())
		s.equal("IDs before the expiry, and after a step of the clock", len(s.Transactions(false)), 1)
		s.expireTransactionalIDs(later(2 * retention))
		s.equal("IDs, records and memory", []int{len(s.Transactions(false)), len(s.state.Records()), s.transactions.memory}, "[0 0 0]")
	})
}

func TestExpiryVisitsOnlyTheIDsThatAreDue(t *testing.T) {
	play(t, inMemory, func(s *scene) {
		const due = 2*expiryBatch + 1
		renewed, open := s.writer("renewed"), s.writer("open")
		open.add("t")
		for i := range due {
			s.writer(fmt.Sprint("due", i))
		}
		now, mono := s.broker.Now()+retention.Milliseconds()+1, time.Now().Add(retention+time.Millisecond)
		s.elapse(time.Second)
		s.writer(renewed.id)
		s.writer("recent")
		var removed []int
		for range 4 {
			removed = append(removed, s.expireSomeTransactionalIDs(now, mono))
		}
		s.equal("IDs per hold of the lock", removed, []int{expiryBatch, expiryBatch, 1, 0})
		s.equal("remaining IDs", slices.Sorted(maps.Keys(s.transactions.byID)), "[open recent renewed]")
		s.succeed(s.EndTransaction(open.id, open.Producer, true))
		s.expireTransactionalIDs(now+time.Minute.Milliseconds(), mono.Add(time.Minute))
		s.equal("IDs and memory in the end", []int{len(s.transactions.byID), s.transactions.memory}, "[0 0]")
	})
}

// ledger is what the clients of a simulation know at one time.
type ledger struct {
	work    []work
	first   map[string]uint64 // acknowledged start offset by stream
	trimmed map[string]uint64 // requested start offset
	stable  map[string]uint64
}

// work is one transaction. Its number is its index, and also the offset that it commits.
type work struct {
	writer                  string
	offsets                 map[string][]uint64 // by stream
	requested, acknowledged bool                // the commit
}

func (l *ledger) clone() ledger {
	c := ledger{slices.Clone(l.work), maps.Clone(l.first), maps.Clone(l.trimmed), maps.Clone(l.stable)}
	for i := range c.work {
		c.work[i].offsets = maps.Clone(c.work[i].offsets)
	}
	return c
}

// crashImage is the disk after a crash, and what the clients knew at that time.
type crashImage struct {
	disk  *vfs.Mem
	known ledger
}

var simulatedStreams = []string{"t", "u"}

// simulate interleaves the transactions of three writers, and saves a crash image at every write.
func (s *scene) simulate(rng *rand.Rand) []crashImage {
	var mu sync.Mutex // guards known and images
	known := ledger{first: map[string]uint64{}, trimmed: map[string]uint64{}, stable: map[string]uint64{}}
	learn := func(change func()) {
		mu.Lock()
		defer mu.Unlock()
		change()
	}
	s.administer(func(c *broker.Conn) { c.CreateStream("u", map[string]string{"stream-max-segment-size-bytes": "200"}) })
	writers, open := []*writer{s.writer("a"), s.writer("b"), s.writer("c")}, map[int]int{}
	<-s.state.Settled()
	var images []crashImage
	hook := func() {
		learn(func() { images = append(images, crashImage{s.disk.Crash(uint64(len(images))), known.clone()}) })
	}
	s.onWrite.Store(&hook)
	defer s.onWrite.Store(nil)
	for range 40 {
		i, stream := rng.IntN(len(writers)), simulatedStreams[rng.IntN(2)]
		w := writers[i]
		n, isOpen := open[i]
		switch step := rng.IntN(12); {
		case !isOpen || step < 4:
			if !isOpen {
				n, open[i] = len(known.work), len(known.work)
				learn(func() { known.work = append(known.work, work{writer: w.id, offsets: map[string][]uint64{}}) })
				w.sendOffset(int64(n))
			}
			offset := w.write(stream, fmt.Sprint(n))
			learn(func() { known.work[n].offsets[stream] = append(known.work[n].offsets[stream], offset) })
		case step < 8:
			learn(func() { known.work[n].requested = true })
			s.succeed(s.EndTransaction(w.id, w.Producer, true))
			<-s.state.Settled()
			learn(func() { known.work[n].acknowledged = true })
			delete(open, i)
		case step == 8:
			s.succeed(s.EndTransaction(w.id, w.Producer, false))
			delete(open, i)
		case step == 9:
			writers[i] = s.writer(w.id)
			_, e := w.send(stream, "fenced")
			s.equal("batch of a fenced writer", e.Code, kafka.InvalidProducerEpoch)
			delete(open, i)
		case step == 10:
			_, stable, _ := s.stream(stream).Stream().Offsets()
			learn(func() { known.trimmed[stream] = max(known.trimmed[stream], stable/2) })
			s.administer(func(c *broker.Conn) { c.TrimStream(s.stream(stream), stable/2) })
		default:
			s.elapse(time.Second) // segments are written and removed
		}
		first, stable, _ := s.stream(stream).Stream().Offsets()
		s.equal("the offsets have not decreased", first >= known.first[stream] && stable >= known.stable[stream], true)
		learn(func() { known.first[stream], known.stable[stream] = first, stable })
	}
	mu.Lock()
	defer mu.Unlock()
	return slices.Clone(images) // a background write can still be in the hook
}

// verify compares a restarted broker with what its clients knew at the crash.
func (s *scene) verify(known ledger) {
	for _, stream := range simulatedStreams {
		first, stable, _ := s.stream(stream).Stream().Offsets()
		if first < known.first[stream] || first > known.trimmed[stream] || stable < known.stable[stream] {
			s.Fatalf("%s starts at %d and is stable at %d, with %+v", stream, first, stable, known)
		}
	}
	s.elapse(transactionTimeout)
	<-s.state.Settled()
	for _, stream := range simulatedStreams {
		first, stable, next := s.stream(stream).Stream().Offsets()
		s.equal("stable offset after the timeout", stable, next)
		want := map[uint64]string{}
		for n, w := range known.work {
			committed := s.decided(known, n)
			if committed && !w.requested || w.acknowledged && !committed {
				s.Fatalf("transaction %d: committed is %t, but %+v", n, committed, w)
			}
			for _, offset := range w.offsets[stream] {
				if committed && offset >= first {
					want[offset] = fmt.Sprint(n)
				}
			}
		}
		s.equal("values of "+stream, s.readCommitted(stream), want)
	}
}

// decided reports whether the group's offset shows that a transaction has committed.
func (s *scene) decided(known ledger, n int) bool {
	w := known.work[n]
	o, exists := s.Offset("g", Partition{w.writer, 0})
	return exists && (o.Next == int64(n) || o.Next > int64(n) && w.requested)
}

func TestTransactionsSurviveACrashAtEveryWrite(t *testing.T) {
	seeded.Each(t, 3, 20, func(t *testing.T, seed uint64) {
		play(t, onDisk, func(s *scene) {
			rng := rand.New(rand.NewPCG(seed, 0))
			images := s.simulate(rng)
			s.equal("there are crash images", len(images) > 0, true)
			// The images share a clock, so only the first restart precedes the transaction timeout.
			rng.Shuffle(len(images), func(i, j int) { images[i], images[j] = images[j], images[i] })
			for _, image := range images {
				s.stop()
				s.disk = image.disk
				s.start()
				s.verify(image.known)
			}
		})
	})
}

func TestPendingOffsetKeepsItsGroup(t *testing.T) {
	play(t, onDisk, func(s *scene) {
		s.limits.OffsetExpiry = transactionTimeout / 4
		s.commitAs("", -1, 7)
		w := s.writer("w")
		s.equal("pending commit", w.commitPending(Partition{"t", 0}, "", -1, 9), 0)
		s.crash()
		s.elapse(2 * s.limits.OffsetExpiry)
		s.equal("evicted", s.evictGroups(0, ""), false)
		s.succeed(s.EndTransaction(w.id, w.Producer, false))
		s.equal("offsets after the abort", s.committed(), `[7 "\xff"]`)
		s.elapse(s.limits.OffsetExpiry)
		s.equal("state after the next sweep", s.Group("g").State, Dead)
	})
}
