package journal

import (
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/vfs"
)

// The keeper may run before or after the consumer has emptied the previous segment. Neither order
// may cost a new file.
func TestSpareSurvivesALateKeeper(t *testing.T) {
	creates := 0
	j, _ := mustOpen(t, Options{SegmentBytes: 16 << 10, manual: true, FS: &vfs.Faults{FS: vfs.NewMem(), Check: func(op vfs.Op) error {
		if op.Kind == vfs.OpCreate {
			creates++
		}
		return nil
	}}})
	segment := strings.Repeat("m", 11<<10)
	previous := publish(j, segment, Target{1, 1, 0})
	for i := range uint64(40) {
		next := publish(j, segment, Target{1, i + 2, 0})
		j.step()
		if i%2 == 0 {
			j.keepOnce()
		}
		j.Free(previous.pos, 1, 1)
		j.keepOnce()
		previous = next
	}
	if creates > 8 {
		t.Errorf("%d files were created for 40 segments", creates)
	}
}
