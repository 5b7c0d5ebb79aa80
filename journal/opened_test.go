package journal

import (
	"sync/atomic"
	"testing"
)

// A commit's callback may use the journal before Open has returned it.
func TestOpenedPrecedesTheFirstCommit(t *testing.T) {
	on(t, func(t *testing.T, o Options) {
		var known atomic.Pointer[Journal]
		seen := make(chan *Journal, 1)
		o.Opened = func(j *Journal) {
			topology(j, "appended before the writer starts")
			known.Store(j)
		}
		o.OnCommit = func(Position) {
			select {
			case seen <- known.Load():
			default:
			}
		}
		j, _ := mustOpen(t, o)
		mustClose(t, j)
		if <-seen != j {
			t.Error("the first commit was reported before Opened had the journal")
		}
	})
}
