package points

import (
	"fmt"
	"log/slog"
	"maps"
	"math"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/datadir"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/bucket"
	"github.com/firemq/firemq/internal/bucket/buckettest"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/offload"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/journal"
)

const (
	simSegmentBytes = 64 << 10
	simWindow       = 4 // messages in the queue "work"
	simBacklogEvery = 5
)

// simBroker runs numbered transactions. Each publishes to two streams and a queue, acknowledges an
// older message, and stores its number as protocol state, as a Kafka group stores an offset.
type simBroker struct {
	broker.Sink // nothing is delivered or refused
	t           *testing.T
	dir         *datadir.Dir
	b           *broker.Broker
	conn        *broker.Conn
	ch          *broker.Channel
	saving      sync.Mutex
	last        int // the newest transaction
	fences      uint64
	confirms    chan struct{}
}

// prepare creates the queues in a directory with small journal segments, whose size a broker keeps.
func prepare[FS vfs.FS](t *testing.T, disk FS) FS {
	dir := filepath.Join(testDir, "journal")
	must.Succeed(t, disk.MakeDir(testDir))
	must.Succeed(t, disk.MakeDir(dir))
	j, _, err := journal.Open(journal.Options{FS: disk, Dir: dir, SegmentBytes: simSegmentBytes}, nil)
	must.Succeed(t, err)
	j.Lock()
	j.Barrier()
	j.Unlock()
	must.Succeed(t, j.Close())

	s := openWithBucket(t, disk, new(buckettest.Memory))
	defer s.close()
	queues := map[string]map[string]any{
		"work":    {},
		"backlog": {"x-queue-type": "quorum"},
		"log": {
			"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 30_000,
			"x-max-length-bytes": 60_000, "x-local-retention-bytes": 0,
		},
		"table": {
			"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 30_000,
			"x-cleanup-policy": "compact", "x-min-cleanable-dirty-ratio": "0",
		},
	}
	// The order decides the queue IDs, and so the files and crash images of a seed.
	for _, name := range slices.Sorted(maps.Keys(queues)) {
		arguments := queues[name]
		_, e := s.conn.DeclareQueue(&broker.QueueDeclare{Name: name, Durable: true, Args: must.Get(table.FromMap(arguments))(t)})
		s.ok(e)
		if name != "backlog" {
			s.ok(s.conn.BindQueue(name, "amq.fanout", "", nil))
		}
	}
	s.save()
	return disk
}

func openSimBroker(t *testing.T, fsys vfs.FS) *simBroker { return openWithBucket(t, fsys, nil) }

func openWithBucket(t *testing.T, fsys vfs.FS, store bucket.Store) *simBroker {
	t.Helper()
	s := &simBroker{t: t, dir: &datadir.Dir{FS: fsys, Path: testDir}, confirms: make(chan struct{}, 1)}
	s.dir.Bucket = offload.Options{Store: store}
	b, recovery, err := s.dir.Open(broker.Options{Codecs: map[message.Encoding]message.Codec{message.AMQP: amqp.PropertyCodec{}}})
	must.Succeed(t, err)
	want(t, "damage", fmt.Sprint(recovery.Damaged), "[]")
	s.b = b
	var e *broker.Error
	s.conn, e = b.Administer("/")
	s.ok(e)
	s.ch, e = s.conn.Open(1, s)
	s.ok(e)
	s.ok(s.ch.Confirms())
	if records := s.conn.State().Records(); len(records) > 0 {
		s.last = s.numberOf(must.Get(s.conn.State().Read(slices.Max(records)))(t))
	}
	return s
}

func (s *simBroker) Confirm(uint64, bool) { s.confirms <- struct{}{} }
func (s *simBroker) Committed()           {}

func (s *simBroker) ok(e *broker.Error) {
	s.t.Helper()
	if e != nil {
		s.t.Error(e)
	}
}

func (s *simBroker) close() {
	s.conn.Close()
	must.Succeed(s.t, s.b.Close())
}

