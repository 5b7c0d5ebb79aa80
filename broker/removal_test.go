package broker

import (
	"fmt"
	"testing"
)

func TestEachRemovalHasItsReason(t *testing.T) {
	for reason, remove := range map[string]func(*testNode){
		"acknowledged":   func(n *testNode) { n.get("q") },
		"rejected":       func(n *testNode) { n.nackHead("q", false) },
		"delivery_limit": func(n *testNode) { n.nackHead("q", true) },
		"expired":        func(n *testNode) { n.elapse(10) },
		"max_length":     func(n *testNode) { n.put("q", "next") },
		"purged":         func(n *testNode) { n.PurgeQueue("q") },
		"queue_deleted":  func(n *testNode) { n.DeleteQueue("q", false, false) },
		"moved":          func(n *testNode) { n.transfer(Transfer{Browse: Browse{Queue: "q"}, Deed: Move, To: "other"}) },
		"corrupt": func(n *testNode) {
			n.restart()
			q, _ := n.b.Queue("/", "q")
			f, err := n.disk.OpenWrite(fmt.Sprintf("%s/%010d.seg", testDir, q.sm.Head().Pos/(64<<10)))
			n.must(err)
			_, err = f.WriteAt([]byte("damage"), int64(q.sm.Head().Pos%(64<<10)))
			n.must(err)
			n.must(f.Close())
			n.consume(ConsumeArgs{Queue: "q"})
			n.end()
			if got := q.Faults().Corrupt; got != 1 {
				n.t.Errorf("the queue reports %d corrupt messages, want 1", got)
			}
		},
	} {
		t.Run(reason, func(t *testing.T) {
			n := newTestNode(t)
			n.classic("other")
			n.classic("q", number("x-message-ttl", 10), number("x-max-length", 1), number("x-delivery-limit", 0))
			n.put("q", "m")
			remove(n)
			n.end()
			var got []string
			for why, count := range n.b.Removed() {
				for range count {
					got = append(got, Removal(why).String())
				}
			}
			eq(t, "removals", got, []string{reason})
		})
	}
}
