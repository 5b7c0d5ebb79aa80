package broker

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker/internal/compact"
	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/frames/amqp10"
	"github.com/firemq/firemq/internal/frames/chunk"
	"github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/internal/frames/kafka/kafkatest"
	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/internal/testuser"
	"github.com/firemq/firemq/internal/vfs"
)

const tombstoneRetention = 1000_000 // ms

// logged is one offset of a stream's complete history.
type logged struct {
	key, value      string // either is empty for null
	producer        int64  // of its transaction, or 0
	marker, aborted bool
	at              int64 // Unix ms
}

// tableRun is a broker with the compacted stream "s", and a model of all that was appended to it.
// Only the test starts its passes.
type tableRun struct {
	*client
	test  *testing.T
	disk  *vfs.Mem // nil: the broker has no journal
	saved Snapshot
	found Recovery
	clock *clock
	fault atomic.Pointer[func(vfs.Op) error]

	tableBytes int64
	history    []logged
	open       map[int64]int   // the first offset by producer
	sequences  map[int64]int32 // the next by producer
	start      int
	stopped    bool
}

func newTableRun(t *testing.T, disk *vfs.Mem, args ...table.Field) *tableRun {
	r := &tableRun{
		test: t, disk: disk, saved: Snapshot{VHosts: []string{"/"}}, clock: newClock(), tableBytes: 1 << 20,
		open: map[int64]int{}, sequences: map[int64]int32{},
	}
	r.boot()
	all := table.Table{
		streamType, word("x-cleanup-policy", "compact"), number("x-stream-max-segment-size-bytes", 2000),
		word("x-min-cleanable-dirty-ratio", "0"), number("x-delete-retention-ms", tombstoneRetention), number("x-segment-ms", 10),
	}
	for _, f := range args {
		all.Set(f.Name, f.Value)
	}
	r.declare(QueueDeclare{Name: "s", Durable: true, Args: all})
	if disk != nil {
		r.saved = r.b.Snapshot()
		r.must(r.b.Commit(&r.saved))
		r.b.Saved(&r.saved)
	}
	return r
}

func (r *tableRun) must(err error) {
	r.test.Helper()
	if err != nil {
		r.test.Fatal(err)
	}
}

func (r *tableRun) options() Options {
	o := Options{Start: r.saved, Now: r.clock.Load, Codecs: map[message.Encoding]message.Codec{message.AMQP: plainCodec{}}}
	if r.disk == nil {
		return o
	}
	o.JournalDir, o.tuning = testDir, tuning{segmentBytes: 256 << 10}
	o.DiskSpace = func() int64 { return ample }
	o.FS = &vfs.Faults{FS: r.disk, Check: func(op vfs.Op) error {
		if f := r.fault.Load(); f != nil {
			return (*f)(op)
		}
		return nil
	}}
	return o
}

func (r *tableRun) boot() {
	b, found, err := Open(r.options())
	r.must(err)
	if len(b.Users().Users()) == 0 {
		r.must(testuser.AddGuest(b))
	}
	b.streams.compactor.Stop()
	o := b.compactorOptions()
	o.TableBytes = func() int64 { return r.tableBytes }
	b.streams.compactor = compact.New(o)
	r.client, r.found, r.stopped = connect(r.test, b), found, false
	r.test.Cleanup(r.stop)
}

func (r *tableRun) stop() {
	if !r.stopped {
		r.stopped = true
		r.fault.Store(nil)
		r.Close()
		r.must(r.b.Close())
	}
}

// fork returns a run on another disk, with a copy of the model. It is not started.
func (r *tableRun) fork(disk *vfs.Mem) *tableRun {
	f := &tableRun{
		test: r.test, disk: disk, saved: r.saved, clock: newClock(), tableBytes: r.tableBytes, start: r.start,
		history: slices.Clone(r.history), open: maps.Clone(r.open), sequences: maps.Clone(r.sequences),
	}
	f.clock.Store(r.clock.Load())
	return f
}

func (r *tableRun) log() *stream.Log { return r.stream("s").stream.Log }

func (r *tableRun) commit() {
	r.end()
	if position := r.b.store.CommitStream(r.log()); r.disk != nil {
		r.must(r.b.store.Sync(position))
	}
}

// compact closes the newest segment, advances the clock and runs the passes that are due.
func (r *tableRun) compact(ms int64) {
	r.commit()
	r.b.streams.Sweep() // notes the age of the segment
	r.clock.Add(max(ms, 10))
	r.b.streams.Sweep()
	r.commit()
	if r.disk != nil {
		r.b.streams.FlushAll()
	}
	r.commit()
	r.b.streams.compactor.RunDue()
	r.commit()
}

