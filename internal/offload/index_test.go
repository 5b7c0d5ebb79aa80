package offload

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/firemq/firemq/internal/leak"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/internal/vfs"
)

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }

func segmentName(stream, number int) string { return fmt.Sprintf("%d-%010d.seg", stream, number) }

func randomFile(rng *rand.Rand, number int) File {
	f := File{Name: segmentName(1, number), Summary: strings.Repeat("\x00", rng.IntN(5000))}
	for range 1 + rng.IntN(3) {
		e := Extent{Object: fmt.Sprint("data/", rng.IntN(200)), Offset: rng.Int64N(9), Length: 1 + rng.Int64N(32<<20), Sum: rng.Uint32()}
		f.Extents = append(f.Extents, e)
	}
	return f
}

func recordsOf(x *Index) map[string]string {
	records := map[string]string{}
	for f := range x.Listing().Files() {
		records[f.Name] = f.encode()
	}
	return records
}

// Operations fail at random, and the power fails before each. A file that was added and not removed
// must always be there.
func TestIndexKeepsCommittedFiles(t *testing.T) {
	seeded.Each(t, 3, 20, func(t *testing.T, seed uint64) {
		rng, disk := rand.New(rand.NewPCG(seed, 0)), vfs.NewMem()
		want, logs := map[string]string{}, map[string]bool{}
		faulty := true
		fsys := &vfs.Faults{FS: disk, Check: func(op vfs.Op) error {
			if !op.Changes() || !faulty {
				return nil
			}
			got := recordsOf(must.Get(OpenIndex(disk.Crash(rng.Uint64()), "/", len(want) > 0))(t))
			for name, record := range want {
				if got[name] != record {
					t.Fatalf("a crash before %+v loses %s", op, name)
				}
			}
			switch n := rng.IntN(40); {
			case n == 0:
				return syscall.EIO
			case n < 4 && op.Kind == vfs.OpWrite:
				return &vfs.Short{N: op.Len / 2, Err: syscall.ENOSPC}
			}
			return nil
		}}
		x := NewIndex(fsys, "/")
		for n := range 80 {
			f := randomFile(rng, n)
			if x.Add([]File{f}) == nil {
				want[f.Name] = f.encode()
			}
			delete(want, segmentName(1, n-3))
			x.Remove(segmentName(1, n-3))
			head, _ := x.Head()
			logs[head.Log] = true
		}
		faulty = false
		must.Succeed(t, x.Flush())
		x = must.Get(OpenIndex(disk, "/", true))(t)
		must.Succeed(t, x.Repair())
		names := slices.DeleteFunc(must.Get(disk.List("/streams"))(t), func(name string) bool { return strings.HasSuffix(name, ".tmp") })
		if got := recordsOf(x); !maps.Equal(got, want) || len(logs) < 2 || len(names) != 2 {
			t.Errorf("%d of %d files after %d logs, in %v", len(got), len(want), len(logs), names)
		}
	})
}

func TestDamagedIndexIsRefused(t *testing.T) {
	disk := vfs.NewMem()
	x := NewIndex(disk, "/")
	for n := range 2 {
		must.Succeed(t, x.Add([]File{{Name: segmentName(1, n), Extents: []Extent{{Object: "data/1", Length: 9}}}}))
	}
	head, _ := x.Head()
	for _, name := range []string{x.path(head.Log), x.path(HeadFile)} {
		check := func(what string, change func(*vfs.Mem) error) {
			damaged := disk.Synced()
			must.Succeed(t, change(damaged))
			got, err := OpenIndex(damaged, "/", true)
			if !errors.Is(err, ErrDamaged) && (err != nil || !maps.Equal(recordsOf(got), recordsOf(x))) {
				t.Errorf("%s %s: %v", name, what, err)
			}
		}
		check("is missing", func(m *vfs.Mem) error { return m.Remove(name) })
		content := must.Get(vfs.ReadFile(disk, name, 1<<20))(t)
		for i := range content {
			flipped := bytes.Clone(content)
			flipped[i] ^= 1
			check(fmt.Sprint("is wrong at ", i), func(m *vfs.Mem) error { return vfs.WriteFile(m, name, flipped) })
			check(fmt.Sprint("ends at ", i), func(m *vfs.Mem) error { return vfs.WriteFile(m, name, content[:i]) })
		}
	}
}

func TestNamesAndKeysStayInTheirDirectories(t *testing.T) {
	for _, pair := range [][2]string{{"../1.seg", "data/1"}, {"node.json", "data/1"}, {`a\1.seg`, "data/1"}, {"1.seg", "data/../../x"}} {
		x := NewIndex(vfs.NewMem(), "/")
		if x.Add([]File{{Name: pair[0], Extents: []Extent{{Object: pair[1], Length: 1}}}}) == nil {
			t.Errorf("%q was accepted", pair)
		}
	}
}

func FuzzListing(f *testing.F) {
	file := File{Name: "1.seg", Summary: "s", Extents: []Extent{{Object: "data/1", Length: 1}, {Object: "data/2", Length: 2, Lost: true}}}
	f.Add(appendText(appendText(nil, file.encode()), "2.seg"+endOfName))
	f.Fuzz(func(t *testing.T, log []byte) {
		var head Head
		head.Write(log)
		listing, err := ReadListing(head, bytes.NewReader(log))
		if err != nil {
			return
		}
		_, left := listing.Totals()
		for file := range listing.Files() {
			left -= file.Size()
			if !slices.Equal(decode(file.encode()).Extents, file.Extents) || len(file.Extents) == 0 {
				t.Errorf("%+v changes when it is encoded", file)
			}
		}
		if left != 0 {
			t.Errorf("the total differs by %d bytes", left)
		}
	})
}
