package stream

import (
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/flow"
	"github.com/firemq/firemq/internal/frames/chunk"
	"github.com/firemq/firemq/internal/leak"
	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/internal/vfs"
)

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }

func must(t testing.TB, err error) {
	if t.Helper(); err != nil {
		t.Fatal(err)
	}
}

// rig is a stream with a journal that is a list of records.
type rig struct {
	*Log
	found   Recovery
	records [][]byte // committed
}

func (*rig) Position() uint64 { return 10 }
func (*rig) Full() bool       { return false }
func (*rig) CommitSoon()      {}

func (r *rig) Commit() error {
	var sealed [][]byte
	r.set.Seal(func(body []byte) { sealed = append(sealed, slices.Clone(body)) })
	r.set.Cut()
	err := r.set.BeforeCommit()
	for vfs.Full(err) {
		err = r.set.BeforeCommit()
	}
	if err == nil {
		r.records = append(r.records, sealed...)
		r.set.Committed()
	}
	return err
}

// oldCluster is the disk of a cluster with a node that cannot read stream records.
type oldCluster struct{ vfs.FS }

func (oldCluster) ReadableFormat() int { return 4 }

func newRig(t testing.TB, fs vfs.FS, c Config) *rig {
	r := new(rig)
	s := NewSet(Options{
		FS: fs, Dir: "streams", Log: slog.New(slog.DiscardHandler), Journal: r, OnFlush: func() {},
		Now: func() int64 { return 0 }, MemoryLimit: func() int64 { return 1 << 20 }, Offloading: offloadingOf(t, fs),
	})
	t.Cleanup(func() {
		s.Close(false)
		if s.buffered.Load() != 0 || s.Unwritten() != 0 {
			t.Errorf("%d bytes are buffered and %d unwritten after Close", s.buffered.Load(), s.Unwritten())
		}
	})
	r.Log = s.Log(1)
	r.Configure(c)
	return r
}

func open(t testing.TB, fs vfs.FS, c Config, records ...[]byte) *rig {
	r := newRig(t, fs, c)
	r.records = slices.Clone(records)
	for i, body := range records {
		must(t, r.set.Replay(uint64(i+1), body))
	}
	must(t, r.set.Scan())
	var err error
	r.found, err = r.Recover(false)
	must(t, errors.Join(err, r.set.Repair(), r.Commit()))
	return r
}

var unlimited = Config{MaxBytes: -1}

// publish appends the IDs in [from, to). The ID is also the message's content and timestamp.
func publish(l *rig, from, to uint64, padding int) {
	var entries []chunk.Published
	for id := from; id < to; id++ {
		e := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32(nil, uint32(8+padding)), id)
		entries = append(entries, chunk.Published{ID: id, Entry: append(e, make([]byte, padding)...)})
	}
	l.AppendNative("p", entries, int64(to-1))
}

func readAll(t testing.TB, r *Reader) (ids []uint64, damaged int) {
	defer r.Close()
	for {
		c, err := r.Next()
		if _, ok := errors.AsType[*Damage](err); ok {
			damaged++
			continue
		}
		if must(t, err); c == nil {
			return ids, damaged
		}
		offset := c.First
		for e, rest := chunk.Cut(c.Data); e != nil; e, rest = chunk.Cut(rest) {
			if id := binary.BigEndian.Uint64(e.Message()); id != offset {
				t.Fatalf("offset %d has message %d", offset, id)
			}
			ids, offset = append(ids, offset), offset+1
		}
	}
}

func fromFirst(l *rig) *Reader { return l.NewReader(Start{Origin: FromFirst}, func() {}) }

