package broker

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/internal/transcode"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/internal/frames/kafka/kafkatest"
	"github.com/firemq/firemq/internal/vfs"
)

var compactedStream = table.Table{streamType, segmentPerCommit, word("x-cleanup-policy", "compact")}

// compactWords appends words whose first letter is their key to the stream q, and compacts it. The
// word "-" is a tombstone. It returns what is left.
func (n *testNode) compactWords(words string) string {
	for w := range strings.FieldsSeq(words) {
		n.ok(n.ch.Publish(&Publish{Msg: keyedMessage("q", logged{key: w[:1], value: strings.TrimPrefix(w, "-")})}))
		n.commit()
	}
	n.clock.Add(1)
	n.b.streams.FlushAll()
	n.b.streams.compactor.RunDue()
	return strings.ReplaceAll(n.replay("q"), "  ", " - ")
}

func compactedOnce(n *testNode) string { return n.compactWords("a1 a2 - b1 c1") }

// compactedTwice adds less to the stream than it has.
func compactedTwice(n *testNode) string {
	large := strings.Repeat("x", 10_000)
	n.compactWords("a1 a2 - b1" + large + " c1")
	return strings.ReplaceAll(n.compactWords("b2 d1"), large, "")
}

func TestCompactionArguments(t *testing.T) {
	n := newTestNode(t)
	for i, c := range []struct {
		argument table.Field
		valid    bool
	}{
		{word("x-cleanup-policy", "delete"), true},
		{word("x-cleanup-policy", " delete , compact"), true},
		{word("x-cleanup-policy", "compact,"), false},
		{word("x-cleanup-policy", ""), false},
		{number("x-cleanup-policy", 1), false},
		{number("x-delete-retention-ms", 0), true},
		{number("x-delete-retention-ms", -1), false},
		{word("x-min-compaction-lag-ms", "soon"), false},
		{number("x-max-compaction-lag-ms", math.MaxInt64), true},
		{number("x-max-compaction-lag-ms", 0), false},
		{word("x-min-cleanable-dirty-ratio", "1e-2"), true},
		{table.Field{Name: "x-min-cleanable-dirty-ratio", Value: table.FloatValue(0.25)}, true},
		{number("x-min-cleanable-dirty-ratio", 1), true},
		{word("x-min-cleanable-dirty-ratio", "NaN"), false},
		{word("x-min-cleanable-dirty-ratio", "1.5"), false},
	} {
		_, e := n.DeclareQueue(&QueueDeclare{Name: fmt.Sprint("s", i), Durable: true, Args: table.Table{streamType, c.argument}})
		if (e == nil) != c.valid {
			t.Errorf("%s = %v: got %v", c.argument.Name, c.argument.Value, e)
		}
	}
}

// Earlier releases stored these arguments without looking at them.
func TestStoredStreamWithInvalidCompactionArgumentKeepsItsMessages(t *testing.T) {
	n := newTestNode(t)
	n.classic("q", compactedStream...)
	n.stop()
	n.saved.Queues[0].Args = append(slices.Clone(compactedStream), word("x-min-compaction-lag-ms", "a week"))
	n.start()
	if got := compactedOnce(n); got != "a1 a2 - b1 c1" {
		t.Fatalf("got %q", got)
	}
	eq(t, "ignored arguments", n.stream("q").Ignored(), []string{"x-min-compaction-lag-ms (invalid value)"})
}

func TestCompactionWaitsForTheClusterVersion(t *testing.T) {
	n := newTestNode(t)
	n.format.Store(7)
	_, declared := n.DeclareQueue(&QueueDeclare{Name: "q", Durable: true, Args: compactedStream})
	set := n.b.PutPolicy(policyOf(t, "p", "", "streams", 0, false, table.Table{word("cleanup-policy", "compact")}))
	for _, e := range []*Error{declared, set} {
		if e == nil || !strings.Contains(e.Text, "cluster version 5") {
			t.Errorf("got %v", e)
		}
	}
}

