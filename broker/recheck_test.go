package broker

import (
	"fmt"
	"testing"

	"github.com/firemq/firemq/broker/auth"
)

// postingPeer collects the turns that a connection schedules.
type postingPeer struct {
	Peer
	posted []func()
}

func (p *postingPeer) Post(f func())    { p.posted = append(p.posted, f) }
func (p *postingPeer) Wait(work func()) { work() }

func TestRecheckOfManyBindingsTakesSeveralTurns(t *testing.T) {
	const bindings = 3 * recheckStep
	for _, cancelledMeanwhile := range []bool{false, true} {
		c := connect(t, memoryBroker(t, Options{}))
		peer := &postingPeer{Peer: c.Conn.peer}
		c.Conn.peer = peer
		subscriptions := func(yield func(string, string) bool) {
			for i := range bindings {
				yield("amq.topic", fmt.Sprint(i))
			}
		}
		consumer := c.consume(ConsumeArgs{Queue: c.declare(QueueDeclare{Name: "q"}), Tag: "k"})
		consumer.Subscriptions = subscriptions

		keys, done := 0, 0
		permits := func(op auth.Operation) bool {
			if op.Resource == auth.Topic {
				keys++
			}
			return op.Key != fmt.Sprint(bindings-1)
		}
		c.cancelConsumers(permits, func() { done++ })
		if cancelledMeanwhile {
			c.ch.Close()
		}
		for turn := 0; turn < len(peer.posted); turn++ {
			if keys > (turn+1)*recheckStep || done != 0 {
				t.Fatalf("after turn %d: %d keys checked, done %d times", turn, keys, done)
			}
			peer.posted[turn]()
		}
		c.end()

		want := []string{"k"}
		if cancelledMeanwhile {
			want = nil
		}
		eq(t, "cancelled", c.sink.cancelled, want)
		if keys != bindings || done != 1 {
			t.Errorf("%d keys checked, done %d times", keys, done)
		}
	}
}