// The power fails at a random operation, and the disk is sometimes full. The publisher resends what
// was not confirmed, so every ID must be stored exactly once. The first runs of some seeds belong
// to a rolling upgrade.
func TestPowerFailures(t *testing.T) {
	seeded.Each(t, 30, 150, func(t *testing.T, seed uint64) {
		rng, disk := rand.New(rand.NewPCG(seed, 0)), vfs.NewMem()
		config := Config{SegmentBytes: 1 + rng.Int64N(200_000), MaxBytes: []int64{-1, 0, 150_000}[seed%3]}
		var confirmed uint64
		var records [][]byte
		for run := range uint64(5) {
			var image *vfs.Mem
			var l *rig
			countdown := rng.IntN(40)
			var fs vfs.FS = &vfs.Faults{FS: disk, Check: func(op vfs.Op) error {
				if op.Changes() && l != nil {
					countdown--
				}
				if countdown < 0 && image == nil {
					image, records = disk.Crash(rng.Uint64()), slices.Clone(l.records)
				}
				if op.Kind == vfs.OpWrite && rng.IntN(8) == 0 {
					return &vfs.Short{N: rng.IntN(op.Len), Err: syscall.ENOSPC}
				}
				return nil
			}}
			if run < seed%4 {
				fs = oldCluster{fs}
			}
			l = open(t, fs, config, records...)
			ids, damaged := readAll(t, fromFirst(l))
			stats := l.Stats()
			offset, _ := l.Tracked(Key{Offset, "c"})
			_, early := l.Tracked(Key{Offset, "early"})
			if damaged+len(l.found.Damaged) > 0 || stats.Next < confirmed || offset < confirmed ||
				uint64(len(ids)) != stats.Messages || config.MaxBytes < 0 && stats.First > 0 || confirmed > 0 && !early {
				t.Fatalf("%d confirmed; read %d, stored offset %d, %+v, %+v", confirmed, len(ids), offset, stats, l.found)
			}
			l.Track(Key{Offset, "early"}, 1)
			for image == nil {
				to := confirmed + 1 + rng.Uint64N(40)
				publish(l, confirmed, to, rng.IntN(3000))
				l.Track(Key{Offset, "c"}, to)
				must(t, l.Commit())
				if image == nil {
					confirmed = to
				}
				[]func(){l.set.Sweep, l.set.FlushAll, l.set.flushDue, l.set.DescribeAll}[rng.IntN(4)]()
			}
			if run < seed%4 && len(records) > 0 {
				t.Fatal("the journal has a record that an old node cannot read")
			}
			disk = image
		}
	})
}

// countOps returns a disk that counts operations by kind.
func countOps(disk vfs.FS) (vfs.FS, *[vfs.OpList + 1]atomic.Int64) {
	ops := new([vfs.OpList + 1]atomic.Int64)
	return &vfs.Faults{FS: disk, Check: func(op vfs.Op) error {
		ops[op.Kind].Add(1)
		return nil
	}}, ops
}

func TestFileOperationsDoNotGrowWithStreams(t *testing.T) {
	const streams = 50
	disk := vfs.NewMem()
	fs, ops := countOps(disk)
	r := open(t, fs, unlimited)
	commitToAll := func(size int) (syncs int64) {
		before := ops[vfs.OpSync].Load()
		for id := range uint64(streams) {
			r.set.Log(id+1).AppendRouted(nil, make([]byte, size), "", 0)
		}
		must(t, r.Commit())
		return ops[vfs.OpSync].Load() - before
	}
	if small, large := commitToAll(100), commitToAll(directBytes); small != 0 || large != maxWriters {
		t.Errorf("commits took %d and %d fsyncs of segments", small, large)
	}
	if r.set.Pending() == 0 {
		t.Error("producers need not wait for buffers above the limit")
	}
	r.set.flushDue()
	if r.set.Pending() != 0 || r.set.buffered.Load() > r.set.flushThreshold() {
		t.Errorf("%d bytes are still buffered", r.set.buffered.Load())
	}
	commitToAll(100)

	fs, ops = countOps(disk.Crash(1))
	restarted := open(t, fs, unlimited, r.records...)
	for _, l := range restarted.set.Logs()[1:] {
		found, err := l.Recover(false)
		if err != nil || len(found.Damaged) > 0 || l.Stats().Next != 3 {
			t.Fatalf("stream %d: %+v, %+v, %v", l.ID, l.Stats(), found, err)
		}
	}
	must(t, restarted.set.Repair())
	if n := ops[vfs.OpRead].Load() + ops[vfs.OpSync].Load() + ops[vfs.OpTruncate].Load(); n > 0 {
		t.Errorf("recovery read, synced or truncated %d times", n)
	}
}

