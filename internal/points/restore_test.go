package points

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/backup"
	"github.com/firemq/firemq/internal/bucket/buckettest"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/vfs"
)

func checksum(text string) uint32 { return crc32.Checksum([]byte(text), castagnoli) }

const (
	sampleKey    = "points/000000000000001-0123456789ab-1-0-20270105T093000.000Z"
	sampleObject = "data/000000000000001-0123456789ab-0"
	sampleFormat = `{"format":10}`
)

func samplePoint(format string) string {
	return fmt.Sprintf(`{"format":1,"key":%q}
{"name":"node.json","size":13,"extents":[{"at":0,"length":13,"object":%[2]q,"crc32c":%d}]}
{"name":"journal/1.seg","size":5,"extents":[{"at":0,"length":5,"object":%[2]q,"offset":13,"crc32c":%[4]d}]}
`, sampleKey, sampleObject, checksum(format), checksum("hello"))
}

func compressed(text string) []byte {
	var b bytes.Buffer
	w, _ := gzip.NewWriterLevel(&b, gzip.BestSpeed)
	io.WriteString(w, text)
	w.Close()
	return b.Bytes()
}

func restoreSample(t *testing.T, point, object, dir string) (*buckettest.Memory, error) {
	store := new(buckettest.Memory)
	store.Set(sampleKey, compressed(point))
	store.Set(sampleObject, []byte(object))
	h := must.Get(List(t.Context(), store))(t)
	p, err := h.Select(t.Context(), time.Time{}, "")
	if err != nil {
		return store, err
	}
	return store, h.Restore(t.Context(), p, dir, RestoreOptions{TakeOver: true, Overrides: Overrides{Force: true}})
}

func TestInvalidPointLeavesNothing(t *testing.T) {
	valid, object := samplePoint(sampleFormat), sampleFormat+"hello"
	edited := func(old, text string) string { return strings.Replace(valid, old, text, 1) }
	for name, c := range map[string]struct{ point, object, message string }{
		"parent":        {edited("journal/1.seg", "../1.seg"), object, "unexpected file name"},
		"hidden parent": {edited("journal/1.seg", "journal/../../1.seg"), object, "unexpected file name"},
		"absolute":      {edited("journal/1.seg", "/1.seg"), object, "unexpected file name"},
		"backslash":     {edited("journal/1.seg", `a\\..\\..\\b`), object, "unexpected file name"},
		"owner file":    {edited("journal/1.seg", backup.OwnerFile), object, "unexpected file name"},
		"duplicate":     {edited("journal/1.seg", "node.json"), object, "twice"},
		"other prefix":  {edited(sampleObject, "../"+sampleObject), object, "invalid extent"},
		"huge size":     {edited(`"size":5`, `"size":9000000000000000000`), object, "do not add up"},
		"huge extent":   {edited(`"length":5`, `"length":9223372036854775807`), object, "invalid extent"},
		"huge line":     {valid + strings.Repeat(" ", maxLineBytes+1), object, "too long"},
		"newer point":   {edited(`"format":1`, `"format":2,"known":[]`), object, "a newer release wrote it"},
		"newer data":    {samplePoint(`{"format":99}`), `{"format":99}hello`, "the data has format 99"},
		"renamed":       {edited("0930", "0931"), object, "another point"},
		"no format":     {edited("node.json", "other.json"), object, "no node.json"},
		"corrupt":       {valid, sampleFormat + "hallo", "wrong checksum"},
		"truncated":     {valid, sampleFormat + "hell", "damaged"},
	} {
		t.Run(name, func(t *testing.T) {
			parent := t.TempDir()
			store, err := restoreSample(t, c.point, c.object, filepath.Join(parent, "data"))
			wantError(t, err, c.message)
			want(t, "files", len(must.Get(os.ReadDir(parent))(t)), 0)
			want(t, "objects", len(store.Objects()), 2)
		})
	}
}

func TestRestoreReplacesOnlyAnInterruptedRestore(t *testing.T) {
	restore := func(dir string) error {
		_, err := restoreSample(t, samplePoint(sampleFormat), sampleFormat+"hello", dir)
		return err
	}
	running, interrupted := t.TempDir(), t.TempDir()
	err := backup.Fill(running, func(target *backup.Target) error {
		must.Succeed(t, os.WriteFile(must.Get(target.Path("journal/9.seg"))(t), nil, 0o600))
		must.Succeed(t, os.CopyFS(interrupted, os.DirFS(running)))
		return restore(running)
	})
	wantError(t, err, "in use")
	must.Succeed(t, restore(interrupted))
	want(t, "segments", len(must.Get(os.ReadDir(filepath.Join(interrupted, "journal")))(t)), 1)
	wantError(t, restore(interrupted), "is not empty")
	want(t, "content", string(must.Get(os.ReadFile(filepath.Join(interrupted, segment)))(t)), "hello")
}

