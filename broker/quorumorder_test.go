package broker

import (
	"fmt"
	"strings"
	"testing"

	"github.com/firemq/firemq/broker/queue"
)

// A checkpoint has the earlier deliveries and the journal has the later ones. Both must return to
// the same level, or the later deliveries overtake the earlier ones.
func TestUnackedDeliveriesKeepTheirOrderAfterCrash(t *testing.T) {
	for name, between := range map[string]func(*testNode){
		"replay":     func(*testNode) {},
		"checkpoint": func(n *testNode) { n.save(); _, _, err := n.b.store.Checkpoint(false); n.must(err) },
		"compaction": (*testNode).churn,
	} {
		// The larger counts fill blocks, which a recovery keeps packed if it can.
		for _, counts := range [][2]int{{2, 2}, {3 * queue.BlockEntries, 2}, {3 * queue.BlockEntries, 0}} {
			t.Run(fmt.Sprint(name, counts), func(t *testing.T) {
				unacked := counts[0] + counts[1]
				var bodies, want []string
				for i := range unacked + 4*queue.BlockEntries {
					bodies = append(bodies, fmt.Sprint(i))
					want = append(want, fmt.Sprint(i, "*"))
					if i < unacked {
						want[i] += "1"
					}
				}
				n := newTestNode(t)
				n.quorum("q")
				n.put("q", strings.Join(bodies, " "))
				for range counts[0] {
					n.fetch("q")
				}
				n.commit()
				between(n)
				for range counts[1] {
					n.fetch("q")
				}
				n.crash()
				n.expect("q", strings.Join(want, " "))
			})
		}
	}
}