func TestCleanupPolicyOfALiveStream(t *testing.T) {
	r := newTableRun(t, vfs.NewMem(), word("x-cleanup-policy", "delete"), word("x-max-age", "1h"), number("x-retention-ms", 3600_000))
	alter := func(policy string) {
		r.ok(r.alterStreams([]*Queue{r.stream("s")}, map[string]string{"cleanup-policy": policy, "delete-retention-ms": "5"}))
	}
	produceKeyless := func() *kafka.Error {
		checked, _ := kafka.Check(kafkatest.Batch(0, kafkatest.Values("v")...))
		_, e := r.ch.Produce(r.stream("s"), &checked)
		return e
	}
	r.set("a b a")
	r.compact(0)
	eq(t, "offsets with delete", r.stored(0), []int{0, 1, 2})

	alter("compact")
	r.compact(7200_000)
	eq(t, "offsets with compact, beyond the age limits", r.verify(), []int{1, 2})
	if e := produceKeyless(); e == nil || e.Code != kafka.InvalidRecord {
		t.Fatalf("got %v for a record without a key", e)
	}

	alter("delete, compact")
	r.set("c c")
	r.compact(0)
	for range 10 { // the readers of verify held the segments
		r.b.streams.Sweep()
	}
	r.commit()
	r.start = 3
	eq(t, "offsets with both", r.verify(), []int{4})

	alter("delete")
	if e := produceKeyless(); e != nil {
		t.Fatal(e)
	}
}

func TestKeysOfRoutedMessages(t *testing.T) {
	r := newTableRun(t, nil)
	r.ok(r.BindQueue("s", "amq.fanout", "", nil))
	for _, m := range [][3]string{
		{"amq.fanout", "k", "superseded"}, {"amq.fanout", "", "a"}, {"amq.fanout", "", "b"}, {"", "s", "c"}, {"", "s", "d"},
		{"amq.fanout", "k", "e"},
	} {
		r.publish(m[0], m[1], m[2])
	}
	r.compact(0)
	r.expectStream("s", "a b c d e")
}

func TestCompactionKeepsFilterValuesAndTimes(t *testing.T) {
	r := newTableRun(t, vfs.NewMem())
	r.appendRouted(updates("a b a c"))
	later := r.clock.Add(5000)
	r.appendRouted(updates("d c e"))
	r.compact(0)
	value := func(offset int) string { return r.history[offset].value }
	r.expectStream("s", value(2)+" "+value(5), table.Field{
		Name: "x-stream-filter", Value: table.ArrayValue(table.StringValue("fa"), table.StringValue("fc")),
	})
	if offset, _, err := r.stream("s").Stream().FindRecord(later, false, nil); offset != 4 || err != nil {
		t.Fatalf("got offset %d, %v", offset, err)
	}
}

func TestHighestTimestampOfTheRemainingRecords(t *testing.T) {
	r := newTableRun(t, vfs.NewMem())
	now := r.clock.Load()
	produce := func(key string, age int64) {
		r.produce("s", kafkatest.Batch(0, kmsg.Record{Key: []byte(key), Value: []byte("v"), TimestampDelta64: now - age}))
	}
	highest := func() []int64 {
		r.commit()
		offset, timestamp, err := r.stream("s").Stream().FindRecord(0, true, nil)
		r.must(err)
		return []int64{offset, timestamp}
	}
	produce("a", 20)
	produce("b", 10)
	produce("c", 20)
	produce("d", 30)
	produce("b", 40)
	eq(t, "before compaction", highest(), []int64{1, now - 10})
	r.compact(0)
	eq(t, "after compaction", highest(), []int64{0, now - 20})
	r.TrimStream(r.stream("s"), 3)
	eq(t, "after a trim", highest(), []int64{3, now - 30})
	r.TrimStream(r.stream("s"), 5)
	eq(t, "without records", highest(), []int64{-1, -1})
}

// The time counts from the pass that removes the last older value, and it survives a restart.
func TestTombstoneRetention(t *testing.T) {
	r := newTableRun(t, vfs.NewMem())
	r.set("a b -a c -b")
	r.compact(5 * tombstoneRetention)
	r.stop()
	r.bootIntact()
	r.compact(tombstoneRetention - 10)
	eq(t, "offsets just before the limit", r.verify(), []int{2, 3, 4})
	r.compact(10)
	eq(t, "offsets at the limit, with the last one", r.verify(), []int{3, 4})

	before := r.b.StreamCompaction()
	r.compact(tombstoneRetention)
	if after := r.b.StreamCompaction(); after != before {
		t.Fatalf("an idle stream has changed %+v to %+v", before, after)
	}
	r.set("d")
	r.b.streams.compactor.RunDue()
	eq(t, "offsets after another message", r.verify(), []int{3, 5})
}

func TestIdleCompactedStreamNeedsNoPassAfterARestart(t *testing.T) {
	r := newTableRun(t, vfs.NewMem())
	r.set("a a b")
	r.compact(0)
	r.disk = r.disk.Crash(1)
	r.stop()
	r.bootIntact()
	r.compact(tombstoneRetention)
	if totals, s := r.b.StreamCompaction(), r.log().CompactionStats(); totals.Passes != 0 || s.CleanOffset != 3 || s.Removed != 1 {
		t.Fatalf("got %+v and %+v", totals, s)
	}
}