func (r *tableRun) note(key string, size int, producer int64) logged {
	m := logged{key: key, producer: producer, at: r.clock.Load()}
	if size > 0 {
		m.value = fmt.Sprintf("%d:%s", len(r.history), strings.Repeat("x", size))
	}
	r.history = append(r.history, m)
	return m
}

// update is a message to append. The size 0 makes it a tombstone.
type update struct {
	key  string
	size int
}

// updates parses words such as "a", a value, and "-a", a tombstone.
func updates(words string) (list []update) {
	for w := range strings.FieldsSeq(words) {
		key, deleted := strings.CutPrefix(w, "-")
		list = append(list, update{key, 20})
		if deleted {
			list[len(list)-1].size = 0
		}
	}
	return list
}

// appendKafka appends a batch, which belongs to a transaction unless producer is 0.
func (r *tableRun) appendKafka(compression int16, producer int64, list []update) {
	if _, open := r.open[producer]; !open && producer > 0 {
		r.open[producer] = len(r.history)
	}
	var records []kmsg.Record
	for _, u := range list {
		record := kmsg.Record{Key: []byte(u.key), TimestampDelta64: r.clock.Load()}
		if m := r.note(u.key, u.size, producer); m.value != "" {
			record.Value = []byte(m.value)
		}
		records = append(records, record)
	}
	b := kafkatest.Unsealed(compression, records...)
	if producer > 0 {
		const transactional = 1 << 4
		b.Attributes |= transactional
		b.ProducerID, b.ProducerEpoch, b.FirstSequence = producer, 0, r.sequences[producer]
		r.sequences[producer] += int32(len(list))
	}
	checked, e := kafka.Check(kafkatest.Encode(b))
	if e == nil {
		_, e = r.ch.Produce(r.stream("s"), &checked)
	}
	if e != nil {
		r.test.Fatal(e)
	}
	r.commit()
}

// set appends one batch of updates.
func (r *tableRun) set(words string) { r.appendKafka(0, 0, updates(words)) }

func (r *tableRun) endTransaction(producer int64, commit bool) {
	for i := r.open[producer]; i < len(r.history); i++ {
		if r.history[i].producer == producer {
			r.history[i].aborted = !commit
		}
	}
	delete(r.open, producer)
	r.history = append(r.history, logged{producer: producer, marker: true, at: r.clock.Load()})
	r.log().AppendMarker(kafka.Marker{Producer: producer, Commit: commit}, r.clock.Load())
	r.commit()
}

func keyedMessage(stream string, m logged) *message.Message {
	headers := table.Table{word(filterHeader, "f"+m.key)}
	if m.key != "" {
		headers.Set("x-kafka-key", table.StringValue(m.key))
	}
	if m.value == "" {
		headers.Set("x-kafka-null-value", table.BoolValue(true))
	}
	a := message.Attributes{Encoding: message.AMQP, Expiration: -1, Persistent: true, HasHeaders: true}
	out := message.New(a, nil, []byte(stream), table.Append(nil, headers), len(m.value))
	copy(out.Body(), m.value)
	return out
}

func (r *tableRun) appendRouted(list []update) {
	for _, u := range list {
		r.ok(r.ch.Publish(&Publish{Msg: keyedMessage("s", r.note(u.key, u.size, 0))}))
	}
	r.commit()
}

// appendNative appends entries of the stream protocol, or one compressed sub-entry batch.
func (r *tableRun) appendNative(list []update, batched bool) {
	var converter amqp10.Converter
	var entries []chunk.Published
	var plain []byte
	for _, u := range list {
		m := keyedMessage("s", r.note(u.key, u.size, 0))
		data := converter.AppendEntry(nil, m, plainCodec{})
		m.Release()
		entry := append(binary.BigEndian.AppendUint32(nil, uint32(len(data))), data...)
		entries, plain = append(entries, chunk.Published{Entry: entry}), append(plain, entry...)
	}
	if batched {
		const gzipBatch = 0x80 | 1<<4
		data := kafkatest.Compress(1, plain)
		entry := binary.BigEndian.AppendUint16([]byte{gzipBatch}, uint16(len(list)))
		entry = binary.BigEndian.AppendUint32(entry, uint32(len(plain)))
		entry = binary.BigEndian.AppendUint32(entry, uint32(len(data)))
		entries = []chunk.Published{{Entry: append(entry, data...)}}
	}
	r.log().AppendNative("", entries, r.clock.Load())
	r.commit()
}

