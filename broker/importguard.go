package broker

import (
	"slices"
	"sync"
	"time"

	"github.com/firemq/firemq/broker/internal/commit"
	"github.com/firemq/firemq/broker/internal/forecast"
	"github.com/firemq/firemq/broker/internal/transfer"
	"github.com/firemq/firemq/internal/flow"
	"github.com/firemq/firemq/internal/moves"
)

// importGuard applies the guard of a transfer to a client that asks for it with moves.GuardProperty.
// The broker decides, because only it knows the destinations and their limits.
//
// Most messages need only a look at their queues. One that would push out dead letters needs a forecast,
// which reads from disk. It therefore waits at the disk gate with those behind it, while another
// goroutine forecasts them together.
type importGuard struct {
	b     *Broker
	guard *transfer.Guard // belongs to the running forecast, the disk gate while a message waits, or the reader

	batches forecast.Import // belongs to the running forecast

	mu          sync.Mutex    // a leaf
	waiting     []*importWait // oldest first
	forecasting bool
}

// importWait is a guarded message at the disk gate.
type importWait struct {
	*diskWait
	owner   *importGuard
	verdict forecast.Verdict // guarded by owner.mu
}

// newImportGuard returns nil if the connection's publishes may drop messages.
func newImportGuard(c *Conn) *importGuard {
	mode, _ := c.info.Properties.Get(moves.GuardProperty)
	if mode.Str != moves.GuardOn && (mode.Str != moves.GuardDefault || !c.b.guardsClients()) {
		return nil
	}
	return &importGuard{
		b:       c.b,
		guard:   transfer.NewGuard(c.b.guardMode(false, true), transfer.FromClient, Cursor{}),
		batches: forecast.Import{Quit: c.b.upkeep.quit},
	}
}

// publish replaces Channel.publish. Only a publish with a confirm can be refused.
func (g *importGuard) publish(ch *Channel, t *turn, pubs []publish) {
	limited := func(q *Queue) bool { return q.isBounded(q.settings.Load()) || q.isLimitedStream() }
	first := 0 // of the messages that are admitted and not enqueued
	var waits []*diskWait
	for i := range pubs {
		p, behind := &pubs[i], waits != nil || ch.conn.AwaitsDisk()
		if len(p.queues) == 0 || !behind && (p.seq == 0 || !slices.ContainsFunc(p.queues, limited)) {
			continue
		}
		ch.publish(t, pubs[first:i]) // the guard must see the room that they take
		first = i
		var e *Error
		decided := false
		if !behind {
			decided, e = g.admit(p, forecast.Verdict{})
		}
		switch {
		case !decided:
			p.queues = slices.Clone(p.queues) // it may be a part of ch.matched
			waits = append(waits, ch.newWait(*p))
			first++
		case e != nil:
			p.msg.Release()
			ch.peer.Lock()
			ch.addReply(commit.Reply{Seq: p.seq, Err: e})
			ch.peer.Unlock()
			first++
		}
	}
	ch.publish(t, pubs[first:])
	if waits == nil {
		return
	}
	ch.settleConfirms(t) // the gate may resolve them at once
	for _, w := range waits {
		g.b.disk.add(w)
	}
	g.b.disk.Hurry()
}

func (g *importGuard) admit(p *publish, v forecast.Verdict) (decided bool, _ *Error) {
	if allGone(p.queues) { // a confirm would count a message that no queue and no trash has
		return true, refuse(NotFound, "%s was deleted during the import", queueName(p.queues[0].name, p.queues[0].vhost))
	}
	return g.guard.AdmitImport(destinationsOf(p.queues...), p.msg, v)
}

// wrap returns the write that the disk gate serves for a wait of the connection. g may be nil.
func (g *importGuard) wrap(w *diskWait) flow.DiskWrite {
	if g == nil || w.pubs == nil || w.pubs[0].seq == 0 {
		return w
	}
	guarded := &importWait{diskWait: w, owner: g}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.waiting = append(g.waiting, guarded)
	return guarded
}

// Resume enqueues or refuses the message, unless it lacks space or a forecast.
func (w *importWait) Resume() bool {
	g := w.owner
	g.mu.Lock()
	verdict, forecasting := w.verdict, g.forecasting
	g.mu.Unlock()
	if forecasting {
		return false
	}
	t := w.reserve()
	if t == nil {
		g.forgetVerdicts() // the queues can change much until there is space
		return false
	}
	decided, e := g.admit(&w.pubs[0], verdict)
	switch {
	case !decided:
		w.lacksDisk = false // the client is not told that it is blocked
		g.startForecast()
	case e != nil:
		w.pubs[0].msg.Release()
		w.resolve(commit.Reply{Seq: w.pubs[0].seq, Err: e})
	default:
		w.enqueue(t)
	}
	t.free()
	if decided {
		g.remove(w)
		w.end()
	}
	return decided
}

// Drop implements flow.DiskWrite.
func (w *importWait) Drop() {
	w.owner.remove(w)
	w.diskWait.Drop()
}

func (g *importGuard) forgetVerdicts() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, w := range g.waiting {
		w.verdict = forecast.Verdict{}
	}
}

func (g *importGuard) remove(w *importWait) {
	g.mu.Lock()
	defer g.mu.Unlock()
	i := slices.Index(g.waiting, w)
	g.waiting = slices.Delete(g.waiting, i, i+1)
}

// startForecast sets the verdicts of the oldest messages in the background.
func (g *importGuard) startForecast() {
	g.mu.Lock()
	defer g.mu.Unlock()
	waits := slices.Clone(g.waiting[:min(len(g.waiting), maxPublishBatch)])
	messages := make([]forecast.Imported, len(waits))
	for i, w := range waits {
		p := &w.pubs[0]
		p.msg.Retain(1) // the gate drops the messages of a closed connection at once
		messages[i] = forecast.Imported{Msg: p.msg, To: forecastSources(p.queues)}
	}
	g.forecasting = true
	g.b.upkeep.running.Go(func() {
		verdicts := g.forecast(messages)
		for i := range messages {
			messages[i].Msg.Release()
		}
		g.mu.Lock()
		for i, v := range verdicts {
			waits[i].verdict = v
		}
		g.forecasting = false
		g.mu.Unlock()
		g.b.disk.Hurry()
	})
}

// forecast first waits for the dead letters of the previous batch, whose room it would assign again.
func (g *importGuard) forecast(messages []forecast.Imported) []forecast.Verdict {
	const step = 100 * time.Millisecond // between looks at a shutdown
	deadline := time.Now().Add(forecast.Timeout)
	for finishForwarding(queuesOfSources(g.batches.Feeders), time.Now().Add(step)) != nil {
		if time.Now().After(deadline) || g.b.upkeep.stopping() {
			return []forecast.Verdict{{Examined: true, Unsafe: messages[0].To}}
		}
	}
	verdicts := g.batches.Next(g.b.opt.Now(), messages)
	if len(g.batches.Feeders) > 0 {
		g.guard.ExpectDeadLetters()
	}
	return verdicts
}