func TestCompactionMergesSmallSegments(t *testing.T) {
	r := newTableRun(t, vfs.NewMem(), segmentPerCommit)
	for i := range 50 {
		r.set(fmt.Sprint("k", i))
	}
	r.compact(0)
	if s := r.log().Stats(); s.Segments != 2 || len(r.verify()) != 50 {
		t.Fatalf("got %+v", s)
	}
}

func TestCompactionStopsAtAnOpenTransaction(t *testing.T) {
	r := newTableRun(t, vfs.NewMem(), segmentPerCommit)
	r.set("a a b")
	r.appendKafka(0, 1, updates("a b"))
	r.set("b")
	r.compact(0)
	eq(t, "offsets", r.verify(), []int{1, 2, 3, 4, 5})
	r.endTransaction(1, false)
	r.compact(0)
	eq(t, "offsets after the abort", r.verify(), []int{1, 5, 6})
}

// The reader has the aborted batch in its buffer when compaction drops the batch and its range.
func TestSlowReaderNeverSeesCompactedAbortedRecords(t *testing.T) {
	r := newTableRun(t, vfs.NewMem())
	r.set("a")
	r.appendKafka(0, 1, updates("b"))
	r.endTransaction(1, false)
	r.set("c")
	reader := r.stream("s").stream.Source().NewReader(stream.Start{Origin: stream.FromFirst}, func() {})
	defer reader.Close()
	offsets := r.readChunks(reader, 1)
	r.compact(0)
	if s := r.log().Stats(); s.Aborted != 0 {
		t.Fatalf("got %+v", s)
	}
	eq(t, "offsets", append(offsets, r.readChunks(reader, math.MaxInt)...), []int{0, 3})
}

// readChunks returns the offsets in a reader's next n chunks.
func (r *tableRun) readChunks(reader *transcode.Reader, n int) (offsets []int) {
	for range n {
		c, err := reader.Next()
		r.must(err)
		if c == nil {
			break
		}
		for offset := max(c.First, reader.From); offset < c.End(); offset++ {
			offsets = append(offsets, int(offset))
		}
	}
	return offsets
}

// Readers pause anywhere while their segments are replaced and merged. Each must get rising offsets
// that include all those that are still stored.
func TestReadersSurviveReplacements(t *testing.T) {
	eachSeed(t, 6, func(t *testing.T, rng *rand.Rand) {
		disk := []*vfs.Mem{vfs.NewMem(), nil}[rng.IntN(2)]
		r := newTableRun(t, disk, number("x-stream-max-segment-size-bytes", 1+rng.Int64N(400_000)))
		readers, read := make([]*transcode.Reader, 8), make([][]int, 8)
		for i := range readers {
			readers[i] = r.stream("s").stream.Source().NewReader(stream.Start{Origin: stream.FromFirst}, func() {})
			defer readers[i].Close()
		}
		for range 6 {
			r.appendRandom(rng, 25, 150, 6000)
			for i, reader := range readers {
				read[i] = append(read[i], r.readChunks(reader, rng.IntN(1+i*i))...)
			}
			r.compact(0)
		}
		stored := r.committed(r.verify())
		for i, reader := range readers {
			got := append(read[i], r.readChunks(reader, math.MaxInt)...)
			eq(t, "offsets in order, without repetitions", got, r.committed(slices.Compact(slices.Sorted(slices.Values(got)))))
			eq(t, "stored offsets", slices.DeleteFunc(got, func(offset int) bool { return !slices.Contains(stored, offset) }), stored)
			if reader.Missed > 0 {
				t.Errorf("reader %d reports %d messages as expired", i, reader.Missed)
			}
		}
	})
}

// Retention, appends and readers run during the passes.
func TestCompactionUnderLoad(t *testing.T) {
	r := newTableRun(t, vfs.NewMem())
	var done atomic.Bool
	var workers sync.WaitGroup
	q := r.stream("s")
	workers.Go(func() {
		for !done.Load() {
			r.b.streams.FlushAll()
			r.b.streams.compactor.RunDue()
		}
	})
	workers.Go(func() {
		for !done.Load() {
			reader := q.stream.Source().NewReader(stream.Start{Origin: stream.FromFirst}, func() {})
			next := uint64(0)
			c, err := reader.Next()
			for ; c != nil && c.End() > next; c, err = reader.Next() {
				next = c.End()
			}
			if c != nil || err != nil {
				t.Errorf("got %+v, %v after offset %d", c, err, next)
			}
			reader.Close()
		}
	})
	rng := rand.New(rand.NewPCG(1, 1))
	for range 10 {
		r.appendRandom(rng, 10, 60, 2000)
		r.start = max(r.start, r.stable()-100)
		r.log().Trim(uint64(r.start))
	}
	done.Store(true)
	workers.Wait()
	r.verifyMinimal()
	if totals := r.b.StreamCompaction(); totals.Failures > 0 {
		t.Fatalf("got %+v", totals)
	}
}

