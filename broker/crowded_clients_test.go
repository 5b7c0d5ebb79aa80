package broker

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
)

// actor is a client of a lane. It connects at its first turn, and after each disconnect.
type actor struct {
	lane      *lane
	act       func(*actor)
	queue     string // that it consumes, or ""
	transacts bool
	disturbs  bool // it never acknowledges or commits, and leaves when the crowd drains
	stopped   bool

	results    *actor // the connection on which a worker publishes
	resultLane *lane

	*actorSession // nil while it is disconnected
}

type actorSession struct {
	*client
	held        []delivered
	unconfirmed map[uint64]string
	uncommitted []string
	committing  bool
	finish      atomic.Pointer[func() *Error] // see StartTxCommit
	result      string                        // of the job at the head of held
	repeatable  string                        // the last confirmed message
}

// sentMessage is what the checks know of a message beyond its claim in the ledger.
type sentMessage struct {
	lane      *lane // that had it last
	serial    int
	class     string // its priority or group, within which the order holds
	stage     string // the queue before its lane's last one that has delivered it most recently
	unordered bool   // it was delivered before, or an operator has moved it
	removed   bool   // the last audit has not found it in a queue
}

func (l *lane) addActor(act func(*actor), queue string) *actor {
	a := &actor{lane: l, act: act, queue: queue}
	l.actors = append(l.actors, a)
	return a
}

func (a *actor) connect() {
	l := a.lane
	a.actorSession = &actorSession{client: connectTo(l.test, l.b, l.name), unconfirmed: map[uint64]string{}}
	if a.transacts {
		a.ok(a.ch.TxSelect())
	} else {
		a.ok(a.ch.Confirms())
	}
	if a.queue != "" {
		a.ok(a.ch.Qos(uint16(oneOf(l.rand, 1, 3, 10)), false))
		a.consume(ConsumeArgs{Queue: a.queue})
	}
}

func (a *actor) disconnect() {
	if a.actorSession != nil {
		a.Close()
		for _, d := range a.sink.take() {
			a.lane.crowd.reorder(d.body)
		}
		a.actorSession = nil
	}
}

func (a *actor) takeTurn() {
	c := a.lane.crowd
	if a.stopped && !c.draining || a.disturbs && c.draining || a.actorSession != nil && a.peer.closedBy != nil {
		a.disconnect()
		c.settle()
		return
	}
	if a.actorSession == nil {
		a.connect()
	}
	a.Limits().Refresh()
	if finish := a.finish.Swap(nil); finish != nil {
		a.continueCommit((*finish)())
	}
	if a.actorSession != nil && !a.Rests() && !a.committing {
		a.act(a)
	}
	a.endTurn()
}

func (a *actor) endTurn() {
	if a.actorSession != nil {
		_, e := a.EndTurn()
		a.ok(e)
	}
	a.lane.crowd.settle()
}

// mayPublish is the gate of session/internal/driver.
func (a *actor) mayPublish() bool {
	if a.actorSession == nil || a.Rests() {
		return false
	}
	a.Publishing()
	a.peer.pauseMu.Lock()
	paused := a.peer.paused&PausePublish != 0
	a.peer.pauseMu.Unlock()
	return (!paused || a.MayPublish()) && (!a.Limits().Refresh() || a.Limits().Admit())
}

func (a *actor) publishSome() {
	l, c := a.lane, a.lane.crowd
	for range 1 + l.rand.IntN(6) {
		switch {
		case c.draining, a.actorSession == nil:
		case !a.mayPublish():
			l.require(l.tenant != c.tenants[0] || c.scarce, "isolation: the quiet vhost is blocked")
		case l.deduplicates && a.repeatable != "" && l.chance(20):
			a.publish(l, a.repeatable)
		case l.retryQueue != "" && l.chance(20):
			a.publish(l, "")
		default:
			a.publishNew(l)
		}
	}
	if a.actorSession != nil && a.uncommitted != nil && !a.disturbs && !a.Rests() && l.chance(60) {
		l.log("commit %v", a.uncommitted)
		for _, body := range a.uncommitted {
			l.claims[body] = claimPossible
		}
		session := a.actorSession
		a.committing = true
		a.continueCommit(a.ch.StartTxCommit(func(finish func() *Error) { session.finish.Store(&finish) }))
	}
}

// continueCommit accepts that a full queue refuses a part of a transaction, as in RabbitMQ.
func (a *actor) continueCommit(e *Error) {
	if e != nil {
		a.lane.require(a.lane.lossy && e.Text == "partial tx completion", "the commit has failed: %v", e)
		a.disconnect()
	}
}

