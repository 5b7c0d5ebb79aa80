//go:build linux && !poll_opt

package loop

import (
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/tier"
)

func TestLastArrivalIncludesUnreadInput(t *testing.T) {
	tier.System(t)
	both(t, func(t *testing.T, opt Options) {
		paused := make(chan *Conn, 1)
		nc := dial(t, listen(t, start(t, opt), func(c *Conn) Session {
			return &funcs{data: func(b []byte) (int, int) {
				c.Pause(1)
				paused <- c
				return len(b), 0
			}}
		}))
		nc.Write([]byte("read"))
		c := wait(t, paused, "pause")
		// Both clocks are coarse, and the kernel's has steps of up to 10 ms.
		const margin = int64(100e6)
		must.Eventually(t, "input that is later than the last read", func() bool {
			nc.Write([]byte("unread"))
			return c.LastArrival() > c.LastRead()+margin
		})
		if received, _, _, _ := c.Octets(); received != uint64(len("read")) {
			t.Errorf("%d bytes were read", received)
		}
	})
}