func TestVerifyNamesTheBrokenPoints(t *testing.T) {
	corrupt := func(n *node) {
		key := n.keysWith("temporary")[0]
		n.store.Set(key, bytes.ReplaceAll(n.store.Objects()[key], []byte("temporary"), []byte("TEMPORARY")))
	}
	for name, c := range map[string]struct {
		damage        func(*node)
		broken, quick string
	}{
		"corrupt object": {corrupt, "[1 2]", "[]"},
		"missing object": {func(n *node) { n.store.Delete(n.t.Context(), n.keysWith("temporary")[0]) }, "[1 2 3]", "[1 2 3]"},
		"corrupt point":  {func(n *node) { n.store.Set(n.history().Points[2].key(), []byte("x")) }, "[2 3]", "[2 3]"},
		"missing point":  {func(n *node) { n.store.Delete(n.t.Context(), n.history().Points[2].key()) }, "[3]", "[3]"},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *testing.T, n *node) {
				for _, text := range []string{"temporary", "more"} {
					n.append(openStream, text)
					n.append(segment, "lasting")
					elapse(testInterval)
				}
				n.remove(openStream)
				elapse(testInterval)
				n.writer.Stop()
				c.damage(n)
				for quick, broken := range map[bool]string{false: c.broken, true: c.quick} {
					report := must.Get(n.history().Verify(t.Context(), VerifyOptions{Quick: quick}))(t)
					var indexes []int64
					for _, id := range report.Broken {
						indexes = append(indexes, id.Index)
					}
					want(t, "broken points", fmt.Sprint(indexes), broken)
					want(t, "problems", len(report.Problems), min(len(indexes), 1))
				}
				if strings.HasSuffix(name, "point") {
					_, err := n.history().Select(t.Context(), time.Time{}, "")
					wantError(t, err, "--at")
				}
				n.start().wantCurrent()
			})
		})
	}
}

// Every later release must restore these points. They have two writers, a merge and packs.
func TestFormat1(t *testing.T) {
	store := new(buckettest.Memory)
	fixture := os.DirFS("testdata/format-1")
	for _, key := range must.Get(fs.Glob(fixture, "*/*"))(t) {
		store.Set(key, must.Get(fs.ReadFile(fixture, key))(t))
	}
	h := must.Get(List(t.Context(), store))(t)
	var transactions []int
	for _, id := range h.Points {
		b := openSimBroker(t, download(t, h, must.Get(h.Select(t.Context(), id.Time, ""))(t)))
		b.wantAtomic()
		b.close()
		transactions = append(transactions, b.last)
	}
	want(t, "transactions of each point", fmt.Sprint(transactions), "[3 6 9 12]")
	owner := must.Get(readOwnership(vfs.OS{}, "testdata/format-1/"+backup.OwnerFile))(t)
	want(t, "foreign traces", len(owner.Known.foreign(h)), 0)
}

func FuzzPoint(f *testing.F) {
	f.Add(sampleKey, samplePoint(sampleFormat))
	f.Add(sampleKey, samplePoint(sampleFormat)+`{"name":"a","removed":true}`+"\n"+`{"name":"b","keep":1}`)
	f.Add(sampleObject, string(compressed(samplePoint(sampleFormat))))
	f.Add("points/guest-5-0123456789ab-60000", "")
	f.Fuzz(func(t *testing.T, key, text string) {
		if m, ok := parseMarker(key); ok && (m.sequence < 0 || m.poll < 0 || !filepath.IsLocal(key)) {
			t.Fatalf("accepted the marker %q", key)
		}
		if id, ok := parseID(key); ok && (id.Base < 0 || id.Index < 0 || !filepath.IsLocal(key)) {
			t.Fatalf("accepted the key %q", key)
		}
		d, err := decode([]byte(text), sampleKey)
		if err != nil {
			d, err = parse(strings.NewReader(text), sampleKey)
		}
		files := fileSet{}
		if err == nil {
			err = files.apply(d.changes)
		}
		if err != nil {
			want(t, "the error concerns the point", isUnusable(err), true)
			return
		}
		for name, file := range files {
			if !filepath.IsLocal(name) || file.Size < 0 || file.Size > int64(len(file.Extents))*maxObjectBytes {
				t.Fatalf("accepted %+v", file)
			}
		}
		again := fileSet{}
		must.Succeed(t, again.apply(must.Get(decode(d.encode(), sampleKey))(t).changes))
		want(t, "changes after encoding", len(files.changesTo(again)), 0)
	})
}
