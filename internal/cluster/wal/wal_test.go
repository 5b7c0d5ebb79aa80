package wal

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/firemq/firemq/internal/leak"
	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/internal/vfs"
)

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }

func noError(t testing.TB, err error) {
	if err != nil {
		t.Helper()
		t.Fatal(err)
	}
}

func options(fsys vfs.FS) Options { return Options{FS: fsys, Dir: "/wal", SegmentBytes: 4 << 10} }

func open(t testing.TB, o Options, base Base) (*Log, *Content) {
	t.Helper()
	c, err := Read(o, base)
	noError(t, err)
	l, err := Open(o, c)
	noError(t, err)
	return l, c
}

func newLog(t testing.TB) (*Log, *vfs.Mem) {
	mem := vfs.NewMem()
	noError(t, Create(options(mem), Base{}))
	l, _ := open(t, options(mem), Base{})
	return l, mem
}

func hardState(term uint64) *pb.HardState { return &pb.HardState{Term: &term, Vote: new(uint64(7))} }

// entry has zeros in its data, as the unwritten sectors of a torn write have.
func entry(term, index uint64) *pb.Entry {
	return &pb.Entry{Term: &term, Index: &index, Data: append(make([]byte, 600), byte(index))}
}

func save(t testing.TB, l *Log, term, from, to uint64) {
	t.Helper()
	for i := from; i <= to; i++ {
		noError(t, l.Save(hardState(term), []*pb.Entry{entry(term, i)}))
	}
}

func readAll(t testing.TB, mem *vfs.Mem, name string) []byte {
	b, err := vfs.ReadFile(mem, "/wal/"+name, 1<<30)
	noError(t, err)
	return b
}

func TestOverwrittenEntriesAreForgotten(t *testing.T) {
	l, mem := newLog(t)
	save(t, l, 1, 1, 20)
	save(t, l, 2, 2, 3)
	for base, want := range map[Base]int{{}: 3, {Index: 3, Term: 2}: 0} {
		if c, err := Read(options(mem), base); err != nil || len(c.Entries) != want {
			t.Errorf("after %v: %d entries, %v", base, len(c.Entries), err)
		}
	}
}

// A leader of a later term can restore the entries that another leader has replaced.
func TestOverwrittenEntriesOfALaterTermAreNoDamage(t *testing.T) {
	l, mem := newLog(t)
	noError(t, l.Save(hardState(4), []*pb.Entry{entry(2, 2), entry(2, 3), entry(4, 4)}))
	noError(t, l.Save(hardState(5), []*pb.Entry{entry(3, 2), entry(5, 3)}))
	noError(t, l.Close())
	c, err := Read(options(mem), Base{Index: 2, Term: 3})
	noError(t, err)
	if len(c.Entries) != 1 || c.Entries[0].GetTerm() != 5 {
		t.Errorf("read the entries %v", c.Entries)
	}
}

func TestReleaseKeepsTheTailAndTheVote(t *testing.T) {
	l, mem := newLog(t)
	save(t, l, 1, 1, 60)
	for index := uint64(1); index <= 60; index += 3 {
		l, c := open(t, options(mem), Base{Index: index, Term: 1})
		noError(t, errors.Join(l.Release(index), l.Close()))
		if len(c.Entries) != int(60-index) || c.Hard.GetVote() != 7 {
			t.Fatalf("after index %d: %d entries, %v", index, len(c.Entries), c.Hard)
		}
	}
	if names, _ := mem.List("/wal"); len(names) > 2+maxSpares {
		t.Errorf("files were not released: %v", names)
	}
}

func TestStateOlderThanASnapshotIsDamage(t *testing.T) {
	l, mem := newLog(t)
	save(t, l, 1, 1, 10)
	noError(t, l.Reset(5))
	if _, err := Read(options(mem), Base{Index: 2, Term: 1}); !errors.Is(err, ErrDamaged) {
		t.Fatal(err)
	}
}

// TestEveryDamageIsDetected changes each part of each file. Read must report damage or lose nothing.
func TestEveryDamageIsDetected(t *testing.T) {
	const entries = 16
	l, mem := newLog(t)
	save(t, l, 1, 1, entries)
	noError(t, l.Close())
	names, _ := mem.List("/wal")
	for _, name := range names {
		original := readAll(t, mem, name)
		check := func(what string, at int) {
			c, err := Read(options(mem), Base{})
			if !errors.Is(err, ErrDamaged) && (err != nil || len(c.Entries) != entries || c.Hard.GetVote() != 7) {
				t.Fatalf("%s at %d of %s: %d entries, %v", what, at, name, len(c.Entries), err)
			}
		}
		for at := 0; at < len(original); at += 3 {
			flipped, zeroed := slices.Clone(original), slices.Clone(original)
			flipped[at] ^= 1 << (at % 8)
			clear(zeroed[at:min(at+512, len(zeroed))])
			for what, b := range map[string][]byte{"flip": flipped, "zeros": zeroed, "end": original[:at]} {
				noError(t, vfs.WriteFile(mem, "/wal/"+name, b))
				check(what, at)
			}
		}
		noError(t, mem.Remove("/wal/"+name))
		check("removal", 0)
		noError(t, vfs.WriteFile(mem, "/wal/"+name, original))
	}
}

