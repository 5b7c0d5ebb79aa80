package broker

import (
	"testing"

	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/policy"
)

// A new queue is visible to checkpoints and publishers that are journaled before its declaration.
func TestQueueIDSeenBeforeItsDeclaration(t *testing.T) {
	n := newTestNode(t)
	settings, _ := policy.Parse(nil, policy.Properties{Durable: true}, "")
	q := &Queue{b: n.b, vhost: "/", name: "new", durable: true, declared: true, own: &settings}
	c := &change{Op: catalog.OpDeclareQueue, VHost: "/", Local: changeState{queue: q}}
	n.b.topo.Lock()
	n.must(n.b.topo.apply(c))
	n.b.topo.Unlock()
	n.put("new", "early")
	n.commit()
	n.b.topo.Lock()
	n.b.topo.log(c)
	n.b.topo.Unlock()
	n.put("new", "late")
	n.crash()
	bodies, _ := n.drain("new")
	eq(t, "bodies", bodies, []string{"early", "late"})
}
