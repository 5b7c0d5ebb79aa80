package journal

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/internal/vfs"
)

func healthy(vfs.Op) error { return nil }

// live runs the model for one life of a process, which ends with a kill or a clean stop.
func (m *model) live(check func(vfs.Op) error, actions int) {
	m.note("open")
	r := &replayed{}
	j, _, err := Open(Options{FS: &vfs.Faults{FS: m.mem, Check: check}, Dir: "journal", SegmentBytes: 8 << 10, manual: true}, r)
	if errors.Is(err, syscall.EIO) {
		return
	}
	if err != nil {
		m.fatalf("open: %v", err)
	}
	m.j = j
	m.compare(r)
	for range actions {
		m.act()
	}
	if m.rng.IntN(4) == 0 {
		m.note("close")
		j.Close() // it reports the injected error again
	}
	m.safe = j.Committed()
}

// losePowerInCommit leaves a torn commit for the next start to cut off.
func (m *model) losePowerInCommit() {
	m.live(func(o vfs.Op) error {
		if o.Kind == vfs.OpSync && m.j != nil && m.j.Pending() > 2000 {
			return errCrash
		}
		return nil
	}, 60)
	m.losePower()
}

func (m *model) losePower() {
	m.note("crash at %d", m.safe)
	m.mem = m.mem.Crash(m.rng.Uint64())
}

// Each write and each sync fails in turn, including those of a start. The journal then restarts
// without a crash and continues, and only then loses power.
func TestEveryDiskError(t *testing.T) {
	seeded.Each(t, 4, 40, func(t *testing.T, seed uint64) {
		for n := int64(1); ; n++ {
			m := newModel(t, seed)
			fault := &vfs.DiskError{N: n, Seed: seed}
			m.losePowerInCommit()
			m.note("error at operation %d", n)
			m.live(fault.Check, 100)
			if !fault.Happened() {
				return
			}
			if m.rng.IntN(4) == 0 { // an error of the keeper does not stop the journal
				m.losePower()
			}
			for _, actions := range []int{0, 5, 40} {
				m.live(healthy, actions)
				if m.rng.IntN(2) == 0 {
					m.losePower()
					m.live(healthy, 0)
				}
			}
			m.losePower()
			m.live(healthy, 0)
		}
	})
}

// failCommit commits some messages, and then fails the fsync of one more. It returns them all.
func failCommit(t *testing.T, mem *vfs.Mem, backlog int) (all []entry) {
	failing := false
	disk := &vfs.Faults{FS: mem, Check: func(o vfs.Op) error {
		if failing && o.Kind == vfs.OpSync {
			return syscall.EIO
		}
		return nil
	}}
	j, _ := mustOpen(t, Options{FS: disk, SegmentBytes: 1 << 20, manual: true})
	for i := range backlog + 1 {
		failing = i == backlog
		all = append(all, publish(j, strings.Repeat("x", 3000), Target{1, uint64(i + 1), 0}))
		if j.step() == failing {
			t.Fatalf("commit %d has the wrong result", i)
		}
	}
	return all
}

func TestStartWritesOnlyTheLastCommitAgain(t *testing.T) {
	for _, backlog := range []int{1, 100, 1000} {
		mem := vfs.NewMem()
		all := failCommit(t, mem, backlog)
		written := 0
		disk := &vfs.Faults{FS: mem, Check: func(o vfs.Op) error {
			if o.Kind == vfs.OpWrite {
				written += o.Len
			}
			return nil
		}}
		_, r := mustOpen(t, Options{FS: disk, manual: true})
		r.expect(t, all)
		if want := int(MessageSize(1, 3000)); written != want {
			t.Errorf("with %d messages, the start wrote %d bytes, want %d", backlog, written, want)
		}
		_, r = mustOpen(t, Options{FS: mem.Synced(), manual: true})
		r.expect(t, all)
	}
}