func (s *simBroker) save() {
	s.saving.Lock()
	defer s.saving.Unlock()
	snapshot := s.b.Snapshot()
	must.Succeed(s.t, s.b.Commit(&snapshot))
	must.Succeed(s.t, s.dir.Save(s.t.Context(), &snapshot))
	s.b.Saved(&snapshot)
}

func (s *simBroker) options(store bucket.Store) *Options {
	return &Options{
		Store: store, Source: s.dir.BackupSource(s.b, &s.saving), FS: s.dir.FS, OwnerFile: testOwnerFile, Keep: testKeep,
		DiskLow: func() bool { return false }, Now: time.Now, Log: slog.New(slog.DiscardHandler),
		Offloading: Offloading{Tier: s.dir.Tier, Segments: s.b.StoredFiles().Streams(), Shortage: func() int64 { return 0 }},
	}
}

func (s *simBroker) numberOf(body []byte) (number int) {
	must.Get(fmt.Sscan(string(body[:min(len(body), 10)]), &number))(s.t)
	return number
}

// work runs some transactions, and waits for each confirm.
func (s *simBroker) work(rng *rand.Rand, count int) {
	for range count {
		size := rng.IntN(6000)
		if rng.IntN(12) == 0 {
			size += 64 << 10 // a stream writes it before the commit
		}
		s.transact(size)
		switch rng.IntN(10) {
		case 0:
			s.save()
		case 1, 2:
			s.b.CompactStreams()
		}
	}
}

func (s *simBroker) transact(size int) {
	s.last++
	body := fmt.Append(nil, s.last, " ", strings.Repeat("m", size))
	publish := func(exchange, key string) {
		s.ok(s.ch.Publish(s.b.NewPublish(&table.Properties{Has: table.HasDeliveryMode, DeliveryMode: 2}, exchange, key, body)))
	}
	var tag uint64
	if s.last > simWindow {
		_, e := s.ch.Get("work", false, func(d *broker.Delivery, _ int) { tag = d.Tag })
		s.ok(e)
	}
	state := s.conn.State()
	earlier := state.Records()
	_, e := s.ch.Transact(fmt.Append(nil, s.last), func() *broker.Error {
		publish("amq.fanout", "key")
		if s.last%simBacklogEvery == 0 {
			publish("", "backlog")
		}
		if tag != 0 {
			s.ok(s.ch.Ack(tag, false))
		}
		return nil
	})
	s.ok(e)
	_, e = state.Update(nil, earlier...)
	s.ok(e)
	s.fences++
	s.ch.Fence(s.fences)
	_, e = s.conn.EndTurn()
	s.ok(e)
	must.Receive(s.t, s.confirms)
}

func (s *simBroker) numbers(queue string) (numbers []int) {
	browse := &broker.Browse{Queue: queue, Limit: math.MaxInt32}
	if q, _ := s.b.Queue("/", queue); q.IsStream() {
		browse.From = broker.Before(broker.StageStored)
	}
	_, e := s.conn.Browse(browse, func(m *broker.Browsed) bool {
		numbers = append(numbers, s.numberOf(m.Msg.Body()))
		return true
	})
	s.ok(e)
	return numbers
}

// wantAtomic checks that all queues and streams end with the transaction of the stored number.
func (s *simBroker) wantAtomic() {
	s.t.Helper()
	upToLast := func(from, step int) string {
		var numbers []int
		for n := max(from, 1); n <= s.last; n += step {
			numbers = append(numbers, n)
		}
		return fmt.Sprint(numbers)
	}
	want(s.t, "work", fmt.Sprint(s.numbers("work")), upToLast(s.last-simWindow+1, 1))
	want(s.t, "backlog", fmt.Sprint(s.numbers("backlog")), upToLast(simBacklogEvery, simBacklogEvery))
	log := s.numbers("log")
	want(s.t, "log", fmt.Sprint(log), upToLast(s.last-max(len(log), 1)+1, 1))
	values := append([]int{0}, s.numbers("table")...)
	want(s.t, "the table is in order", slices.IsSorted(values), true)
	want(s.t, "newest value of the table", values[len(values)-1], s.last)
}
