package journal

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/internal/vfs"
)

func TestDeferredRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var disk vfs.Gate
		j, _ := mustOpen(t, Options{FS: &vfs.Faults{FS: vfs.NewMem(), Check: disk.Check}, SegmentBytes: 16 << 10})
		ack := func() Position {
			j.Lock()
			defer j.UnlockDeferred()
			return j.Settle(1, 1, 1)
		}
		expect := func(when string, pos Position, committed bool) {
			t.Helper()
			synctest.Wait()
			if got := pos < j.Committed(); got != committed {
				t.Errorf("%s: committed = %t", when, got)
			}
		}
		for range 2 { // the second record moves to a preallocated segment
			expect("a publish", publish(j, "m", Target{1, 1, 0}).pos, true)
		}
		for range 2 {
			pos := ack()
			time.Sleep(maxDeferral - 1)
			ack()
			expect("before the deadline", pos, false)
			time.Sleep(time.Nanosecond)
			expect("at the deadline", pos, true)
		}
		ack()
		expect("a publish behind an ack", publish(j, "m").pos, true)

		time.Sleep(time.Millisecond)
		later := ack()
		time.Sleep(maxDeferral - 1)
		expect("at the deadline of a committed ack", later, false)
		time.Sleep(time.Nanosecond)
		expect("at its own deadline", later, true)

		ack()
		j.Lock()
		aged := j.Settle(1, 1, 1)
		j.UnlockAged(maxDeferral - time.Millisecond)
		time.Sleep(time.Millisecond)
		expect("an ack that had already waited", aged, true)

		disk.Shut()
		expect("a publish during a stall", publish(j, "m").pos, false)
		pos := publish(j, "m").pos
		ack()
		disk.Open()
		expect("a publish ahead of an ack", pos, true)

		pos = ack()
		mustClose(t, j)
		expect("after Close", pos, true)
	})
}