// A clean page can be evicted after the start has read it. A full disk can also refuse the write, and
// the start then drops the page itself.
func TestStartDoesNotReplayACommitThatIsGone(t *testing.T) {
	const name = "journal/0000000001.seg"
	for cause, check := range map[string]func(*vfs.Mem, vfs.Op) error{
		"eviction": func(mem *vfs.Mem, o vfs.Op) error {
			if o.Kind == vfs.OpRead && o.Off > headerBytes {
				return vfs.DropCacheOf(mem, name)
			}
			return nil
		},
		"full disk": func(_ *vfs.Mem, o vfs.Op) error {
			if o.Kind == vfs.OpWrite {
				return syscall.ENOSPC
			}
			return nil
		},
	} {
		t.Run(cause, func(t *testing.T) {
			mem := vfs.NewMem()
			all := failCommit(t, mem, 3)
			o := Options{FS: &vfs.Faults{FS: mem, Check: func(op vfs.Op) error { return check(mem, op) }}, Dir: "journal", manual: true}
			if _, _, err := Open(o, &replayed{}); !errors.Is(err, vfs.ErrChanged) {
				t.Fatalf("the first start returned %v", err)
			}
			_, r := mustOpen(t, o)
			r.expect(t, all[:3])
		})
	}
}

// The power fails within a commit, whose later records survive. The first start cannot erase them.
func TestFailedErasureIsRepeated(t *testing.T) {
	for nth := int64(1); nth <= 3; nth++ {
		mem := vfs.NewMem()
		j, _ := mustOpen(t, Options{FS: mem, manual: true})
		kept := publish(j, "kept", Target{1, 1, 0})
		j.step()
		torn := publish(j, "torn", Target{1, 2, 0})
		settle(j, 1, 2, 2)
		j.step()
		mem = mem.Synced()
		f, err := mem.OpenWrite("journal/0000000001.seg")
		if err == nil {
			_, err = f.WriteAt(make([]byte, recordHead), int64(torn.pos-j.cur.base))
		}
		if err := errors.Join(err, f.Sync()); err != nil {
			t.Fatal(err)
		}

		disk := &vfs.Faults{FS: mem, Check: vfs.Fail(vfs.OpSync, nth, syscall.EIO)}
		if _, _, err := Open(Options{FS: disk, Dir: "journal", manual: true}, &replayed{}); !errors.Is(err, syscall.EIO) {
			t.Fatalf("fsync %d: the first start returned %v", nth, err)
		}
		j, _ = mustOpen(t, Options{FS: mem, manual: true})
		again := publish(j, "anew", Target{1, 2, 0}) // it ends where the old settlement begins
		j.step()
		_, r := mustOpen(t, Options{FS: mem.Synced(), manual: true})
		r.expect(t, []entry{kept, again})
	}
}

// unmappable is a file system whose files cannot be mapped.
type unmappable struct {
	vfs.OS
	err error
}

type unmappableFile struct {
	vfs.File
	err error
}

func (u unmappable) Open(name string) (vfs.File, error) {
	f, err := u.OS.Open(name)
	return unmappableFile{f, u.err}, err
}

func (f unmappableFile) Map(int64) ([]byte, error) { return nil, fmt.Errorf("mmap: %w", f.err) }

func TestStartReadsWhatItCannotMap(t *testing.T) {
	for _, refusal := range []error{syscall.ENODEV, syscall.ENOMEM, syscall.EPERM, syscall.EINVAL} {
		o := Options{FS: unmappable{err: refusal}, Dir: t.TempDir(), SegmentBytes: 8 << 10, manual: true}
		j, _ := mustOpen(t, o)
		var all []entry
		for i := range uint64(5) {
			all = append(all, publish(j, strings.Repeat("x", 3000), Target{1, i + 1, 0}))
		}
		mustClose(t, j)
		_, r := mustOpen(t, o)
		r.expect(t, all)
	}
}
