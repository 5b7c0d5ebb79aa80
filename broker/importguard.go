package broker

import (
	"slices"

	"github.com/firemq/firemq/broker/internal/commit"
	"github.com/firemq/firemq/broker/internal/forecast"
	"github.com/firemq/firemq/broker/internal/transfer"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/internal/moves"
)

// A client that imports messages asks for the guard of a transfer with moves.GuardProperty. The
// broker decides, because only it knows the destinations and their limits. The guard belongs to
// the connection's reader.

// newImportGuard returns nil if the connection's publishes may drop messages.
func newImportGuard(c *Conn) *transfer.Guard {
	mode, _ := c.info.Properties.Get(moves.GuardProperty)
	if mode.Str != moves.GuardOn && (mode.Str != moves.GuardDefault || !c.b.guardsClients()) {
		return nil
	}
	return transfer.NewGuard(c.b.guardMode(false, true), transfer.FromClient, Cursor{})
}

// publishGuarded is publish for an import. Only a publish with a confirm can be refused.
func (ch *Channel) publishGuarded(t *turn, pubs []publish) {
	limited := func(q *Queue) bool { return q.isBounded(q.settings.Load()) || q.isLimitedStream() }
	first := 0
	for i := range pubs {
		p := &pubs[i]
		if p.seq == 0 || !slices.ContainsFunc(p.queues, limited) {
			continue
		}
		ch.publish(t, pubs[first:i]) // the guard must see the room that they take
		first = i
		e := ch.conn.admitImport(t, p)
		if e == nil {
			continue
		}
		first++
		p.msg.Release()
		ch.peer.Lock()
		ch.addReply(commit.Reply{Seq: p.seq, Err: e})
		ch.peer.Unlock()
	}
	ch.publish(t, pubs[first:])
}

func (c *Conn) admitImport(t *turn, p *publish) *Error {
	for _, q := range p.queues {
		forwards := func() bool { return q.forwardsExcess(t, p.msg) }
		if e := c.importGuard.AdmitImport(forecastSource{q}, p.msg, forwards); e != nil {
			return e
		}
	}
	return nil
}

// forwardsExcess is forecast.ForwardsExcess, with the dead letters that are still on their way.
func (q *Queue) forwardsExcess(t *turn, m *message.Message) bool {
	q.mu.Lock()
	underway := max(q.limbo, len(t.dead)) + q.sm.Delayed() // t.dead includes those of other queues
	q.mu.Unlock()
	return forecast.ForwardsExcess(forecastSource{q}, m, underway, t.now)
}