func TestDamagedJournalSkipsOffsets(t *testing.T) {
	disk := vfs.NewMem()
	l := open(t, disk, unlimited)
	for id := range uint64(4) {
		publish(l, id, id+1, 0)
		must(t, l.Commit())
		if id == 0 {
			l.set.FlushAll()
		}
	}
	for lost := 1; lost <= len(l.records); lost++ {
		r := newRig(t, disk.Crash(1), unlimited)
		for i, body := range l.records {
			if i+1 != lost {
				must(t, r.set.Replay(uint64(i+1), body))
			}
		}
		r.set.JournalDamaged(uint64(lost))
		must(t, r.set.Scan())
		_, err := r.Recover(false)
		must(t, errors.Join(err, r.set.Repair(), r.Commit()))
		want := slices.DeleteFunc([]uint64{0, 1, 2, 3}, func(id uint64) bool { return id > 0 && int(id) == lost-2 })
		next := uint64(4)
		if lost == len(l.records) {
			next = 3 + offsetGap
		}
		ids, damaged := readAll(t, fromFirst(r))
		if stats := r.Stats(); !slices.Equal(ids, want) || damaged > 0 || stats.Next != next || stats.Messages > 4 {
			t.Errorf("without record %d: read %v with %d errors, want %v; %+v", lost, ids, damaged, want, stats)
		}
	}
}

func TestSeekReadsLittle(t *testing.T) {
	read := 0
	l := open(t, &vfs.Faults{FS: vfs.NewMem(), Check: func(op vfs.Op) error {
		if op.Kind == vfs.OpRead {
			read += op.Len
		}
		return nil
	}}, Config{SegmentBytes: 3 << 20, MaxBytes: -1})
	for id := uint64(0); id < 8000; id += 10 {
		publish(l, id, id+10, 1000)
		must(t, l.Commit())
		if id == 5000 { // the rest is read from memory
			l.set.FlushAll()
		}
	}
	for want := uint64(0); want < 8000; want += 37 {
		for _, origin := range []Origin{FromOffset, FromTime} {
			r := l.NewReader(Start{origin, want}, func() {})
			read = 0
			if c, err := r.Next(); err != nil || c == nil || c.First != want/10*10 || read > 1<<20 {
				t.Fatalf("origin %d, value %d: chunk at %d after %d bytes: %v", origin, want, r.chunk.First, read, err)
			}
			r.Close()
		}
	}
}

func TestCorruptionLosesOneChunk(t *testing.T) {
	const chunkSize = headerSize + 12 + 4
	for pos := int64(0); pos < headerSize+3*chunkSize; pos++ {
		disk := vfs.NewMem()
		l := open(t, disk, unlimited)
		for id := range uint64(3) {
			publish(l, id, id+1, 0)
			must(t, l.Commit())
		}
		l.set.FlushAll()
		must(t, l.Commit())
		content, err := vfs.ReadFile(disk, l.path(&l.segments[0]), 1<<20)
		content[pos] ^= 0x10
		must(t, errors.Join(err, vfs.WriteFile(disk, l.path(&l.segments[0]), content)))
		l = open(t, disk, unlimited, l.records...)
		publish(l, 3, 4, 0)
		must(t, l.Commit())
		want := slices.DeleteFunc([]uint64{0, 1, 2, 3}, func(id uint64) bool { return pos >= headerSize && int64(id) == (pos-headerSize)/chunkSize })
		if ids, damaged := readAll(t, fromFirst(l)); !slices.Equal(ids, want) || damaged != 1 {
			t.Fatalf("byte %d: read %v with %d errors, want %v", pos, ids, damaged, want)
		}
	}
}

