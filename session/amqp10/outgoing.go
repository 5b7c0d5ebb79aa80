package amqp10

import (
	"math"
	"strings"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/frames/table"
	wire "github.com/firemq/firemq/internal/frames/amqp10"
)

// A drain waits for messages that are ready but cannot be sent yet, for example before their commit
// or while the outbox is full. It polls with backoff, and ends after maxDrainWait without a delivery.
const (
	minDrainPoll = time.Millisecond
	maxDrainPoll = 100 * time.Millisecond
	maxDrainWait = 5 * time.Second
)

// outgoingLink is a link on which the client receives.
type outgoingLink struct {
	*endpoint
	consumer *broker.Consumer // nil for a management link
	queue    string
	settled  bool
	maxSize  uint64
	watching bool // WatchActivation has been called

	drainTimer *time.Timer // set while a drain waits
	drainCount uint32      // count at drainSince
	drainSince time.Time

	// Guarded by the outbox lock.
	count, limit uint32 // the delivery count, and its value when the credit is used up
	backlogged   int    // deliveries in the session's backlog
	suspended    bool   // until the backlog is sent
	ended        bool   // nothing more is sent
	flowDue      bool   // the link's state follows its backlog
	drain        bool
	available    uint32
	properties   wire.Value   // for the next flow
	unsent       []uint64     // tags of pre-settled deliveries that came after the end
	responses    fifo[[]byte] // management responses that wait for credit
}

func (p *endpoint) attachOutgoing(a *wire.Attach, t *wire.Terminus, reply *wire.Attach) *fault {
	l := &outgoingLink{endpoint: p, settled: a.SenderMode == wire.SenderSettled || p.management, maxSize: a.MaxMessageSize}
	if l.maxSize == 0 {
		l.maxSize = math.MaxUint64
	}
	if p.management {
		reply.Source, reply.SenderMode = a.Source, wire.SenderSettled
	} else if e := l.openSource(a, t, reply); e != nil {
		return e
	}
	p.s.setLink(p.handle, l)
	return nil
}

var (
	supportedOutcomes = wire.Array{
		wire.Symbol("amqp:accepted:list"), wire.Symbol("amqp:rejected:list"),
		wire.Symbol("amqp:released:list"), wire.Symbol("amqp:modified:list"),
	}
	streamCapabilities = wire.Append(nil, wire.Array{wire.Symbol("AMQP_FILTEX_PROP_V1_0"), wire.Symbol("AMQP_FILTEX_SQL_V1_0")})
)

func (l *outgoingLink) openSource(a *wire.Attach, t *wire.Terminus, reply *wire.Attach) (e *fault) {
	s := l.s
	volatile := t.Dynamic && t.Capabilities.Contains("rabbitmq:volatile-queue")
	if volatile && !l.settled {
		return faultf(notImplemented, "direct reply-to requires the snd-settle-mode 'settled'")
	}
	if !volatile {
		if l.queue, e = l.sourceQueue(t); e != nil {
			return e
		}
	}
	stream, distribution := s.c.isStream(l.queue), wire.Symbol("move")
	if stream {
		reply.Capabilities, distribution = streamCapabilities, "copy"
	} else if t.Distribution == "copy" {
		return faultf(notImplemented, "distribution-mode 'copy' requires a stream")
	}
	args := broker.ConsumeArgs{Queue: l.queue, Handle: uint64(l.handle), NoAck: l.settled, Credited: true, OwnOffsets: true}
	if s.ch.Consumer(l.name) == nil {
		args.Tag = l.name
	}
	if priority, ok := a.Properties.Entries().Get("rabbitmq:priority").Int(); ok {
		args.Args.Set("x-priority", table.IntValue(priority))
	}
	if ms, ok := a.Properties.Entries().Get("rabbitmq:consumer-timeout").Int(); ok {
		args.Args.Set("x-consumer-timeout", table.IntValue(ms))
	}
	if counts, ok := a.Properties.Entries().Get("firemq:count-disconnects").Bool(); ok {
		args.Args.Set("x-count-disconnects", table.BoolValue(counts))
	}
	filters, e := s.c.applyFilters(t.Filters, stream, &args)
	if e != nil {
		return e
	}
	var refused *broker.Error
	if volatile {
		l.consumer, l.queue, refused = s.ch.ConsumeVolatile(&args)
		l.address = queueAddress(l.queue)
	} else {
		l.consumer, refused = s.ch.Consume(&args)
	}
	if refused == nil {
		fields := append(l.terminusFields(t), distribution, filters, released, supportedOutcomes, t.Capabilities)
		reply.Source = wire.Append(nil, wire.Composite(wire.DescSource, fields...))
	}
	return refusal(refused)
}

