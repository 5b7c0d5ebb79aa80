package broker

import (
	"github.com/firemq/firemq/broker/internal/observe"
	"github.com/firemq/firemq/broker/queue"
)

// This file describes messages to package observe. Without a Tracer, a batch pays one comparison.

// tracing returns the turn's batch of spans. The broker must have a Tracer.
func (t *turn) tracing() *observe.Batch {
	if t.spanBatch == nil {
		t.spanBatch = new(observe.Batch)
	}
	t.spanBatch.Recorder = &t.b.spans // the brokers of a process share the pool of turns
	return t.spanBatch
}

// spanEntry describes an entry of q. It reads only immutable fields.
func (q *Queue) spanEntry(seq uint64, durable bool) observe.Entry {
	e := observe.Entry{VHost: q.vhost, Queue: q.name, Label: q.name, Seq: seq}
	if q.role == roleReply {
		e.Label = ReplyTo // the name has a secret token
	}
	if durable && q.id < transientIDs {
		e.DurableID = q.id
	}
	return e
}

// beginSpans begins the publish spans of a run. It can replace the messages.
func (t *turn) beginSpans(pubs []publish) {
	spans := t.tracing()
	for i := range pubs {
		pubs[i].msg = spans.BeginPublish(pubs[i].msg, len(pubs[i].queues) > 0)
	}
}

// endSpans ends the publish spans of a run. refused is nil if the messages were unroutable.
func (ch *Channel) endSpans(t *turn, pubs []publish, refused []refusal) {
	spans := t.tracing()
	for i := range spans.Publishes() {
		if !spans.Sampled(i) {
			continue
		}
		p := observe.Publish{VHost: ch.conn.vhost.name, Client: ch.conn.info.Name, Queues: len(pubs[i].queues)}
		switch {
		case refused == nil && pubs[i].mandatory:
			p.Error = "no-route"
		case refused != nil && refused[i].why != taken:
			p.Error = "resource-error"
		}
		spans.EndPublish(i, p, t.now)
	}
	spans.Reset()
}

// observeDelivery reports ch.out, a delivery or get of e, to the firehose and the Tracer. q.mu and
// the outbox lock must be held.
func (ch *Channel) observeDelivery(t *turn, q *Queue, e *queue.Entry, awaitsAck bool) {
	d := &ch.out
	if d.Unsent {
		return
	}
	if ch.conn.vhost.traced.Load() && q.role != roleReply {
		t.tapOut(ch, q, e.Msg, e.Redelivered)
	}
	if t.b.opt.Tracer == nil || !d.Msg.HasHeaders {
		return
	}
	var unsettled *observe.Deliveries
	if awaitsAck {
		unsettled = &ch.traced
	}
	t.tracing().Delivered(d.Msg, &observe.Delivery{
		Entry:  q.spanEntry(e.Seq, e.Journaled && !e.Transient),
		Client: ch.conn.info.Name, Tag: d.Tag, Get: d.Consumer == nil, Redelivered: d.Redelivered,
	}, unsettled, t.now)
}

// observeSettlement records the settle span of a sampled delivery. The queue's lock must be held.
func (ch *Channel) observeSettlement(t *turn, s *slot, verb Verb, requeue bool) {
	if verb == verbClose || verb == verbRelease || verb == verbFail || verb == verbWithdraw {
		verb = VerbNack
	}
	ch.peer.Lock()
	span := ch.traced.Take(s.Tag, s.At+t.now-t.mono)
	dirty := ch.peer.Unlock()
	if dirty {
		t.touch(ch.peer)
	}
	if span != nil {
		t.b.spans.Settled(span, s.Queue.spanEntry(s.Entry.Seq, false), ch.conn.info.Name, verb, requeue)
	}
}
