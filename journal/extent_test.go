package journal

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/firemq/firemq/internal/vfs"
)

func TestMissingEndsAreReportedOnce(t *testing.T) {
	for want, remove := range map[string]func(all map[string][]byte){
		"segment 1 is missing at the start": func(all map[string][]byte) { delete(all, segmentName(1)) },
		"is missing at the end":             func(all map[string][]byte) { delete(all, lastOf(all)) },
		"committed records are missing": func(all map[string][]byte) {
			all[lastOf(all)] = all[lastOf(all)][:len(all[lastOf(all)])-64]
		},
		"segments 1 to ": func(all map[string][]byte) {
			maps.DeleteFunc(all, func(name string, _ []byte) bool { return strings.HasSuffix(name, ".seg") })
		},
	} {
		mem := vfs.NewMem()
		entries := written(t, mem)
		all := files(t, mem, "journal")
		remove(all)
		o := Options{FS: folder(t, all), SegmentBytes: 8 << 10, manual: true}
		j, r := mustOpen(t, o)
		if len(r.damage) != 1 || !strings.Contains(r.damage[0].Reason, want) {
			t.Errorf("damage %+v, want %q", r.damage, want)
		}
		if e := publish(j, "next", Target{9, 9, 0}); e.pos <= entries[len(entries)-1].pos {
			t.Errorf("%s: position %d is used again", want, e.pos)
		}
		mustClose(t, j)
		if _, r = mustOpen(t, o); len(r.damage) > 0 {
			t.Errorf("%s: second start reports %+v", want, r.damage)
		}
	}
}

// Recovery can cut a torn first commit back to the segment header, and records that as the extent.
func TestEmptyLastSegmentIsNotALoss(t *testing.T) {
	mem := vfs.NewMem()
	written(t, mem)
	all := files(t, mem, "journal")
	maps.DeleteFunc(all, func(name string, _ []byte) bool { return strings.HasPrefix(name, "extent-") })
	var number uint64
	if _, err := fmt.Sscanf(lastOf(all), "%d.seg", &number); err != nil {
		t.Fatal(err)
	}
	clear(all[lastOf(all)][headerBytes:])
	all[extent{1, number*(8<<10) + headerBytes}.name()] = nil
	if _, r := mustOpen(t, Options{FS: folder(t, all), SegmentBytes: 8 << 10, manual: true}); len(r.damage) > 0 {
		t.Errorf("damage %+v", r.damage)
	}
}

func TestRejectedReplayChangesNothing(t *testing.T) {
	mem := vfs.NewMem()
	written(t, mem)
	all := files(t, mem, "journal")
	all[newName], all[spareName] = []byte("x"), []byte("x")
	clear(all[segmentName(1)][:headerBytes])
	clear(all[lastOf(all)][headerBytes:])
	fs, rejected := folder(t, all), errors.New("rejected")
	_, _, err := Open(Options{FS: fs, Dir: "journal", Replayed: func(bool) error { return rejected }}, &replayed{})
	if !errors.Is(err, rejected) || !reflect.DeepEqual(files(t, fs, "journal"), all) {
		t.Errorf("the folder changed, or the error is wrong: %v", err)
	}
}

func TestReadErrorAtRecoveryIsNotDamage(t *testing.T) {
	mem := vfs.NewMem()
	written(t, mem)
	all := files(t, mem, "journal")
	all[checkpointName] = []byte("read before it is verified")
	faults := map[error]vfs.Kind{syscall.EMFILE: vfs.OpOpen, syscall.EIO: vfs.OpRead, io.EOF: vfs.OpRead}
	for fault, kind := range faults {
		for nth := int64(1); ; nth++ {
			fs, r := folder(t, all), &replayed{}
			var seen atomic.Int64
			j, _, err := Open(Options{Dir: "journal", manual: true, FS: &vfs.Faults{FS: fs, Check: func(o vfs.Op) error {
				if o.Kind == kind && seen.Add(1) == nth {
					return fault
				}
				return nil
			}}}, r)
			if seen.Load() < nth {
				j.Close()
				break
			}
			if err == nil || len(r.damage) > 0 || !reflect.DeepEqual(files(t, fs, "journal"), all) {
				t.Fatalf("%v at operation %d: error %v, damage %v", fault, nth, err, r.damage)
			}
		}
	}
}

func TestSettleAfterCheckpointIsReplayed(t *testing.T) {
	o := Options{FS: vfs.NewMem(), SegmentBytes: 8 << 10, manual: true}
	j, _ := mustOpen(t, o)
	settle(j, 1, 1, 1)
	c := j.BeginCheckpoint()
	want := settle(j, 1, 2, 2)
	j.step()
	if err := c.Save(func(io.Writer) error { return nil }); err != nil {
		t.Fatal(err)
	}
	mustClose(t, j)
	_, r := mustOpen(t, o)
	r.expect(t, []entry{want})
}

// watchedFS counts the files open for reading, and flips a bit in the next reads.
type watchedFS struct {
	vfs.FS
	open, flips atomic.Int64
}

type watchedFile struct {
	vfs.File
	fs *watchedFS
}

func (w *watchedFS) Open(name string) (vfs.File, error) {
	f, err := w.FS.Open(name)
	if err != nil {
		return nil, err
	}
	if w.open.Add(1) > readerSlots {
		return nil, syscall.EMFILE
	}
	return watchedFile{f, w}, nil
}

func (f watchedFile) Close() error {
	f.fs.open.Add(-1)
	return f.File.Close()
}

func (f watchedFile) ReadAt(p []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(p, off)
	if f.fs.flips.Add(-1) >= 0 {
		p[len(p)-1] ^= 1
	}
	return n, err
}

func TestOnlyRepeatedMismatchIsCorruption(t *testing.T) {
	fs := &watchedFS{FS: vfs.NewMem()}
	j, _ := mustOpen(t, Options{FS: fs, SegmentBytes: 8 << 10, manual: true})
	e := publish(j, "body", Target{1, 1, 0})
	j.step()
	for flips, want := range map[int64]error{1: nil, 2: ErrCorrupt} {
		fs.flips.Store(flips)
		if err := j.Read(e.pos, func([]byte) error { return nil }); !errors.Is(err, want) {
			t.Errorf("%d bad reads: %v, want %v", flips, err, want)
		}
	}
}

func TestOpenFilesAreBounded(t *testing.T) {
	j, _ := mustOpen(t, Options{FS: &watchedFS{FS: vfs.NewMem()}, SegmentBytes: 8 << 10, manual: true})
	var readers sync.WaitGroup
	for i := range uint64(10 * MaxOpenFiles) {
		e := publish(j, fmt.Sprintf("%3000d", i), Target{1, i + 1, 0})
		j.step()
		readers.Go(func() {
			var got string
			if err := j.Read(e.pos, func(p []byte) error { got = string(p); return nil }); got != e.payload {
				t.Errorf("message %d: %v", i, err)
			}
		})
	}
	readers.Wait()
}

func FuzzParseExtent(f *testing.F) {
	f.Add("extent-1-33558584")
	f.Fuzz(func(t *testing.T, name string) {
		if e, ok := parseExtent(name); ok && strings.Trim(name[len("extent"):], "-0123456789") != "" {
			t.Errorf("%q is accepted as %+v", name, e)
		}
	})
}
