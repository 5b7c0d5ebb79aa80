package backup

import (
	"bytes"
	"context"
	"errors"
	"hash/crc32"
	"io"
	"maps"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/firemq/firemq/internal/bucket/ranged"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/offload"
	"github.com/firemq/firemq/internal/vfs"
)

// objects is a bucket that refuses downloads while the local files are pinned.
type objects struct {
	content    map[string]string
	releases   int
	longRanges atomic.Int64
}

func (o *objects) Get(_ context.Context, key string, offset, length int64, read func(io.Reader) error) error {
	switch {
	case o.releases != 1:
		return errors.New("the files are pinned")
	case o.content[key] == "":
		return ranged.ErrNotFound
	}
	if length > downloadBytes {
		o.longRanges.Add(1)
	}
	return read(strings.NewReader(o.content[key][offset:][:length]))
}

func TestArchiveIncludesOffloadedSegments(t *testing.T) {
	large := strings.Repeat("0123456", downloadBytes/6)
	store := &objects{content: map[string]string{"large": "-" + large, "small": "-text", "changed": "-TEXT"}}
	extent := func(key, text string, lost bool) offload.Extent {
		return offload.Extent{Object: key, Offset: 1, Length: int64(len(text)), Sum: crc32.Checksum([]byte(text), castagnoli), Lost: lost}
	}
	small := extent("small", "text", false)
	disk := vfs.NewMem()
	index := offload.NewIndex(disk, "/")
	must.Succeed(t, index.Add([]offload.File{
		{Name: "1-1.seg", Extents: []offload.Extent{small, extent("large", large, false)}},
		{Name: "1-2.seg", Extents: []offload.Extent{extent("changed", "text", true), extent("gone", "ab", true), small}},
		{Name: "1-3.seg", Extents: []offload.Extent{small}},
		{Name: "1-4.seg", Extents: []offload.Extent{small}},
	}))
	head, _ := index.Head()
	write := func(w io.Writer) error {
		s := snapshotOf(map[string]string{
			FormatFile: `{"format":11}`, IndexFile: string(head.Encode()), "streams/1-3.seg": "te", "streams/1-4.seg": "disk",
			"streams/" + head.Log: string(must.Get(vfs.ReadFile(disk, "/streams/"+head.Log, head.Size))(t)) + "uncommitted",
		})
		store.releases = 0
		s.Release = func() { store.releases++ }
		must.Succeed(t, s.IncludeOffloaded(t.Context(), store))
		defer s.Release()
		return s.Write(w)
	}
	var archive bytes.Buffer
	must.Succeed(t, write(&archive))
	want := map[string]string{
		FormatFile: "{\"format\":10}\n", "streams/1-1.seg": "text" + large, "streams/1-2.seg": "TEXT\x00\x00text",
		"streams/1-3.seg": "text", "streams/1-4.seg": "disk",
	}
	if got := must.Get(contents(archive.Bytes()))(t); !maps.Equal(got, want) || store.releases != 1 || store.longRanges.Load() > 0 {
		t.Errorf("the archive has %.30q after %d releases", got, store.releases)
	}
	for content, want := range map[string]error{"": ranged.ErrNotFound, "-x" + large[1:]: ranged.ErrCorrupt} {
		store.content["large"] = content
		if err := write(io.Discard); !errors.Is(err, want) {
			t.Errorf("got the error %v, want %v", err, want)
		}
	}
}
