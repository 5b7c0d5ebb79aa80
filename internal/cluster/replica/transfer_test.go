package replica

import (
	"bytes"
	"fmt"
	"io"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/internal/vfs"
)

func TestFetchAllReadsExactlyTheAnnouncedRanges(t *testing.T) {
	random := seeded.Rand(t)
	mem := vfs.NewMem()
	must.Succeed(t, mem.MakeDir("/files"))
	store := NewStore(mem, "/files", nil)
	t.Cleanup(store.Close)
	var files []File
	contents := map[uint64][]byte{}
	for id := range uint64(planFiles + 100) {
		f := NewFile(id+1, fmt.Sprint("segment", id))
		data := bytes.Repeat([]byte(f.Name), random.IntN(4))
		f.Write(data)
		files = append(files, f)
		contents[f.ID] = data
		switch earlier := random.IntN(len(data) + 1); random.IntN(3) {
		case 0:
			must.Succeed(t, vfs.WriteFile(mem, store.Path(f), data[:earlier]))
		case 1: // a hole
			must.Succeed(t, vfs.WriteFile(mem, store.Path(f), make([]byte, earlier)))
		}
	}
	var announced []Remainder
	roundTrips := 0
	must.Succeed(t, store.FetchAll(files, func(ranges []Remainder) Source {
		roundTrips++
		announced = append(announced, ranges...)
		return func(f File, from int64, w io.Writer) error {
			if next := announced[0]; next.File.ID != f.ID || next.From != from {
				t.Fatalf("read %s from %d, but announced %+v", f.Name, from, next)
			}
			announced = announced[1:]
			_, err := w.Write(contents[f.ID][from:])
			return err
		}
	}))
	if len(announced) > 0 || roundTrips > 4 {
		t.Errorf("%d ranges are unread after %d round trips", len(announced), roundTrips)
	}
	for _, f := range files {
		must.Succeed(t, store.compare(f))
	}
}
