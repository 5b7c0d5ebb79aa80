package journal

import (
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/flow"
	"github.com/firemq/firemq/internal/vfs"
)

func TestOnlyConsumedSegmentsOfAClusterEndEarly(t *testing.T) {
	body := strings.Repeat("x", 50<<10) // commits of this size do not change the target
	for _, consumed := range []bool{false, true} {
		j, _ := mustOpen(t, Options{FS: vfs.NewMem(), Backlog: flow.NewBacklog(time.Millisecond), manual: true})
		j.replica = struct{ vfs.Replicated }{}
		var last entry
		for seq := range uint64(2 + j.shortSegment()/int64(len(body))) {
			last = publish(j, body, Target{Queue: 1, Seq: seq})
			j.step()
			if consumed {
				j.Free(last.pos, 1, 1)
			}
		}
		if ended := j.SegmentOf(last.pos) > 1; ended != consumed {
			t.Errorf("consumed is %t, but ended is %t", consumed, ended)
		}
	}
}