func TestRemovalWaitsForBackupsAndCommits(t *testing.T) {
	disk := vfs.NewMem()
	l := open(t, disk, Config{SegmentBytes: 150_000, MaxBytes: -1})
	publish(l, 0, 5, 100_000)
	must(t, l.Commit())
	l.set.FlushAll()
	expect := func(files int) {
		t.Helper()
		l.set.Sweep()
		if names, _ := disk.List("streams"); len(names) != files {
			t.Fatalf("files %v, want %d", names, files)
		}
	}
	slow := fromFirst(l)
	slow.Next()
	l.Configure(Config{SegmentBytes: 150_000})
	_, release := l.set.Pin()
	expect(3)
	release()
	expect(1)
	if ids, _ := readAll(t, slow); !slices.Equal(ids, []uint64{4}) {
		t.Errorf("a reader behind retention got %v", ids)
	}
	l.Delete(10)
	expect(1)
	l.Delete(9)
	expect(0)
}

func TestFailedSyncIsFinal(t *testing.T) {
	l := open(t, &vfs.Faults{FS: vfs.NewMem(), Check: vfs.Fail(vfs.OpSync, 1, syscall.ENOSPC)}, unlimited)
	publish(l, 0, 1, 0)
	must(t, l.Commit())
	l.set.FlushAll()
	publish(l, 1, 2, 0)
	if err := l.Commit(); err == nil || vfs.Full(err) || l.Stats().Next != 1 {
		t.Fatalf("Commit: %v, %+v", err, l.Stats())
	}
}

// FuzzSegment gives recovery a chunk with a valid checksum over any trailer, followed by any bytes.
func FuzzSegment(f *testing.F) {
	f.Add(appendField(nil, Offset, "name", 7), []byte(magic+magic))
	f.Fuzz(func(t *testing.T, trailer, tail []byte) {
		disk, s := vfs.NewMem(), segment{number: 1}
		content := append(make([]byte, headerSize), trailer...)
		(&Header{Kind: state}).seal(content, 0, 0, 0)
		must(t, errors.Join(disk.MakeDir("streams"), vfs.WriteFile(disk, "streams/"+s.name(1), append(content, tail...))))
		if l := open(t, disk, unlimited); l.Stats().Bytes != int64(len(content)) {
			t.Fatalf("kept %d bytes, want %d", l.Stats().Bytes, len(content))
		}
	})
}

// FuzzRecord recovers a stream from any journal record.
func FuzzRecord(f *testing.F) {
	seed := open(f, vfs.NewMem(), Config{SegmentBytes: 1})
	for id := range uint64(2) {
		publish(seed, id, id+1, 0)
		must(f, seed.Commit())
	}
	f.Add(slices.Concat(seed.records...))
	f.Fuzz(func(t *testing.T, body []byte) {
		r := newRig(t, vfs.NewMem(), unlimited)
		if r.set.Replay(1, body) != nil {
			return
		}
		if _, err := r.Recover(false); err != nil {
			return
		}
		must(t, r.Commit())
		want := r.Stats()
		if got := open(t, vfs.NewMem(), unlimited, append([][]byte{body}, r.records...)...).Stats(); got.Next != want.Next {
			t.Fatalf("a second recovery gives %+v, want %+v", got, want)
		}
	})
}

func FuzzName(f *testing.F) {
	f.Add("7-0000000002-19-1700000000000-00c0ffee.seg")
	f.Fuzz(func(t *testing.T, name string) {
		var want segment
		var wantID uint64
		_, err := fmt.Sscanf(name, "%d-%d-%d-%d-%x.seg", &wantID, &want.number, &want.first, &want.after, &want.salt)
		valid := err == nil && want.after >= 0 && want.name(wantID) == name
		if id, s, ok := parseName(name); ok != valid || ok && (id != wantID || s != want) {
			t.Fatalf("got %d, %+v, %t", id, s, ok)
		}
	})
}

