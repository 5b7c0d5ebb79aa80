package cluster

import (
	"time"

	"github.com/firemq/firemq/internal/cluster/replica"
)

const (
	scrubRate     = 32 << 20 // bytes per second at most, also on an idle disk
	scrubMinPause = time.Minute
	scrubIdle     = 20 // the pause between passes is at least this multiple of a pass
)

// scrub verifies all files periodically, starting at once.
func (n *Node) scrub() {
	for pause := time.Duration(0); sleep(n.ctx, pause); {
		began := time.Now()
		for _, f := range replica.Sort(n.disk.store.Files()) {
			n.disk.store.Scrub(f, n.ctx.Done()) // records damage for repair
			if !sleep(n.ctx, time.Duration(float64(f.Size)/scrubRate*float64(time.Second))) {
				return
			}
		}
		pause = max(scrubMinPause, scrubIdle*time.Since(began))
	}
}
