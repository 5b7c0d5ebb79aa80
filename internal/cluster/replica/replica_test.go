package replica

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"sync"
	"syscall"
	"testing"

	"github.com/firemq/firemq/internal/leak"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/journal"
)

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }

// pair applies every change to two stores, until it has used up its commits.
type pair struct {
	mu      sync.Mutex
	stores  [2]*Store
	index   uint64
	commits int
}

func newPair(t *testing.T) *pair {
	p := &pair{commits: 1 << 30}
	for i := range p.stores {
		p.stores[i] = NewStore(vfs.OS{}, t.TempDir(), nil)
		t.Cleanup(p.stores[i].Close)
	}
	return p
}

func (p *pair) fs(node int) *FS {
	return NewFS(p.stores[node], "data", func(entry []byte) Wait {
		index, err := p.commit(entry)
		return func() (uint64, error) { return index, err }
	})
}

func (p *pair) commit(entry []byte) (uint64, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.commits--
	if p.commits < 0 {
		return 0, errors.New("leadership lost")
	}
	p.index++
	return p.index, errors.Join(p.stores[0].Apply(p.index, entry), p.stores[1].Apply(p.index, entry))
}

type replayed struct {
	journal.Replay // any call but Publish is unexpected
	sizes          []int
}

func (r *replayed) Publish(_ journal.Position, _ []journal.Target, payload []byte, _ bool) (int64, error) {
	r.sizes = append(r.sizes, len(payload))
	return 1, nil
}

func (p *pair) open(node int) (*journal.Journal, []int, error) {
	r, files := &replayed{}, p.fs(node)
	j, _, err := journal.Open(journal.Options{FS: files, Dir: "data/journal", SegmentBytes: 2 << 20}, r)
	files.Recovered()
	return j, r.sizes, err
}

func publish(j *journal.Journal, size int) (journal.Position, error) {
	j.Lock()
	pos := j.Publish([]journal.Target{{Queue: 1, Seq: 1}}, 1, nil, bytes.Repeat([]byte("m"), size))
	j.Unlock()
	return pos, j.Sync(pos)
}

func TestJournalFailsOverAfterEveryCommit(t *testing.T) {
	sizes := []int{10, 3 << 19, 20, 3 << 20, 30} // some take several entries, one exceeds a segment
	for commits, confirmed := 1, 0; confirmed < len(sizes); commits++ {
		p := newPair(t)
		p.commits = commits
		j, _, err := p.open(0)
		for confirmed = 0; err == nil && confirmed < len(sizes); confirmed++ {
			if _, err = publish(j, sizes[confirmed]); err != nil {
				break
			}
		}
		j.Close()
		p.commits = 1 << 30
		for round, node := range []int{1, 0} {
			j, got, err := p.open(node)
			if err != nil || len(got) != confirmed+round {
				t.Fatalf("%d commits, %d confirmed: replayed %v, %v", commits, confirmed, got, err)
			}
			if _, err := publish(j, 5); err != nil || j.Close() != nil {
				t.Fatalf("%d commits: the new leader cannot append: %v", commits, err)
			}
		}
	}
}

