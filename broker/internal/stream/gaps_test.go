package stream

import (
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"

	"github.com/firemq/firemq/internal/frames/chunk"
	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/internal/vfs"
)

const rewindTime int64 = gapEpoch + 1000*86400e3

// openRewound is open without a commit. A nil record is damaged.
func openRewound(t testing.TB, fs vfs.FS, c Config, at int64, records [][]byte) *rig {
	r := newRig(t, fs, c)
	r.records = slices.Clone(records)
	for i, body := range records {
		if body == nil {
			r.set.JournalDamaged(uint64(i + 1))
		}
		must(t, r.set.Replay(uint64(i+1), body))
	}
	must(t, r.set.Scan())
	var err error
	r.found, err = r.Recover(true)
	must(t, errors.Join(err, r.set.Repair()))
	r.set.LeaveGaps(at)
	return r
}

// commitNext commits a message whose content is its offset.
func commitNext(t testing.TB, l *rig) (offset uint64) {
	offset = l.Stats().Next
	publish(l, offset, offset+1, 0)
	must(t, l.Commit())
	return offset
}

// rewoundAfter returns a stream with a number of messages and then a gap.
func rewoundAfter(t testing.TB, disk *vfs.Mem, messages int) *rig {
	l := open(t, disk, unlimited)
	for range messages {
		commitNext(t, l)
	}
	return openRewound(t, disk, unlimited, rewindTime, l.records)
}

func TestGapArithmetic(t *testing.T) {
	seeded.Each(t, 30, 300, func(t *testing.T, seed uint64) {
		rng := rand.New(rand.NewPCG(seed, 0))
		var gaps *Gaps
		var used []uint64
		for next := uint64(0); len(used) < 8; next++ {
			for rng.IntN(3) == 0 {
				gaps = &Gaps{First: next, End: next + 1 + rng.Uint64N(3), Earlier: gaps}
				next = gaps.End
			}
			used = append(used, next)
		}
		for from := range used[7] {
			i, _ := slices.BinarySearch(used, from)
			for to := range used[7] {
				j, _ := slices.BinarySearch(used, to)
				n := uint64(max(j-i, 0))
				if gaps.Count(from, to) != n || gaps.Skip(from) != used[i] || n > 0 && gaps.Back(to, n) != used[i] {
					t.Fatalf("from %d to %d in %v: Count %d, Skip %d, Back %d", from, to, used, gaps.Count(from, to), gaps.Skip(from), gaps.Back(to, n))
				}
			}
		}
	})
}

func TestGapEndFollowsTheClock(t *testing.T) {
	const week, busy = 7 * 86400e3, 3000 // ms, and messages per ms
	if used := gapEnd(rewindTime) + week*busy; gapEnd(rewindTime+week) <= used {
		t.Errorf("a restore after a busy week continues below %d", used)
	}
	for _, at := range []int64{1, gapEpoch, math.MaxInt64} {
		if end := gapEnd(at); end < blindGap || end > maxGapEnd {
			t.Errorf("a rewind at %d continues at %d", at, end)
		}
	}
}

// Each start ends in a crash: before or after the gap has reached the journal, its file, or both. Some
// starts follow another rewind, whose clock may be behind.
func TestGapIsLeftOnce(t *testing.T) {
	seeded.Each(t, 60, 600, func(t *testing.T, seed uint64) {
		rng := rand.New(rand.NewPCG(seed, 0))
		disk := vfs.NewMem()
		l := open(t, disk, unlimited)
		var confirmed []uint64
		for range seed % 3 {
			confirmed = append(confirmed, commitNext(t, l))
		}
		at := rewindTime
		next := gapEnd(at)
		for range 8 {
			disk = disk.Crash(rng.Uint64())
			full := rng.IntN(3) == 0
			l = openRewound(t, &vfs.Faults{FS: disk, Check: func(op vfs.Op) error {
				if full && op.Kind == vfs.OpWrite {
					return syscall.ENOSPC
				}
				return nil
			}}, unlimited, at, l.records)
			ids, damaged := readAll(t, fromFirst(l))
			stats := l.Stats()
			if stats.Next != next || !slices.Equal(ids, confirmed) || stats.Messages != uint64(len(ids)) || damaged+len(l.found.Damaged) > 0 {
				t.Fatalf("read %v, want %v before %d; %+v, %+v", ids, confirmed, next, stats, l.found)
			}
			for range rng.IntN(4) {
				switch rng.IntN(4) {
				case 0:
					confirmed = append(confirmed, commitNext(t, l))
					next++
				case 1:
					must(t, l.Commit())
				default:
					l.set.FlushAll()
				}
			}
			switch rng.IntN(6) {
			case 0:
				at += 7 * 86400e3
				next = gapEnd(at)
			case 1:
				must(t, l.Commit())
				at--
				next += blindGap
			}
		}
	})
}

