package backup

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/leak"
	"github.com/firemq/firemq/internal/tier"
)

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }

var sample = map[string]string{FormatFile: `{"format": 2}`, "journal/1.seg": strings.Repeat("x", 700), "journal/empty": ""}

func snapshotOf(files map[string]string) *Snapshot {
	s := &Snapshot{Send: func(f replica.File, _ int64, w io.Writer) error {
		_, err := io.WriteString(w, files[f.Name])
		return err
	}}
	for name, content := range files {
		s.Files = append(s.Files, replica.File{Name: name, Size: int64(len(content))})
	}
	return s
}

func archiveOf(t testing.TB, files map[string]string) []byte {
	var b bytes.Buffer
	if err := snapshotOf(files).Write(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func contents(archive []byte) (map[string]string, error) {
	files := map[string]string{}
	return files, read(bytes.NewReader(archive), func(name string, r io.Reader) error {
		b, err := io.ReadAll(r)
		files[name] = string(b)
		return err
	})
}

func TestEveryCutAndChangedByteIsDetected(t *testing.T) {
	archive := archiveOf(t, sample)
	for i := range archive {
		if err := Verify(bytes.NewReader(archive[:i])); !errors.Is(err, ErrInvalid) {
			t.Fatalf("cut at %d: %v", i, err)
		}
		archive[i] ^= 1
		if files, err := contents(archive); err == nil && !maps.Equal(files, sample) { // padding has no effect
			t.Fatalf("change at %d was accepted", i)
		}
		archive[i] ^= 1
	}
}

func TestRestoreIsAllOrNothing(t *testing.T) {
	parent, archive := t.TempDir(), archiveOf(t, sample)
	dir := filepath.Join(parent, "data")
	for _, bad := range [][]byte{
		nil, archive[:len(archive)-1], bytes.Replace(archive, []byte("xxx"), []byte("xyx"), 1),
		archiveOf(t, map[string]string{FormatFile: "", "../outside": "x"}), archiveOf(t, map[string]string{"other": ""}),
	} {
		err := Restore(bytes.NewReader(bad), dir)
		if left, _ := os.ReadDir(parent); !errors.Is(err, ErrInvalid) || len(left) > 0 {
			t.Errorf("got %v and left %v", err, left)
		}
	}
	if err := Restore(bytes.NewReader(archive), dir); err != nil {
		t.Fatal(err)
	}
	if err := Restore(bytes.NewReader(nil), dir); err == nil || !strings.Contains(err.Error(), "not empty") {
		t.Errorf("second restore: %v", err)
	}
	for name, want := range sample {
		if got, err := os.ReadFile(filepath.Join(dir, name)); err != nil || string(got) != want {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

// Streams with small segments leave very many files, and so a large manifest.
func TestArchiveOfManyFiles(t *testing.T) {
	tier.System(t)
	verifyEmptyFiles(t, 510_000, "")
	verifyEmptyFiles(t, 3_000, strings.Repeat("<", 4_000)) // 72 MB of escapes
}

func verifyEmptyFiles(t *testing.T, count int, prefix string) {
	s := Snapshot{Files: []replica.File{{Name: FormatFile}}, Send: func(replica.File, int64, io.Writer) error { return nil }}
	for i := range count {
		s.Files = append(s.Files, replica.File{Name: fmt.Sprint(prefix, i)})
	}
	r, w := io.Pipe()
	go func() {
		buffered := bufio.NewWriterSize(w, 1<<20)
		w.CloseWithError(errors.Join(s.Write(buffered), buffered.Flush()))
	}()
	defer r.Close()
	if err := Verify(bufio.NewReaderSize(r, 1<<20)); err != nil {
		t.Fatal(err)
	}
}

func FuzzArchive(f *testing.F) {
	f.Add(archiveOf(f, sample))
	f.Fuzz(func(t *testing.T, archive []byte) {
		read(bytes.NewReader(archive), func(name string, r io.Reader) error {
			if !filepath.IsLocal(name) {
				t.Errorf("%q leaves the directory", name)
			}
			_, err := io.Copy(io.Discard, io.LimitReader(r, 1<<20))
			return err
		})
	})
}