func TestLaterWriteProvesDamageWithoutTheMark(t *testing.T) {
	l, mem := newLog(t)
	save(t, l, 1, 1, 1)
	oldMark := readAll(t, mem, markFile)
	save(t, l, 1, 2, 4)
	name := l.segments[len(l.segments)-1].name()
	b := readAll(t, mem, name)
	clear(b[l.end-1000 : l.end-700])
	noError(t, errors.Join(vfs.WriteFile(mem, "/wal/"+name, b), vfs.WriteFile(mem, "/wal/"+markFile, oldMark)))
	if _, err := Read(options(mem), Base{}); !errors.Is(err, ErrDamaged) {
		t.Fatal(err)
	}
}

func TestSmallBatchesRarelyChangeTheFileLength(t *testing.T) {
	l, mem := newLog(t)
	l.o.SegmentBytes = 4 * growBytes
	lengths := map[int]bool{}
	last := uint64(0)
	for l.end < 2*growBytes+growBytes/2 {
		last++
		save(t, l, 1, last, last)
		lengths[len(readAll(t, mem, l.segments[len(l.segments)-1].name()))] = true
	}
	c, err := Read(options(mem.Crash(1)), Base{})
	noError(t, err)
	if len(lengths) != 3 || c.lastIndex() != last || c.Torn != "" {
		t.Errorf("%d batches gave %d file lengths, and recover up to %d with the torn write %q", last, len(lengths), c.lastIndex(), c.Torn)
	}
}

// TestCrashesAndFullDisksLoseNothing interrupts random operations, and retries those that lack space.
func TestCrashesAndFullDisksLoseNothing(t *testing.T) {
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 0))
		_, mem := newLog(t)
		base, synced := Base{Term: 1}, uint64(0)
		for range 5 {
			l, c := open(t, options(mem), base)
			if c.lastIndex() < synced || (c.lastIndex()-synced)%2 != 0 {
				t.Fatalf("seed %d: the log ends at %d, want %d and whole batches", seed, c.lastIndex(), synced)
			}
			synced = c.lastIndex()
			fuse := rng.IntN(80)
			l.closeSegment()
			l.o.FS = &vfs.Faults{FS: mem, Check: func(op vfs.Op) error {
				if fuse--; fuse < 0 {
					return errors.New("power failure")
				}
				if op.Kind == vfs.OpWrite && rng.IntN(6) == 0 {
					return &vfs.Short{N: rng.IntN(op.Len), Err: syscall.ENOSPC}
				}
				return nil
			}}
			for err := error(nil); err == nil || vfs.Full(err); {
				if err = l.Save(hardState(1), []*pb.Entry{entry(1, synced+1), entry(1, synced+2)}); err != nil {
					continue
				}
				synced += 2
				if rng.IntN(4) == 0 {
					base.Index += rng.Uint64N(synced - base.Index + 1)
					err = l.Release(base.Index)
				}
			}
			mem = mem.Crash(seed)
		}
	}
}

// legacyFile encodes batches of one entry as the releases before format 6 did.
func legacyFile(t testing.TB, entries uint64) (file []byte) {
	var sum uint32
	add := func(kind uint64, m proto.Message) {
		data, err := proto.Marshal(m)
		noError(t, err)
		sum = crc32.Update(sum, castagnoli, data)
		b := protowire.AppendVarint(protowire.AppendTag(nil, 1, protowire.VarintType), kind)
		b = protowire.AppendVarint(protowire.AppendTag(b, 2, protowire.VarintType), uint64(sum))
		b = protowire.AppendBytes(protowire.AppendTag(b, 3, protowire.BytesType), data)
		file = append(order.AppendUint64(file, uint64(len(b))), b...)
		file = append(file, make([]byte, padded(len(b))-len(b))...)
	}
	add(legacyChecksum, nil)
	for i := range entries {
		add(legacyEntry, entry(1, i+1))
		add(legacyHard, hardState(1))
	}
	return file
}

func legacyLog(t testing.TB, file []byte) Options {
	mem := vfs.NewMem()
	noError(t, mem.MakeDir("/wal"))
	noError(t, vfs.WriteFile(mem, "/wal/"+fmt.Sprintf(legacyName, 0, 0), slices.Concat(file, make([]byte, 8<<10))))
	return options(mem)
}

