package journal

import (
	"strings"
	"syscall"
	"testing"

	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/pool"
)

func publishShared(j *Journal, size int) entry {
	body := pool.Get(size, pool.Sending)
	defer body.Release()
	copy(body.B, strings.Repeat(string(rune('a'+size%26)), size))
	targets := []Target{{1, uint64(size), 0}}
	j.Lock()
	defer j.Unlock()
	pos := j.PublishShared(targets, 1, []byte("head"), body)
	return entry{pos: pos, kind: kindPublish, targets: targets, payload: "head" + string(body.B)}
}

// The sizes cover every padding, segment boundaries and a record larger than a segment.
func TestSharedBodiesAreReplayed(t *testing.T) {
	on(t, func(t *testing.T, o Options) {
		o.SegmentBytes = 1 << 20
		lent := pool.Buffers(pool.Sending)
		j, _ := mustOpen(t, o)
		var want []entry
		for i, extra := range []int{0, 1, 2, 3, 4, 1 << 20, 5, 6, 7, 8} {
			want = append(want, publishShared(j, chunkBytes+extra), settle(j, 2, uint64(i), uint64(i)))
		}
		mustClose(t, j)
		if n := pool.Buffers(pool.Sending) - lent; n != 0 {
			t.Errorf("%d bodies were not released", n)
		}
		_, r := mustOpen(t, o)
		r.expect(t, want)
	})
}

func TestFailedCommitReleasesSharedBodies(t *testing.T) {
	lent := pool.Buffers(pool.Sending)
	fs := &vfs.Faults{FS: vfs.NewMem(), Check: func(vfs.Op) error { return nil }}
	j, _ := mustOpen(t, Options{FS: fs, SegmentBytes: 1 << 20, manual: true})
	first := publishShared(j, chunkBytes+1)
	fs.Check = func(vfs.Op) error {
		publishShared(j, chunkBytes+2) // arrives during the commit
		return syscall.EIO
	}
	j.step()
	publishShared(j, chunkBytes+3)
	if n := pool.Buffers(pool.Sending) - lent; n != 0 || j.Committed() > first.pos {
		t.Errorf("%d bodies were not released; committed %d, record at %d", n, j.Committed(), first.pos)
	}
}