// appendRandom appends n batches in all formats.
func (r *tableRun) appendRandom(rng *rand.Rand, n, keys, maxSize int) {
	for range n {
		list := make([]update, 1+rng.IntN(8))
		kind := rng.IntN(8)
		for i := range list {
			list[i] = update{"k" + strconv.Itoa(rng.IntN(keys)), 1 + rng.IntN(maxSize)}
			if rng.IntN(5) == 0 {
				list[i].size = 0
			} else if kind < 3 && rng.IntN(10) == 0 {
				list[i].key = ""
			}
		}
		producer := 1 + rng.Int64N(2)
		_, open := r.open[producer]
		switch {
		case kind == 0:
			r.appendRouted(list)
		case kind < 3:
			r.appendNative(list, kind == 2)
		case kind < 5:
			r.appendKafka(int16(rng.IntN(5)), 0, list)
		case kind < 7 && open:
			r.endTransaction(producer, rng.IntN(2) == 0)
		default:
			r.appendKafka(0, producer, list)
		}
	}
}

func (r *tableRun) stable() int {
	stable := len(r.history)
	for _, first := range r.open {
		stable = min(stable, first)
	}
	return max(stable, r.start)
}

// stored returns the offsets that an uncommitted fetch finds, after comparing them with the model.
func (r *tableRun) stored(from int) (offsets []int) {
	r.test.Helper()
	r.fetchAll("s", uint64(from), 4000, func(got *kafka.Record) {
		want := r.history[got.Offset]
		if !want.marker && (string(got.Key) != want.key || string(got.Value) != want.value || (got.Value == nil) != (want.value == "")) {
			r.test.Fatalf("offset %d has %q=%.20q, want %q=%.20q", got.Offset, got.Key, got.Value, want.key, want.value)
		}
		offsets = append(offsets, int(got.Offset))
	})
	return offsets
}

// browse returns the offsets that the message browser shows, and the gaps that it reports.
func (r *tableRun) browse() (offsets []int, gaps []StreamGap) {
	page, e := r.Browse(&Browse{Queue: "s", From: Before(StageStored), Limit: math.MaxInt}, func(m *Browsed) bool {
		offsets = append(offsets, int(m.Seq))
		return true
	})
	r.ok(e)
	return offsets, page.Stream.Gaps
}

// contents replays offsets into a table.
func (r *tableRun) contents(offsets []int) map[string]string {
	values := map[string]string{}
	for _, offset := range offsets {
		m := r.history[offset]
		values[cmp.Or(m.key, fmt.Sprint("keyless ", offset))] = m.value
	}
	maps.DeleteFunc(values, func(_, value string) bool { return value == "" })
	return values
}

func (r *tableRun) committed(offsets []int) []int {
	stable := r.stable()
	return slices.DeleteFunc(slices.Clone(offsets), func(offset int) bool {
		return r.history[offset].marker || r.history[offset].aborted || offset >= stable
	})
}

func (r *tableRun) allOffsets() (offsets []int) {
	for offset := r.start; offset < len(r.history); offset++ {
		offsets = append(offsets, offset)
	}
	return offsets
}

// verify reads the stream in several ways, and checks that only permitted offsets are absent. It
// returns the stored offsets.
func (r *tableRun) verify() []int {
	r.test.Helper()
	stored, stable := r.stored(r.start), r.stable()
	visible, all := r.committed(stored), r.committed(r.allOffsets())
	if got, want := r.contents(visible), r.contents(all); !maps.Equal(got, want) {
		r.test.Fatalf("the offsets %v give the table\n%.12v, want\n%.12v", visible, got, want)
	}
	newest := map[string]int{}
	for _, offset := range all {
		newest[r.history[offset].key] = offset
	}
	remaining := map[int64]bool{} // a record of the producer's current transaction is stored
	for _, offset := range r.allOffsets() {
		m := r.history[offset]
		_, present := slices.BinarySearch(stored, offset)
		expired := r.clock.Load()-m.at >= tombstoneRetention
		removable := m.aborted || m.key != "" && (newest[m.key] > offset || m.value == "" && expired)
		if m.marker {
			removable = expired && !remaining[m.producer]
		}
		if !present && (!removable || offset+1 >= stable) {
			r.test.Fatalf("offset %d is absent: %.20v", offset, m)
		}
		remaining[m.producer] = !m.marker && (present || remaining[m.producer])
	}

	browsed, gaps := r.browse()
	eq(r.test, "browsed offsets", browsed, visible)
	eq(r.test, "gaps", gaps, nil)
	var bodies []string
	for _, offset := range visible {
		bodies = append(bodies, r.history[offset].value)
	}
	r.expectStream("s", strings.Join(bodies, " "))
	if middle := (r.start + len(r.history)) / 2; len(stored) > 0 {
		i, _ := slices.BinarySearch(stored, middle)
		eq(r.test, "offsets from the middle", r.stored(middle), stored[i:])
	}
	s := r.log().Stats()
	if s.First != uint64(r.start) || s.Next != uint64(len(r.history)) || r.start == 0 && s.Messages != uint64(len(stored)) {
		r.test.Fatalf("got %+v, want %d messages from %d to %d", s, len(stored), r.start, len(r.history))
	}
	return stored
}

