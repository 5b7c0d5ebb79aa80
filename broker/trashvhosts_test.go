package broker

import "testing"

func TestEmptyVHostsSparesTheRestOfTheTrash(t *testing.T) {
	eachInterruption(t, func(n *dirNode, interrupt func()) {
		deleteQueue := func(name string) {
			n.classic(name)
			n.put(name, "a")
			n.deleteStream(name)
		}
		for range 3 {
			deleteQueue("inner")
			n.classic("q")
			n.put("q", "b c")
			n.deleteVHost()
			n.b.AddVHost("/")
			n.permit("guest", ".*", ".*", ".*")
			n.reconnect()
		}
		deleteQueue("present")
		interrupt()
		_, _, e := n.b.trash.emptyVHosts(&Review{MaxLost: new(8)})
		n.fails(e, "would lose 9 messages")
		for _, want := range []string{"[3 9]", "[0 0]"} {
			vhosts, messages, e := n.b.trash.emptyVHosts(nil)
			n.ok(e)
			n.same("erased", []int{vhosts, messages}, want)
			interrupt()
			n.expectRows("deleted queue present 1")
		}
	})
}