// BenchmarkRecoverManySegments recovers a stream from a directory with 400,000 files.
func BenchmarkRecoverManySegments(b *testing.B) {
	b.Chdir(b.TempDir())
	l := open(b, vfs.OS{}, Config{SegmentBytes: 1, MaxBytes: -1})
	l.set.o.NoSync = true
	for id := range uint64(400_000) {
		publish(l, id, id+1, 0)
		l.closeChunk()
		if id%1000 == 999 {
			must(b, l.Commit())
			l.set.FlushAll()
		}
	}
	l.records = nil
	l.set.DescribeAll()
	must(b, l.Commit())
	for b.Loop() {
		if r := open(b, vfs.OS{}, unlimited, l.records...); r.Stats() != l.Stats() {
			b.Fatalf("recovered %+v, want %+v", r.Stats(), l.Stats())
		}
	}
}

// BenchmarkAppend commits 1,000 messages at a time to one stream or to 1,000, without a disk.
func BenchmarkAppend(b *testing.B) {
	for _, streams := range []int{1, 1000} {
		b.Run(fmt.Sprint("streams=", streams), func(b *testing.B) {
			s := newRig(b, vfs.Frozen{}, unlimited).set
			s.o.MemoryLimit = func() int64 { return 1 << 30 }
			var logs []*Log
			for id := range streams {
				logs = append(logs, s.Log(uint64(id+1)))
			}
			body, n := make([]byte, 256), 0
			commit := func() {
				s.Seal(func([]byte) {})
				s.Cut()
				must(b, s.BeforeCommit())
				s.Committed()
				if s.buffered.Load() > s.flushThreshold() {
					s.flushDue()
				}
			}
			b.ReportAllocs()
			for b.Loop() {
				logs[n%streams].AppendRouted(nil, body, "", 0)
				n++
				if n%1000 == 0 {
					commit()
				}
			}
		})
	}
}

func TestSizeLimitAppliesBeforeSweep(t *testing.T) {
	l := open(t, vfs.NewMem(), Config{SegmentBytes: 150_000})
	publish(l, 0, 5, 100_000)
	must(t, l.Commit())
	ids, _ := readAll(t, fromFirst(l))
	if stats := l.Stats(); !slices.Equal(ids, []uint64{4}) || stats.First != 4 || stats.Messages != 1 {
		t.Errorf("read %v, with %+v", ids, stats)
	}
}

func TestLastChunkOfLargePublish(t *testing.T) {
	l := open(t, vfs.NewMem(), unlimited)
	publish(l, 0, 12_000, 0)
	must(t, l.Commit())
	if ids, _ := readAll(t, l.NewReader(Start{Origin: FromLast}, func() {})); len(ids) != 12_000-maxChunkEntries {
		t.Errorf("the last chunk has %d entries", len(ids))
	}
}

func TestDeferredWritesAreSyncedInSteps(t *testing.T) {
	const messages, size = 100, 40 << 10
	disk := vfs.NewMem()
	fs, ops := countOps(disk)
	r := open(t, fs, unlimited)
	r.set.o.Backlog = flow.NewBacklog(time.Millisecond)
	for id := range uint64(messages) {
		publish(r, id, id+1, size)
		must(t, r.Commit())
	}
	before := ops[vfs.OpSync].Load()
	r.set.FlushAll()
	if syncs := ops[vfs.OpSync].Load() - before; syncs < messages*size/r.set.o.Backlog.Target() || r.set.Unwritten() != 0 {
		t.Errorf("%d fsyncs leave %d bytes unwritten", syncs, r.set.Unwritten())
	}
	if ids, damaged := readAll(t, fromFirst(open(t, disk.Crash(1), unlimited, r.records...))); len(ids) != messages || damaged != 0 {
		t.Errorf("read %d messages and %d damaged chunks", len(ids), damaged)
	}
}