func (r *tableRun) readFile(name string) []byte {
	content, err := vfs.ReadFile(r.disk, name, 1<<30)
	r.must(err)
	return content
}

// A backup begins during a pass. It lists the journal before the exchange, and the streams' files
// before or after it.
func TestBackupDuringCompaction(t *testing.T) {
	for _, late := range []bool{false, true} {
		r := newTableRun(t, vfs.NewMem())
		r.appendRandom(rand.New(rand.NewPCG(2, 2)), 40, 20, 500)
		var list func() []stream.File
		var release func()
		var files []stream.File
		var backup *vfs.Mem
		r.fault.Store(new(func(op vfs.Op) error {
			if op.Kind == vfs.OpCreate && strings.HasSuffix(op.Name, ".seg.tmp") && backup == nil {
				list, release = r.b.PinStreams()
				backup, files = r.disk.Crash(1), list()
			}
			return nil
		}))
		r.compact(0)
		r.fault.Store(nil)
		if late {
			files = list()
		}
		f := r.fork(backup)
		for _, name := range f.files() {
			r.must(backup.Remove(filepath.Join(StreamDir, name)))
		}
		for _, file := range files {
			name := filepath.Join(StreamDir, file.Name)
			r.must(vfs.WriteFile(backup, name, r.readFile(name)[:file.Size]))
		}
		f.bootIntact()
		if compacted := len(f.verify()) < len(f.history); compacted != late {
			t.Fatalf("the backup is compacted: %v", compacted)
		}
		f.verifyMinimal()

		r.set("k1 k1")
		passes := r.b.StreamCompaction().Passes
		r.compact(0)
		if r.b.StreamCompaction().Passes != passes {
			t.Fatal("a pass has started during the backup")
		}
		release()
		r.verifyMinimal()
	}
}

// Each operation of a pass fails in turn. The stream stays whole, and a later pass succeeds.
func TestCompactionSurvivesDiskErrors(t *testing.T) {
	for _, cause := range []error{syscall.ENOSPC, syscall.EIO} {
		for nth, failed := int64(1), true; failed; nth++ {
			r := newTableRun(t, vfs.NewMem())
			r.appendRandom(rand.New(rand.NewPCG(3, 3)), 6, 10, 500)
			r.commit()
			r.b.streams.Sweep() // its read of the segment's age is not part of the pass
			var seen atomic.Int64
			r.fault.Store(new(func(op vfs.Op) error {
				concerned := strings.HasSuffix(op.Name, ".seg.tmp") ||
					strings.HasPrefix(op.Name, StreamDir) && (op.Kind == vfs.OpRead || op.Kind == vfs.OpRemove)
				if !concerned || seen.Add(1) != nth {
					return nil
				}
				if op.Kind == vfs.OpWrite {
					return &vfs.Short{N: op.Len / 2, Err: cause}
				}
				return cause
			}))
			r.compact(0)
			r.fault.Store(nil)
			failed = seen.Load() >= nth
			if problem := r.log().CompactionStats().Problem; (problem != nil) != (r.b.StreamCompaction().Failures > 0) || nth == 1 && problem == nil {
				t.Fatalf("operation %d: got %v and %+v", nth, problem, r.b.StreamCompaction())
			}
			r.verify()
			r.verifyMinimal()
			r.stop()
		}
	}
}

func TestCompactionFollowsTheMemoryLimit(t *testing.T) {
	b := memoryBroker(t, Options{})
	for soft, want := range map[int64]int64{8 << 20: 8 << 20, 1 << 30: 128 << 20} {
		b.pager.softLimit.Store(soft)
		if got := b.compactorOptions().TableBytes(); got != want {
			t.Errorf("got a table of %d bytes for the soft limit %d", got, soft)
		}
	}
}