// sourceQueue returns the queue to consume from. A v1 exchange address or a temporary topic gets
// a new, bound queue.
func (l *outgoingLink) sourceQueue(t *wire.Terminus) (string, *fault) {
	conn := l.s.c.conn
	n, e := l.resolve(t)
	switch {
	case e != nil:
		return "", e
	case n.queue:
		return string(n.key), refusal(conn.FindQueue(string(n.key)))
	case len(n.exchange) == 0 || strings.HasPrefix(l.address, exchangePrefix) && !strings.HasPrefix(l.address, temporaryTopicPrefix):
		return "", faultf(invalidField, "invalid source address '%s'; use /queues/NAME", l.address)
	}
	var refused *broker.Error
	if l.temporary, refused = conn.DeclareTemporaryQueue("amq.gen-"); refused == nil {
		refused = conn.BindQueue(l.temporary, string(n.exchange), string(n.key), nil)
	}
	return l.temporary, refusal(refused)
}

func (l *outgoingLink) onFlow(p *wire.Flow) {
	d := &l.s.c.d
	setLimit := func() uint64 {
		d.Lock()
		defer d.Unlock()
		if l.drain = p.Drain; p.HasCredit {
			l.limit = l.count + remaining(p.Credit, p.DeliveryCount, l.count)
		}
		l.sendResponses()
		return uint64(l.limit - l.count)
	}
	available := 0
	if l.consumer == nil {
		setLimit()
	} else {
		mustSettle(l.s.ch.Flush()) // the new credit covers messages that the client has just released
		available = l.consumer.SetCredit(setLimit)
	}
	if l.consumer != nil && !l.watching {
		l.watching = true
		l.consumer.WatchActivation()
	}
	if l.stopDrain(); p.Drain {
		l.drainSince = time.Now()
		l.continueDrain()
	} else if p.Echo {
		l.sendState(available)
	}
}

func (l *outgoingLink) stopDrain() {
	if l.drainTimer != nil {
		l.drainTimer.Stop()
		l.drainTimer = nil
	}
}

func (l *outgoingLink) continueDrain() {
	c := l.s.c
	if l.consumer == nil {
		l.sendState(0)
		return
	}
	c.d.Lock()
	if l.count != l.drainCount {
		l.drainCount, l.drainSince = l.count, time.Now()
	}
	c.d.Unlock()
	waited := time.Since(l.drainSince)
	if waited >= maxDrainWait || !l.consumer.Expects() {
		l.sendState(l.consumer.SetCredit(func() uint64 { return 0 }))
		return
	}
	l.drainTimer = time.AfterFunc(min(max(waited, minDrainPoll), maxDrainPoll), func() {
		c.d.Post(func() {
			if l.drainTimer != nil {
				l.stopDrain()
				l.continueDrain()
			}
		})
	})
}

// sendState responds to an echo or completes a drain, after the link's earlier transfers.
func (l *outgoingLink) sendState(available int) {
	l.s.c.d.Lock()
	if l.drain {
		l.count = l.limit
	}
	l.available, l.flowDue = uint32(min(available, math.MaxInt32)), true
	l.writeStateIfDue()
	l.s.c.d.Unlock()
}

func (l *outgoingLink) writeStateIfDue() {
	if l.backlogged > 0 || !l.flowDue && (l.properties == nil || l.drain && l.count != l.limit) {
		return // a client takes any flow during a drain for its end
	}
	l.s.writeFlow(&wire.Flow{
		HasHandle: true, Handle: l.handle, DeliveryCount: l.count, Credit: l.limit - l.count,
		Available: l.available, Drain: l.drain && l.flowDue, Properties: l.properties,
	})
	l.flowDue, l.properties = false, nil
}

// Activated implements broker.ActivationSink.
func (s *session) Activated(consumer *broker.Consumer, active bool) {
	if l := s.links[consumer.Handle].(*outgoingLink); !l.ended {
		l.properties = wire.Append(nil, wire.Map{wire.Symbol("rabbitmq:active"), active})
		l.writeStateIfDue()
	}
}

// Cancelled implements broker.Sink.
func (s *session) Cancelled(consumer *broker.Consumer, e *broker.Error) {
	reason := refusal(e)
	if e.Kind == broker.NotFound {
		reason.condition = resourceDeleted
	}
	s.links[consumer.Handle].(*outgoingLink).detachLater(reason)
}

// detachLater ends the link from a Sink method.
func (l *outgoingLink) detachLater(e *fault) {
	if !l.ended {
		l.ended = true
		l.s.c.d.After(func() { l.s.detach(l, e) })
	}
}

func (l *outgoingLink) release() {
	l.stopDrain()
	c := l.s.c
	c.d.Lock()
	defer c.d.Unlock()
	c.responses -= l.responses.len()
	if l.ended, l.responses = true, (fifo[[]byte]{}); l.backlogged == 0 {
		return
	}
	l.s.backlog.deleteFunc(func(o outgoing) bool {
		if o.link == l {
			o.leaveBacklog()
		}
		return o.link == l
	})
}
