package replica

import "testing"

func TestWritebackIsDeferredOnlyForShortLivedFiles(t *testing.T) {
	const segment, segments = 32 << 20, 10
	for name, c := range map[string]struct {
		lag, lastRemoved uint64 // in segments
		want             int64
	}{
		"consumers keep up":    {0, segments, 1},
		"consumers lag":        {3, segments, segments},
		"consumers stop":       {0, 2, 6},
		"a backlog only grows": {0, 0, segments},
	} {
		w := writeback{lastWrite: map[uint64]int64{}}
		var written int64
		for id := uint64(1); id <= segments; id++ {
			for f := (File{ID: id}); f.Size < segment; f.Size += minWriteback / 4 {
				from, to := w.wrote(f, minWriteback/4)
				written += to - from
			}
			if id > c.lag && id-c.lag <= c.lastRemoved {
				w.removed(File{ID: id - c.lag, Size: segment})
			}
		}
		if written != c.want*segment {
			t.Errorf("%s: %d bytes are written back, want %d", name, written, c.want*segment)
		}
	}
}