func TestDamagedJournalCountsNoGap(t *testing.T) {
	for _, flushed := range []bool{false, true} {
		disk := vfs.NewMem()
		l := rewoundAfter(t, disk, 2)
		commitNext(t, l)
		last := commitNext(t, l)
		if flushed {
			l.set.FlushAll()
		}
		for lost := range l.records {
			records := slices.Clone(l.records)
			records[lost] = nil
			stats := openRewound(t, disk.Crash(1), unlimited, rewindTime, records).Stats()
			if stats.Messages > 4 || stats.Next <= last {
				t.Errorf("without record %d, flushed %t: %+v", lost, flushed, stats)
			}
		}
	}
}

func TestReaderInAGapOutlastsRetention(t *testing.T) {
	for name, remove := range map[string]func(*rig){
		"start offset": func(l *rig) { l.Trim(gapEnd(rewindTime)) },
		"size":         func(l *rig) { l.Configure(Config{MaxBytes: 0}) },
	} {
		l := rewoundAfter(t, vfs.NewMem(), 2)
		waiting := l.NewReader(Start{FromExact, 5}, func() {})
		if c, err := waiting.Next(); c != nil || err != nil {
			t.Fatalf("%s: read %v, %v within the gap", name, c, err)
		}
		remove(l)
		offset := commitNext(t, l)
		l.set.Sweep()
		for _, r := range []*Reader{waiting, l.NewReader(Start{FromExact, 2}, func() {})} {
			if ids, _ := readAll(t, r); !slices.Equal(ids, []uint64{offset}) || r.Missed > 0 {
				t.Errorf("%s: read %v and missed %d, want %d", name, ids, r.Missed, offset)
			}
		}
		behind := l.NewReader(Start{FromExact, 1}, func() {})
		if _, err := behind.Next(); err != ErrExpired || l.Stats().Messages != 1 {
			t.Errorf("%s: a removed offset gives %v; %+v", name, err, l.Stats())
		}
		behind.Close()
	}
}

func TestGapMakesNoCompactionDue(t *testing.T) {
	l := rewoundAfter(t, vfs.NewMem(), 2)
	l.Configure(Config{MaxBytes: -1, Compaction: &Compaction{}})
	l.set.FlushAll()
	l.set.Sweep()
	plan := l.set.NextCompaction()
	plan.Finish(Outcome{Reached: plan.Segments[0].End})
	l.set.Sweep()
	if stats := l.CompactionStats(); l.set.NextCompaction() != nil || stats.DirtyBytes > 0 {
		t.Errorf("a clean stream is due again: %+v", stats)
	}
}

func TestPublishersContinueAfterAGap(t *testing.T) {
	l := memoryLog(t)
	named := func(id uint64) uint64 {
		return l.AppendNative("p", []chunk.Published{{ID: id, Entry: make([]byte, chunk.MessageHeader)}}, 0)
	}
	named(7)
	appendSequenced(l, 1, 10, 0)
	l.CommitInMemory()
	l.leaveGap(rewindTime)
	if repeated, later := named(7), named(20); repeated != 0 || later != 1 {
		t.Errorf("stored %d repeated and %d later messages of a named publisher", repeated, later)
	}
	for _, step := range []struct {
		sequence           int32
		duplicate, refused bool
	}{{10, true, false}, {2, false, true}, {50, false, false}, {60, false, true}, {52, false, false}} {
		if duplicate, e := appendSequenced(l, 1, step.sequence, 0); duplicate != step.duplicate || (e != nil) != step.refused {
			t.Errorf("sequence %d: duplicate is %t, error %v", step.sequence, duplicate, e)
		}
	}
}

func TestGapsOfManyStreamsNeedNoWrite(t *testing.T) {
	const streams = 3000
	fs, ops := countOps(vfs.NewMem())
	r := open(t, fs, unlimited)
	for id := range uint64(streams) {
		r.set.Log(id+1).AppendRouted(nil, nil, "", 0)
	}
	must(t, r.Commit())
	r.set.LeaveGaps(rewindTime)
	created := r.set.Log(streams + 1)
	for _, l := range r.set.Logs() {
		if stats := l.Stats(); stats.Next != gapEnd(rewindTime) || stats.Messages > 1 {
			t.Fatalf("stream %d: %+v", l.ID, stats)
		}
	}
	must(t, r.Commit())
	if writes := ops[vfs.OpWrite].Load(); writes > 0 || created.Stats().Segments > 0 {
		t.Errorf("%d writes to segments; a new stream has %+v", writes, created.Stats())
	}
}