func TestLocalDamageIsRepairedAndNeverReplicated(t *testing.T) {
	for name, damage := range map[string]func(path string) error{
		"deleted":   os.Remove,
		"truncated": func(path string) error { return os.Truncate(path, 5000) },
		"overwritten": func(path string) error {
			b, _ := os.ReadFile(path)
			b[5000]++
			return os.WriteFile(path, b, 0o600)
		},
	} {
		p := newPair(t)
		j, _, _ := p.open(0)
		pos, err := publish(j, 9000)
		f, _ := p.stores[0].Lookup("journal/0000000001.seg")
		if err = errors.Join(err, damage(p.stores[0].Path(f))); err != nil {
			t.Fatal(err)
		}
		before := p.index
		read := func() error { return j.Read(pos, func([]byte) error { return nil }) }
		_, _, promotion := p.open(0)
		for _, err := range []error{read(), promotion, p.stores[1].Repair(f, p.stores[0].Send)} {
			if !errors.Is(err, ErrDamaged) || errors.Is(err, journal.ErrCorrupt) || errors.Is(err, fs.ErrNotExist) || p.index != before {
				t.Errorf("%s: got %v and %d changes", name, err, p.index-before)
			}
		}
		recovering := p.fs(0)
		if err := errors.Join(p.stores[0].Repair(f, p.stores[1].Send), read(), j.Close()); err != nil || len(p.stores[0].Damaged()) > 0 {
			t.Errorf("%s: after the repair: %v", name, err)
		}
		if recovering.Verify("data/"+f.Name) == nil || p.fs(0).Verify("data/"+f.Name) != nil {
			t.Errorf("%s: only a recovery that began before the repair must distrust the file", name)
		}
	}
}

func TestPinDelaysCollection(t *testing.T) {
	p := newPair(t)
	s, files := p.stores[0], p.fs(0)
	err := vfs.WriteFile(files, "data/x", []byte("x"))
	pinned, release := s.Pin()
	if err = errors.Join(err, files.Remove("data/x")); err != nil {
		t.Fatal(err)
	}
	for _, want := range []bool{true, false} {
		kept, err := s.Collect(p.index, s.Files())
		if err != nil || kept != want || (s.Verify(pinned[0]) == nil) != want {
			t.Errorf("kept = %v, want %v (%v)", kept, want, err)
		}
		release()
	}
}

func FuzzOp(f *testing.F) {
	f.Add(Op{Kind: Create, Name: "journal/x", Data: []byte("data")}.Encode(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		if op, err := DecodeOp(b); err == nil && !bytes.Equal(op.Encode(nil), b) {
			t.Errorf("%+v does not encode as the input", op)
		}
	})
}

func TestTruncateCopiesNothing(t *testing.T) {
	p := newPair(t)
	files, want := p.fs(0), []byte("0123456789")
	if err := vfs.WriteFile(files, "data/x", want); err != nil {
		t.Fatal(err)
	}
	for _, size := range []int{8, 9, 4, 6, 0, 2} {
		f, err := files.OpenWrite("data/x")
		if err == nil {
			err = f.Truncate(int64(size))
		}
		if err == nil {
			_, err = f.WriteAt([]byte("abc"), int64(size))
		}
		if err := errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
		want = append(want[:size], "abc"...)
		var backup bytes.Buffer
		list, send, release, _ := p.fs(1).Snapshot()
		got, err := vfs.ReadFile(p.fs(1), "data/x", 100)
		err = errors.Join(err, send(list[0], 0, &backup))
		release()
		if err != nil || !bytes.Equal(got, want) || backup.String() != string(want) || list[0].Size != int64(len(want)) {
			t.Fatalf("read %q, backed up %q, want %q (%v)", got, backup.String(), want, err)
		}
	}
	if names, _ := os.ReadDir(p.stores[1].dir); len(names) != 1 {
		t.Errorf("files on disk: %v", names)
	}
}

func TestRefusedWriteCanBeRepeated(t *testing.T) {
	files, limit := newPair(t).fs(0), int64(3)
	files.Admit = func(used, _ int64) error {
		if used > limit {
			return syscall.ENOSPC
		}
		return nil
	}
	f, _ := files.Create("data/x")
	if n, err := f.WriteAt([]byte("data"), 0); n != 0 || !vfs.Full(err) {
		t.Fatal(n, err)
	}
	empty, _ := files.Create("data/y")
	empty.WriteAt([]byte("data"), 0)
	if err := empty.Close(); err != nil || len(files.store.Files()) > 0 {
		t.Fatal("a file appeared without its first write", err)
	}
	limit++
	_, err := f.WriteAt([]byte("data"), 0)
	if err := errors.Join(err, f.Close()); err != nil || files.Used() != blockSize {
		t.Fatal(files.Used(), err)
	}
}