// verifyMinimal compacts until the tombstones have expired, and checks that nothing is left to remove.
func (r *tableRun) verifyMinimal() {
	r.test.Helper()
	for _, producer := range slices.Sorted(maps.Keys(r.open)) {
		r.endTransaction(producer, producer == 1)
	}
	r.set("last")
	for range 3 { // a marker expires after the tombstones of its transaction
		r.compact(tombstoneRetention)
	}
	stored := r.verify()
	if visible, want := r.committed(stored), len(r.contents(r.committed(stored))); len(visible) != want {
		r.test.Fatalf("%d messages remain for %d keys: %v; %+v", len(visible), want, visible, r.log().CompactionStats())
	}
	remaining := map[int64]bool{}
	for _, offset := range stored {
		m := r.history[offset]
		if m.aborted || m.marker && !remaining[m.producer] {
			r.test.Fatalf("offset %d remains: %.20v", offset, m)
		}
		remaining[m.producer] = !m.marker
	}
	if s := r.log().Stats(); s.Aborted != 0 || s.Messages != uint64(len(stored)) && r.start == 0 {
		r.test.Fatalf("got %+v with %d stored messages", s, len(stored))
	}
	if r.disk != nil {
		r.b.streams.FlushAll()
		if files := r.files(); len(files) != r.log().Stats().Segments {
			r.test.Fatalf("%d segments have the files %v", r.log().Stats().Segments, files)
		}
	}
}

func (r *tableRun) files() []string {
	names, err := r.disk.List(StreamDir)
	r.must(err)
	return names
}

// bootIntact starts the broker, after checking that neither doctor nor recovery finds damage.
func (r *tableRun) bootIntact() {
	r.test.Helper()
	in, err := Inspect(r.options())
	r.must(err)
	r.boot()
	if len(in.Damaged) > 0 || len(r.found.Damaged) > 0 {
		r.test.Fatalf("doctor reports %v, and the start %v", in.Damaged, r.found.Damaged)
	}
}

func eachSeed(t *testing.T, n uint64, f func(t *testing.T, rng *rand.Rand)) {
	seeded.Each(t, max(n/4, 1), n, func(t *testing.T, seed uint64) {
		f(t, rand.New(rand.NewPCG(seed, 3)))
	})
}

// Appends in all formats, transactions, passes with tiny key tables, trims and restarts alternate.
func TestCompactionKeepsTheTable(t *testing.T) {
	eachSeed(t, 16, func(t *testing.T, rng *rand.Rand) {
		disk := vfs.NewMem()
		if rng.IntN(4) == 0 {
			disk = nil
		}
		r := newTableRun(t, disk, number("x-stream-max-segment-size-bytes", 1+rng.Int64N(20_000)))
		r.tableBytes = []int64{0, 1000, 1 << 20}[rng.IntN(3)]
		keys, size := 1+rng.IntN(100), []int{10, 300, 3000}[rng.IntN(3)]
		for range 8 {
			r.appendRandom(rng, rng.IntN(20), keys, size)
			r.compact([]int64{0, tombstoneRetention / 2, tombstoneRetention}[rng.IntN(3)])
			switch action := rng.IntN(12); {
			case action == 0:
				r.start += rng.IntN(r.stable() - r.start + 1)
				r.log().Trim(uint64(r.start))
				r.commit()
			case action < 4 && disk != nil:
				image := r.disk.Crash(rng.Uint64())
				r.stop()
				if action > 1 {
					r.disk = image
				}
				r.bootIntact()
			}
			r.verify()
		}
		r.verifyMinimal()
	})
}

// The power fails before each operation of passes that merge segments, mark tombstones and remove them.
func TestSimulationOfCompaction(t *testing.T) {
	eachSeed(t, 2, func(t *testing.T, rng *rand.Rand) {
		r := newTableRun(t, vfs.NewMem(), number("x-stream-max-segment-size-bytes", 20_000))
		r.tableBytes = []int64{700, 1 << 20}[rng.IntN(2)]
		for range 2 {
			r.appendRandom(rng, 24, 40, 2500)
			images := make(chan *vfs.Mem, 10_000)
			var seed atomic.Uint64
			seed.Store(rng.Uint64())
			r.fault.Store(new(func(op vfs.Op) error {
				if op.Changes() {
					images <- r.disk.Crash(seed.Add(1))
				}
				return nil
			}))
			r.compact(tombstoneRetention)
			r.fault.Store(nil)
			for len(images) > 0 {
				f := r.fork(<-images)
				f.bootIntact()
				f.verify()
				if len(images)%4 == 0 {
					f.verifyMinimal()
				}
				f.stop()
			}
		}
		r.verifyMinimal()
		if totals := r.b.StreamCompaction(); totals.Removed == 0 || totals.Failures > 0 {
			t.Fatalf("got %+v", totals)
		}
	})
}
