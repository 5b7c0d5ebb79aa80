package points

import (
	"errors"
	"io"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/backup"
	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/internal/vfs"
)

// segmentsOf returns the files that have records.
func segmentsOf(c backup.Capture) []backup.File {
	return slices.DeleteFunc(slices.Clone(c.Files()), func(f backup.File) bool { return !f.Segment || f.Size == 0 })
}

func TestPinsKeepOnlyTheirFiles(t *testing.T) {
	rng := seeded.Rand(t)
	b := openSimBroker(t, prepare(t, vfs.NewMem()))
	defer b.close()
	b.transact(100_000) // both streams get a file
	c := must.Get(b.options(nil).Source.Capture())(t)
	defer c.Release()
	directories := map[string]bool{}
	before := content{}
	read := func(f backup.File) (string, error) {
		var text strings.Builder
		err := c.Read(f, 0, f.Size, &text)
		return text.String(), err
	}
	for _, f := range segmentsOf(c) {
		directories[path.Dir(f.Name)] = true
		before[f.Name] = must.Get(read(f))(t)
	}
	want(t, "directories with segments", len(directories), 2)
	must.Eventually(t, "retention and compaction beside the pins", func() bool {
		b.work(rng, 10)
		return b.numbers("log")[0] > 20 && b.numbers("table")[0] > 20
	})
	for _, f := range segmentsOf(c) {
		want(t, f.Name+" is unchanged", must.Get(read(f))(t) == before[f.Name], true)
	}
	c.Release()
	for _, f := range segmentsOf(c) {
		must.Eventually(t, "the removal of "+f.Name, func() bool {
			b.work(rng, 5)
			text, err := read(f)
			want(t, f.Name+" is unchanged or gone", err != nil || text == before[f.Name], true)
			return errors.Is(err, backup.ErrGone)
		})
	}
}

func TestSegmentReusedDuringARead(t *testing.T) {
	disk := prepare(t, vfs.NewMem())
	b := openSimBroker(t, disk)
	defer b.close()
	b.transact(100)
	c := must.Get(b.options(nil).Source.Capture())(t)
	defer c.Release()
	f := segmentsOf(c)[0]
	name := filepath.Join(testDir, f.Name)
	err := c.Read(f, 0, f.Size, writerFunc(func(p []byte) (int, error) { return len(p), disk.Rename(name, name+".reused") }))
	must.Succeed(t, disk.Rename(name+".reused", name))
	want(t, "error", err, backup.ErrGone)
}

func TestCheckFindsDamageInSegments(t *testing.T) {
	disk := prepare(t, vfs.NewMem())
	b := openSimBroker(t, disk)
	b.work(seeded.Rand(t), 10)
	b.transact(100_000)
	c := must.Get(b.options(nil).Source.Capture())(t)
	defer c.Release()
	b.close()
	for _, f := range segmentsOf(c) {
		mark := must.Get(c.Check(f, backup.Mark{}, io.Discard))(t)
		must.Get(c.Check(f, backup.Mark{Size: f.Size - 1}, io.Discard))(t)
		file := must.Get(disk.OpenWrite(filepath.Join(testDir, f.Name)))(t)
		must.Get(file.WriteAt([]byte("damage"), f.Size-16))(t)
		must.Succeed(t, file.Close())
		_, err := c.Check(f, backup.Mark{}, io.Discard)
		wantError(t, err, "is damaged")
		must.Get(c.Check(f, mark, io.Discard))(t)
	}
}

func TestClusterRepairsDamageBeforeItsUpload(t *testing.T) {
	log := newSimLog(t, nil)
	b := openSimBroker(t, prepare(t, log.fs))
	defer b.close()
	source := b.options(nil).Source
	check := func(after backup.Mark) (f backup.File, mark backup.Mark, read int64, err error) {
		c := must.Get(source.Capture())(t)
		defer c.Release()
		i := slices.IndexFunc(segmentsOf(c), func(f backup.File) bool { return path.Dir(f.Name) == "journal" })
		f = segmentsOf(c)[i]
		var counter replica.File
		mark, err = c.Check(f, after, &counter)
		return f, mark, counter.Size, err
	}
	_, first, _, err := check(backup.Mark{})
	must.Succeed(t, err)
	b.transact(100)
	f, second, read, err := check(first)
	must.Succeed(t, err)
	want(t, "bytes read", read, second.Size-first.Size)

	stored, _ := log.store.Lookup(f.Name)
	file := must.Get(log.disk.OpenWrite(log.store.Path(stored)))(t)
	must.Get(file.WriteAt([]byte("damage"), first.Size))(t)
	must.Succeed(t, file.Close())
	_, _, _, err = check(first)
	want(t, "the check fails", errors.Is(err, replica.ErrDamaged), true)
	want(t, "files to repair", len(log.store.Damaged()), 1)
}