func TestLegacyDamageIsDetected(t *testing.T) {
	original := legacyFile(t, 6)
	lastWrite := len(legacyFile(t, 5))
	for at := range lastWrite {
		flipped, zeroed := slices.Clone(original), slices.Clone(original)
		flipped[at] ^= 1 << (at % 8)
		clear(zeroed[at:min(at+512, lastWrite)])
		for _, b := range [][]byte{flipped, zeroed} {
			c, err := Read(legacyLog(t, b), Base{})
			if !errors.Is(err, ErrDamaged) && (err != nil || len(c.Entries) != 6) {
				t.Fatalf("damage at %d: %d entries, %v", at, len(c.Entries), err)
			}
		}
	}
}

func TestLegacyLogIsConvertedDespiteCrashes(t *testing.T) {
	torn := legacyFile(t, 6)[:len(legacyFile(t, 5))+100]
	for fuse, done := 0, false; !done; fuse++ {
		o := legacyLog(t, torn)
		mem, left := o.FS.(*vfs.Mem), fuse
		c, err := Read(o, Base{})
		if err != nil || c.Torn == "" {
			t.Fatalf("torn write: %q, %v", c.Torn, err)
		}
		o.FS = &vfs.Faults{FS: mem, Check: func(vfs.Op) error {
			if left--; left < 0 {
				return errors.New("power failure")
			}
			return nil
		}}
		_, err = Open(o, c)
		done, mem = err == nil, mem.Crash(uint64(fuse))
		_, c = open(t, options(mem), Base{})
		names, _ := mem.List("/wal")
		if len(c.Entries) != 5 || !bytes.Equal(c.Entries[4].Data, entry(1, 5).Data) || c.Hard.GetVote() != 7 || slices.ContainsFunc(names, isLegacy) {
			t.Fatalf("crash at operation %d: %d entries, %v, files %v", fuse, len(c.Entries), c.Hard, names)
		}
	}
}

func checkFuzzed(t *testing.T, o Options) {
	c, err := Read(o, Base{})
	if err != nil && !errors.Is(err, ErrDamaged) {
		t.Fatal(err)
	}
	for i, e := range c.Entries {
		if e.GetIndex() != uint64(i+1) {
			t.Fatalf("entry %d has index %d", i+1, e.GetIndex())
		}
	}
}

func FuzzSegment(f *testing.F) {
	l, mem := newLog(f)
	save(f, l, 1, 1, 2)
	name := l.segments[len(l.segments)-1].name()
	f.Add(readAll(f, mem, name), readAll(f, mem, markFile))
	f.Fuzz(func(t *testing.T, segment, mark []byte) {
		noError(t, errors.Join(vfs.WriteFile(mem, "/wal/"+name, segment), vfs.WriteFile(mem, "/wal/"+markFile, mark)))
		o := options(mem)
		checkFuzzed(t, o)
		o.Restore = func(index uint64, data []byte) { copy(data, entry(1, index).Data) }
		checkFuzzed(t, o)
	})
}

func FuzzLegacy(f *testing.F) {
	f.Add(legacyFile(f, 2))
	f.Fuzz(func(t *testing.T, file []byte) { checkFuzzed(t, legacyLog(t, file)) })
}

// In a reused segment, only a batch's first page may be written in part, and that page is in the cache.
func TestBatchesAreWrittenInWholePages(t *testing.T) {
	rng := seeded.Rand(t)
	var writes []vfs.Op
	o := options(&vfs.Faults{FS: vfs.NewMem(), Check: func(op vfs.Op) error {
		if op.Kind == vfs.OpWrite && strings.HasSuffix(op.Name, ".wal") {
			writes = append(writes, op)
		}
		return nil
	}})
	o.SegmentBytes = 16 << 20
	noError(t, Create(o, Base{}))
	l, _ := open(t, o, Base{})
	noError(t, l.Save(hardState(1), nil))
	noError(t, l.file.Truncate(int64(o.SegmentBytes)))
	l.size, writes = o.SegmentBytes, nil
	var saved []*pb.Entry
	for range 12 {
		first := len(saved)
		for range rng.IntN(20) {
			e := entry(1, uint64(len(saved)+1))
			e.Data = make([]byte, rng.IntN([]int{100, directBytes, 2 * directBytes}[rng.IntN(3)]))
			rand.NewChaCha8([32]byte{byte(len(saved))}).Read(e.Data)
			saved = append(saved, e)
		}
		noError(t, l.Save(hardState(1), saved[first:]))
	}
	for _, w := range writes {
		if end := int(w.Off) + w.Len; end%pageSize != 0 && end > pageEnd(int(w.Off)) {
			t.Errorf("a write of %d bytes at %d ends within a new page", w.Len, w.Off)
		}
	}
	c, err := Read(o, Base{})
	noError(t, err)
	if !slices.EqualFunc(c.Entries, saved, func(a, b *pb.Entry) bool { return bytes.Equal(a.Data, b.Data) }) {
		t.Errorf("the %d entries that were read differ from the %d saved ones", len(c.Entries), len(saved))
	}
}
