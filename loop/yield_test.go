package loop

import (
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/must"
)

// Connections that always have a continuation pending must not keep the loop from polling.
func TestContinuationsDoNotStarveOtherConnections(t *testing.T) {
	both(t, func(t *testing.T, opt Options) {
		opt.Loops = 1
		s := start(t, opt)
		var stop atomic.Bool
		defer stop.Store(true)
		var turns [20]atomic.Int64
		var accepted atomic.Int64
		busy := listen(t, s, func(c *Conn) Session {
			count := &turns[accepted.Add(1)-1]
			var turn func()
			turn = func() {
				for start := time.Now(); time.Since(start) < time.Millisecond; { // a CPU-bound turn
				}
				if count.Add(1); !stop.Load() {
					c.Do(turn)
				}
			}
			c.Do(turn)
			return &funcs{}
		})
		for range turns {
			dial(t, busy)
		}
		for i := range turns {
			must.Eventually(t, "turns of every busy connection", func() bool { return turns[i].Load() > 2 })
		}
		c := dial(t, listen(t, s, echo))
		c.SetDeadline(time.Now().Add(30 * time.Second))
		if _, err := c.Write([]byte{1}); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(c, make([]byte, 1)); err != nil {
			t.Fatalf("no response beside busy connections: %v", err)
		}
	})
}