func TestCompactionNeedsDiskCredit(t *testing.T) {
	r := newTableRun(t, vfs.NewMem())
	r.set("a a b")
	r.b.disk.credit.Reserve(2*ample, 2*ample)
	r.compact(0)
	if problem := r.log().CompactionStats().Problem; !errors.Is(problem, stream.ErrNoSpace) || len(r.files()) != 2 {
		t.Fatalf("got %v and the files %v", problem, r.files())
	}
	r.b.disk.credit.Settle(2*ample, 0)
	r.compact(0)
	eq(t, "offsets before the retry", r.verify(), []int{0, 1, 2})
	r.compact(1000)
	eq(t, "offsets", r.verify(), []int{1, 2})
	if problem := r.log().CompactionStats().Problem; problem != nil {
		t.Fatal(problem)
	}
}

// damagedRun has a value for "a" in a segment that damage changes, and its tombstone in a later one.
// It returns the name and the intact content of that segment.
func damagedRun(t *testing.T, damage func(content []byte) []byte) (r *tableRun, name string, intact []byte) {
	r = newTableRun(t, vfs.NewMem(), number("x-min-compaction-lag-ms", tombstoneRetention))
	for _, segment := range [][]string{{"x x"}, {"a a", "lost"}, {"y"}, {"-a z z"}} {
		for _, words := range segment {
			r.set(words)
		}
		r.compact(0)
	}
	r.stop()
	name = filepath.Join(StreamDir, r.files()[1])
	intact = r.readFile(name)
	if content := damage(slices.Clone(intact)); content == nil {
		r.must(r.disk.Remove(name))
	} else {
		r.must(vfs.WriteFile(r.disk, name, content))
	}
	r.boot()
	return r, name, intact
}

func TestCompactionLeavesDamageAlone(t *testing.T) {
	for kind, c := range map[string]struct {
		damage func([]byte) []byte
		want   []int
	}{
		"corrupt":   {func(b []byte) []byte { b[len(b)-30] ^= 1; return b }, []int{1, 2, 3, 5, 6, 8}},
		"truncated": {func(b []byte) []byte { return b[:len(b)-30] }, []int{1, 2, 3, 5, 6, 8}},
		"missing":   {func([]byte) []byte { return nil }, []int{0, 1, 5, 6, 8}},
	} {
		t.Run(kind, func(t *testing.T) {
			r, name, intact := damagedRun(t, c.damage)
			for range 3 {
				r.compact(tombstoneRetention)
			}
			offsets, gaps := r.browse()
			eq(t, "offsets", offsets, c.want)
			if len(gaps) != 1 || !gaps[0].Damaged || gaps[0].Last != 4 || r.log().CompactionStats().Problem == nil {
				t.Fatalf("got the gaps %v and %+v", gaps, r.log().CompactionStats())
			}
			r.stop()
			r.must(vfs.WriteFile(r.disk, name, intact))
			r.bootIntact()
			r.verify()
			r.verifyMinimal()
		})
	}
}

func TestDamageInACompactedSegmentIsReported(t *testing.T) {
	r := newTableRun(t, vfs.NewMem())
	r.appendRouted(updates("a b a c b d"))
	r.stop()
	original := filepath.Join(StreamDir, r.files()[0])
	content := r.readFile(original)
	r.bootIntact()
	r.compact(0)
	r.stop()
	compacted := filepath.Join(StreamDir, r.files()[0])
	intact := r.readFile(compacted)
	flipped := slices.Clone(intact)
	flipped[len(flipped)/2] ^= 1
	for _, damaged := range [][]byte{flipped, intact[:len(intact)/2]} {
		r.must(vfs.WriteFile(r.disk, compacted, damaged))
		in, err := Inspect(r.options())
		if err != nil || len(in.Damaged) != 1 || in.Damaged[0].File != compacted {
			t.Fatalf("doctor reports %v, %v", in.Damaged, err)
		}
	}
	// An operator replaces it with the original from a backup.
	r.must(errors.Join(r.disk.Remove(compacted), vfs.WriteFile(r.disk, original, content)))
	r.bootIntact()
	eq(t, "restored offsets", r.verify(), []int{0, 1, 2, 3, 4, 5})
	r.verifyMinimal()
}

// The names and the content of the files suffice.
func TestCompactedStreamWithoutItsJournal(t *testing.T) {
	r := newTableRun(t, vfs.NewMem())
	rng := rand.New(rand.NewPCG(4, 4))
	for range 3 {
		r.appendRandom(rng, 30, 30, 300)
		r.compact(tombstoneRetention)
	}
	want, _ := r.browse()
	r.stop()
	names, err := r.disk.List(testDir)
	r.must(err)
	for _, name := range names {
		r.must(r.disk.Remove(filepath.Join(testDir, name)))
	}
	r.boot()
	got, _ := r.browse()
	eq(t, "offsets", got, want)
}