func (a *actor) publishNew(l *lane) (body string) {
	m := &sentMessage{lane: l, serial: len(l.crowd.sent) + 1, class: oneOf(l.rand, "1", "1", "5")}
	body = fmt.Sprint("m", m.serial)
	l.crowd.sent[body] = m
	if a.transacts {
		a.uncommitted = append(a.uncommitted, body)
	} else {
		l.claims[body] = claimPossible
		a.unconfirmed[a.seq+1] = body
	}
	a.publish(l, body)
	return body
}

func (a *actor) publish(l *lane, body string) {
	attributes := message.Attributes{Encoding: message.AMQP, Persistent: true, HasHeaders: true, Expiration: -1}
	headers := table.Table{word("padding", strings.Repeat("x", l.padding)), word("x-deduplication-header", body)}
	if m := l.crowd.sent[body]; m != nil {
		attributes.Priority = m.class[0] - '0'
		headers = append(headers, word("group", m.class))
	}
	if l.delays {
		attributes.Delay = oneOf[int64](l.rand, 0, 50, 3000)
	}
	l.log("publish %q to %s in %s, with the delay %d", body, l.first(), l.name, attributes.Delay)
	p := &Publish{Msg: message.New(attributes, nil, []byte(l.first()), table.Append(nil, headers), len(body))}
	copy(p.Msg.Body(), body)
	if !a.transacts {
		a.seq++
		p.Seq = a.seq
	}
	if e := a.ch.Publish(p); e != nil {
		l.require(a.transacts && e.Kind == ResourceError, "the publish has failed: %v", e)
		a.disconnect()
	}
}

func (a *actor) readConfirms() {
	if a.actorSession == nil {
		return
	}
	a.peer.mu.Lock()
	defer a.peer.mu.Unlock()
	l := a.lane
	for _, event := range a.sink.events {
		var seq uint64
		if _, err := fmt.Sscanf(event, "nack %d", &seq); err == nil {
			l.log("    %s", event)
			l.require(l.lossy, "a queue without a limit has refused %s", a.unconfirmed[seq])
			delete(l.claims, a.unconfirmed[seq])
			delete(a.unconfirmed, seq)
		}
	}
	a.sink.events = nil
	var confirmed []string
	for _, seq := range slices.Sorted(maps.Keys(a.unconfirmed)) {
		if seq <= a.sink.confirmed {
			a.repeatable = a.unconfirmed[seq]
			confirmed = append(confirmed, a.repeatable)
			delete(a.unconfirmed, seq)
		}
	}
	if a.sink.committed > 0 {
		confirmed = a.uncommitted
		a.uncommitted = nil
		a.sink.committed = 0
		a.committing = false
	}
	for _, body := range confirmed {
		l.log("    confirm of %s", body)
		if l.claims[body] == claimPossible {
			l.claims[body] = claimRequired
		}
	}
}

func (a *actor) readDeliveries() {
	if a.actorSession == nil {
		return
	}
	for _, d := range a.sink.take() {
		a.lane.log("    %q from %s in %s", d.body, a.queue, a.lane.name)
		a.checkDelivery(d.body)
		a.held = append(a.held, d)
	}
}

func (a *actor) takeHead() delivered {
	d := a.held[0]
	a.held = a.held[1:]
	return d
}

func (a *actor) ackHead() {
	d := a.takeHead()
	a.lane.log("ack %q", d.body)
	a.lane.claims[d.body] = claimSettled
	a.settled(a.ch.Ack(d.tag, false))
}

func (a *actor) rejectHead(requeue bool) {
	d := a.takeHead()
	a.lane.log("reject %q, requeue: %t", d.body, requeue)
	a.settled(a.ch.Reject(d.tag, requeue))
}

func (a *actor) settled(e *Error) {
	a.ok(e)
	if !a.lane.crowd.has("batched acks") {
		a.endTurn()
	}
}

func (a *actor) acknowledge() {
	l := a.lane
	for range a.held {
		switch {
		case l.chance(15):
			return
		case a.held[0].body == "" && !l.crowd.draining:
			a.rejectHead(false)
		case l.chance(10):
			a.rejectHead(!l.lossy || l.chance(50))
		default:
			a.ackHead()
		}
	}
}

func (a *actor) rejectAll() {
	for range a.held {
		a.rejectHead(false)
	}
}

func (a *actor) requeueAll() {
	for range a.held {
		a.rejectHead(true)
	}
}

// workOnJob acknowledges a large job when its small result is confirmed.
func (a *actor) workOnJob() {
	out := a.results
	if a.result != "" && out.actorSession != nil && out.repeatable == a.result {
		a.ackHead()
		a.result = ""
	}
	if len(a.held) > 0 && out.mayPublish() && len(out.unconfirmed) == 0 {
		a.result = out.publishNew(a.resultLane)
		out.endTurn()
	}
}
