package stream

import (
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"syscall"
	"testing"

	"github.com/firemq/firemq/internal/chunk"
	"github.com/firemq/firemq/internal/leak"
	"github.com/firemq/firemq/internal/vfs"
)

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }

func must(t testing.TB, err error) {
	if t.Helper(); err != nil {
		t.Fatal(err)
	}
}

func open(t testing.TB, fs vfs.FS, c Config) (*Log, Recovery) {
	s := NewSet(Options{
		FS: fs, Dir: "streams", Log: slog.New(slog.DiscardHandler),
		Now: func() int64 { return 0 }, Committed: func() uint64 { return 10 },
	})
	must(t, s.Scan())
	l := s.Log(1)
	l.Configure(c)
	found, err := l.Recover(false)
	must(t, errors.Join(err, s.Repair()))
	s.started = true // without the timer
	t.Cleanup(func() { s.Close(false) })
	return l, found
}

var unlimited = Config{MaxBytes: -1}

// publish appends the IDs in [from, to). The ID is also the message's content and timestamp.
func publish(l *Log, from, to uint64, padding int) {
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

func fromFirst(l *Log) *Reader { return l.NewReader(Start{Origin: FromFirst}, func() {}) }

// The power fails at a random operation, and the disk is sometimes full. The publisher resends what
// was not confirmed, so every ID must be stored exactly once.
func TestPowerFailures(t *testing.T) {
	for seed := range uint64(150) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng, disk := rand.New(rand.NewPCG(seed, 0)), vfs.NewMem()
			config := Config{SegmentBytes: 1 + rng.Int64N(60_000), MaxBytes: []int64{-1, 0, 50_000}[seed%3]}
			var confirmed uint64
			for range 5 {
				var image *vfs.Mem
				countdown, running := rng.IntN(40), false
				l, found := open(t, &vfs.Faults{FS: disk, Check: func(op vfs.Op) error {
					if op.Changes() {
						if countdown--; countdown == -1 {
							image = disk.Crash(rng.Uint64())
						}
					}
					if running && op.Kind == vfs.OpWrite && rng.IntN(8) == 0 {
						return &vfs.Short{N: rng.IntN(op.Len), Err: syscall.ENOSPC}
					}
					return nil
				}}, config)
				ids, damaged := readAll(t, fromFirst(l))
				stats := l.Stats()
				offset, _ := l.Tracked(Key{Offset, "c"})
				_, early := l.Tracked(Key{Offset, "early"})
				if damaged+len(found.Damaged)+len(found.Missing) > 0 || stats.Next < confirmed || offset < confirmed ||
					uint64(len(ids)) != stats.Next-stats.First || config.MaxBytes < 0 && stats.First > 0 || confirmed > 0 && !early {
					t.Fatalf("%d confirmed; read %d, stored offset %d, %+v, %+v", confirmed, len(ids), offset, stats, found)
				}
				l.Track(Key{Offset, "early"}, 1)
				for running = true; image == nil; l.set.Sweep() {
					to := confirmed + 1 + rng.Uint64N(30)
					publish(l, confirmed, to, rng.IntN(3000))
					l.Track(Key{Offset, "c"}, to)
					err := l.set.Flush()
					for vfs.Full(err) {
						err = l.set.Flush()
					}
					if must(t, err); image == nil {
						confirmed = to
					}
				}
				disk = image
			}
		})
	}
}

func TestSeekReadsLittle(t *testing.T) {
	read := 0
	l, _ := open(t, &vfs.Faults{FS: vfs.NewMem(), Check: func(op vfs.Op) error {
		if op.Kind == vfs.OpRead {
			read += op.Len
		}
		return nil
	}}, Config{SegmentBytes: 3 << 20, MaxBytes: -1})
	for id := uint64(0); id < 8000; id += 10 {
		publish(l, id, id+10, 1000)
		l.closeChunk()
	}
	must(t, l.Flush())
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
		l, _ := open(t, disk, unlimited)
		for id := range uint64(3) {
			publish(l, id, id+1, 0)
			must(t, l.set.Flush())
		}
		l.set.Close(true)
		content, err := vfs.ReadFile(disk, l.segments[0].path, 1<<20)
		content[pos] ^= 0x10
		must(t, errors.Join(err, vfs.WriteFile(disk, l.segments[0].path, content)))
		l, found := open(t, disk, unlimited)
		publish(l, 3, 4, 0)
		must(t, l.set.Flush())
		want := slices.DeleteFunc([]uint64{0, 1, 2, 3}, func(id uint64) bool { return pos >= headerSize && int64(id) == (pos-headerSize)/chunkSize })
		if ids, damaged := readAll(t, fromFirst(l)); !slices.Equal(ids, want) || damaged != 1 || len(found.Damaged) != 1 {
			t.Fatalf("byte %d: read %v with %d errors, want %v; recovery: %+v", pos, ids, damaged, want, found)
		}
	}
}

func TestRemovalWaitsForBackupsAndCommits(t *testing.T) {
	disk := vfs.NewMem()
	l, _ := open(t, disk, Config{SegmentBytes: 150_000})
	publish(l, 0, 5, 100_000)
	must(t, l.Flush())
	expect := func(files int) {
		t.Helper()
		l.set.Sweep()
		if names, _ := disk.List("streams"); len(names) != files {
			t.Fatalf("files %v, want %d", names, files)
		}
	}
	slow := fromFirst(l)
	slow.Next()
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
	l, _ := open(t, &vfs.Faults{FS: vfs.NewMem(), Check: vfs.Fail(vfs.OpSync, 2, syscall.ENOSPC)}, unlimited)
	publish(l, 0, 1, 0)
	if err := l.set.Flush(); err == nil || vfs.Full(err) || l.Stats().Next != 0 {
		t.Fatalf("Flush: %v, %+v", err, l.Stats())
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
		if l, _ := open(t, disk, unlimited); l.Stats().Bytes != int64(len(content)) {
			t.Fatalf("kept %d bytes, want %d", l.Stats().Bytes, len(content))
		}
	})
}
