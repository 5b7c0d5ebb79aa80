package journal

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/internal/vfs"
)

func TestBlockedCallbackDoesNotStopCommits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var block atomic.Bool
		var calls atomic.Int64
		release := make(chan struct{})
		j, _ := mustOpen(t, Options{FS: vfs.NewMem(), SegmentBytes: 16 << 10, AfterCommit: func() {
			calls.Add(1)
			if block.Swap(false) {
				<-release
			}
		}})
		commitsWithin := func(wait time.Duration) {
			t.Helper()
			before, pos := calls.Load(), publish(j, "m", Target{1, 1, 0}).pos
			time.Sleep(wait)
			synctest.Wait()
			if pos >= j.Committed() || calls.Load() == before {
				t.Fatalf("no commit and callback within %v", wait)
			}
		}
		commitsWithin(0)
		block.Store(true)
		commitsWithin(0)
		commitsWithin(maxCallbackWait)
		commitsWithin(0) // the call is now known to be slow
		release <- struct{}{}

		// After a slow call, a batch does not wait for the next call.
		synctest.Wait()
		block.Store(true)
		commitsWithin(0)
		commitsWithin(0)
		close(release)
		mustClose(t, j)
	})
}

// The callback may wait for a later commit, which a single goroutine could never write.
func TestCallbackMayAppendAndSync(t *testing.T) {
	var j *Journal
	var first atomic.Bool
	synced := make(chan error, 1)
	j, _ = mustOpen(t, Options{FS: vfs.NewMem(), SegmentBytes: 16 << 10, AfterCommit: func() {
		if first.Swap(false) {
			synced <- j.Sync(publish(j, "second").pos)
		}
	}})
	first.Store(true)
	publish(j, "first")
	if err := <-synced; err != nil {
		t.Error(err)
	}
	mustClose(t, j)
}
