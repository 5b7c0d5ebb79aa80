package fire

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/firemq/firemq/frames/fmq1"
)

// SubscribeOptions configure a subscription; the zero value acknowledges explicitly.
type SubscribeOptions struct {
	// Prefetch is how many unacknowledged messages the broker may have sent, with NoAck how many
	// unprocessed ones; 0 is 100. It bounds what the Client buffers.
	Prefetch  int
	NoAck     bool           // messages count as acknowledged once sent
	Exclusive bool           // refuse other consumers of the queue (405 when there are some)
	Tag       string         // the consumer's name for operators; empty: the broker chooses one
	Args      map[string]any // such as "x-priority": 10
	// Limit is the total number of messages to receive; 0 is no limit. The broker sends no more, so
	// none has to be requeued. Messages left unsettled by a lost connection do not count.
	Limit int
	// Offset is where to start in a stream. Other queues refuse it and ConsumerName (406).
	Offset Offset
	// ConsumerName starts a stream after the offset that CommitOffset stored under this name. Offset
	// applies only if none is stored.
	ConsumerName string
}

const (
	defaultPrefetch = 100
	// A batch's bytes are in chunks that grow to maxChunk; only a larger message has one of its own.
	minChunk, maxChunk = 1 << 10, 64 << 10
	// keptItems and keptChunks bound the memory of a batch that is used again.
	keptItems, keptChunks = 4096, 16
)

// Subscription receives the messages of a queue. Credit is granted by itself: an eighth of the
// prefetch each time that an eighth of it was acknowledged, or with NoAck processed.
//
// Over a new connection it goes on by itself. What it had received and not handed out is dropped then: the
// broker delivers it again. With NoAck it is kept, because nobody has it.
type Subscription struct {
	c     *Client          // immutable
	id    uint64           // immutable
	o     SubscribeOptions // immutable
	args  fmq1.Map         // immutable
	noAck bool             // immutable
	part  int              // immutable; a top-up of credit

	wake  chan struct{} // holds one token: there is something to receive
	ended chan struct{} // closed when err is set

	// Guarded by c.mu.
	queue     string   // the name it was declared with
	active    bool     // the broker has it: it is resumed over another connection
	turn      uint64   // counts connections: what came before them earns no credit
	batches   []*batch // received, oldest first; the reader adds to the last
	free      *batch   // to be used again
	processed int      // deliveries since the last top-up
	total     int      // deliveries processed over all connections
	granted   int      // total that the credit granted so far allows
	err       error    // why no more come
	resumeAt  position // in a stream, after a reconnection
	streamID  uint64   // of that stream
	leaving   bool     // unsubscribe is sent
}

// batch is deliveries with the memory that they alias.
type batch struct {
	items  []Delivery
	next   atomic.Int64 // the first one not handed out; see claim
	sealed bool         // receivers use it, so the reader adds no more
	users  int          // calls of Handle that use it
	turn   uint64       // the Subscription's when it came
	chunks [][]byte     // memory; those after chunk are empty
	chunk  int
	given  bool // a delivery left the package: the memory is not used again
}

// claim hands out the next delivery of a sealed batch, or nil. It needs no lock, so goroutines share
// a batch message by message at little cost.
func (b *batch) claim() *Delivery {
	i := b.next.Add(1) - 1
	if i >= int64(len(b.items)) {
		return nil
	}
	return &b.items[i]
}

func (b *batch) remaining() int { return len(b.items) - int(b.next.Load()) }

// keep copies p into the batch's memory, where room has made room for it.
func (b *batch) keep(p []byte) []byte {
	c := &b.chunks[b.chunk]
	at := len(*c)
	*c = append(*c, p...)
	return (*c)[at:len(*c):len(*c)]
}

// room has the current chunk hold size bytes more.
func (b *batch) room(size int) {
	last := 0
	for ; b.chunk < len(b.chunks); b.chunk++ {
		c := b.chunks[b.chunk]
		if cap(c)-len(c) >= size {
			return
		}
		last = cap(c)
	}
	b.chunks = append(b.chunks, make([]byte, 0, max(size, min(max(2*last, minChunk), maxChunk))))
}

// reset empties the batch for use again, and reports whether that is worth it.
func (b *batch) reset() bool {
	if b.given || cap(b.items) > keptItems {
		return false
	}
	clear(b.items)
	b.items, b.sealed, b.chunk = b.items[:0], false, 0
	b.next.Store(0)
	kept := b.chunks[:0]
	for _, c := range b.chunks {
		if cap(c) <= maxChunk && len(kept) < keptChunks {
			kept = append(kept, c[:0])
		}
	}
	clear(b.chunks[len(kept):])
	b.chunks = kept
	return true
}

// Subscribe begins to receive messages from a queue.
func (c *Client) Subscribe(ctx context.Context, queue string, o SubscribeOptions) (*Subscription, error) {
	args, err := arguments(o.Args)
	if err != nil {
		return nil, err
	}
	if o.Prefetch <= 0 {
		o.Prefetch = defaultPrefetch
	}
	s := &Subscription{
		c: c, queue: queue, o: o, args: args, noAck: o.NoAck, part: (o.Prefetch + 7) / 8,
		wake: make(chan struct{}, 1), ended: make(chan struct{}),
	}
	_, err = c.do(ctx, &call{
		op: fmq1.OpSubscribe, needsStreams: o.Offset != Offset{} || o.ConsumerName != "",
		build: func(rid uint64) fmq1.Header {
			// It is known before the request is sent: deliveries come right behind the answer.
			if s.id == 0 {
				c.subID++
				s.id = c.subID
				s.queue = c.topology.first(queue)
				c.subs[s.id] = s
			}
			return s.header(rid)
		},
		ok: s.started,
	})
	if err == nil {
		return s, nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.subs[s.id] != s || ctx.Err() == nil || !c.live() {
		delete(c.subs, s.id)
		return nil, err
	}
	// The caller gave up, but the request may still succeed: it is undone, and what is delivered until
	// then goes back.
	s.leave()
	return nil, err
}

// header makes the request. mu held.
func (s *Subscription) header(rid uint64) fmq1.Header {
	s.granted = s.total
	offset, name := s.start()
	return &fmq1.Subscribe{
		RID: rid, Sub: s.id, Queue: s.c.topology.queue(s.queue), Credit: s.grant(s.o.Prefetch), NoAck: s.noAck, Exclusive: s.o.Exclusive,
		Tag: s.o.Tag, Args: s.args, Offset: offset, Name: name, StreamID: s.streamID,
	}
}

// grant returns n credits, or as many as Limit still allows. mu held.
func (s *Subscription) grant(n int) uint64 {
	if s.o.Limit > 0 {
		n = max(min(n, s.o.Limit-s.granted), 0)
		s.granted += n
	}
	return uint64(n)
}

// Queue is the queue's name. That of a queue which the broker named is another one after a reconnection.
func (s *Subscription) Queue() string {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	return s.c.topology.queue(s.queue)
}

// interrupt is the end of a connection. mu held.
func (s *Subscription) interrupt() {
	s.processed = 0
	s.turn++
	s.discard()
}

// Next waits for a message. The delivery owns its memory. Acknowledge it with its Ack, Nack or Reject.
//
// Once ctx has ended, Next fails even if messages are buffered. They stay in the buffer, until
// Unsubscribe or Close returns them to the queue. With NoAck they exist nowhere else: to lose none,
// call Unsubscribe, and then Next with another context until ErrUnsubscribed.
//
// Errors: *CancelledError when the broker ended the subscription, ErrUnsubscribed, ErrClosed, ctx's.
func (s *Subscription) Next(ctx context.Context) (*Delivery, error) {
	for {
		if err := ctx.Err(); err != nil {
			s.signal() // this call may have taken the wake-up of another receiver
			return nil, err
		}
		s.c.mu.Lock()
		for b := s.front(); b != nil; b = s.front() {
			d := b.claim()
			if d == nil {
				continue
			}
			b.given = true
			if s.noAck {
				s.process(1, b.turn)
			}
			s.c.mu.Unlock()
			return d, nil
		}
		err := s.err
		s.c.mu.Unlock()
		if err != nil {
			return nil, err
		}
		if err := s.wait(ctx); err != nil {
			return nil, err
		}
	}
}

// Handle calls fn for each message until ctx ends, the subscription ends or fn returns an error, and
// returns the reason: ctx's error, fn's, or one that Next has too. A delivery and its Body are valid until fn returns (see Delivery.Clone); this way
// a message costs no allocation. Several goroutines may handle one subscription.
func (s *Subscription) Handle(ctx context.Context, fn func(*Delivery) error) error {
	s.c.mu.Lock()
	for {
		b, err := s.front(), s.err
		if b == nil {
			s.c.mu.Unlock()
			if err == nil {
				err = s.wait(ctx)
			}
			if err != nil {
				return err
			}
			s.c.mu.Lock()
			continue
		}
		b.users++
		s.c.mu.Unlock()
		handled, err := b.handle(ctx, fn)
		s.c.mu.Lock()
		s.finishBatch(b, handled)
		if err != nil {
			s.signal() // this call may have taken the wake-up for a message that it left
			s.c.mu.Unlock()
			return err
		}
	}
}

func (b *batch) handle(ctx context.Context, fn func(*Delivery) error) (handled int, err error) {
	for ; err == nil; handled++ {
		if ctx.Err() != nil {
			return handled, ctx.Err()
		}
		d := b.claim()
		if d == nil {
			break
		}
		err = fn(d)
	}
	return handled, err
}

// Unsubscribe ends the subscription. Messages that were received but not handed out go back to the queue,
// and that does not count toward a delivery limit; with NoAck, Next gives them still. Those that were handed
// out may still be acknowledged. Without a connection, it returns at once.
func (s *Subscription) Unsubscribe(ctx context.Context) error {
	s.c.mu.Lock()
	if err := cmp.Or(ctx.Err(), s.c.usable()); err != nil {
		s.c.mu.Unlock()
		return err
	}
	done := s.leave()
	s.c.mu.Unlock()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// leave starts to end the subscription. The result is closed when no more deliveries can arrive. mu held.
func (s *Subscription) leave() <-chan struct{} {
	c, done := s.c, make(chan struct{})
	finish := func(reply) {
		c.forget(s)
		s.end(ErrUnsubscribed)
		close(done)
	}
	s.leaving = true
	if !c.live() {
		finish(reply{})
		return done
	}
	// The request goes first, so that released messages do not return to this subscription.
	c.request(fmq1.OpUnsubscribe, func(rid uint64) fmq1.Header { return &fmq1.Unsubscribe{RID: rid, Sub: s.id} }, finish)
	if !s.noAck { // otherwise the deliveries in transit cannot be requeued
		s.end(ErrUnsubscribed)
		s.drain(c.release)
	}
	return done
}

// forget removes a subscription, and with the last one the record of a queue that goes with it. mu held.
func (c *Client) forget(s *Subscription) {
	delete(c.subs, s.id)
	q := c.topology.queues[s.queue]
	if q == nil || !q.m.AutoDelete {
		return
	}
	for _, other := range c.subs {
		if other.queue == s.queue {
			return
		}
	}
	c.topology.deletedQueue(s.queue)
}

// wait waits until there is something to receive or the subscription ended.
func (s *Subscription) wait(ctx context.Context) error {
	select {
	case <-s.wake:
	case <-s.ended:
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

// front seals and returns the first batch that has a delivery left, or nil. c.mu held.
func (s *Subscription) front() *batch {
	s.dropExhausted()
	if len(s.batches) == 0 {
		return nil
	}
	b := s.batches[0]
	b.sealed = true
	if b.remaining() > 1 || len(s.batches) > 1 {
		s.signal() // for other receivers
	}
	return b
}

func (s *Subscription) dropExhausted() {
	for len(s.batches) > 0 && s.batches[0].remaining() <= 0 {
		s.batches = slices.Delete(s.batches, 0, 1)
	}
}

func (s *Subscription) signal() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// finishBatch ends one use of a batch by Handle. The last user recycles its memory. c.mu held.
func (s *Subscription) finishBatch(b *batch, handled int) {
	if s.noAck {
		s.process(handled, b.turn)
	}
	b.users--
	s.dropExhausted()
	if b.users == 0 && b.remaining() <= 0 && s.free == nil && b.reset() {
		s.free = b
	}
}

// process counts n deliveries of a turn as processed and grants credit when an eighth of the prefetch is.
// With halves or quarters, deliveries pause while a grant is in flight and the queue grows. Over
// WebSocket, eighths cost the broker about 40% less CPU than halves.
// c.mu held.
func (s *Subscription) process(n int, turn uint64) {
	if turn != s.turn {
		return
	}
	s.total += n
	if s.processed += n; s.processed < s.part || s.err != nil || !s.c.live() {
		return
	}
	start := len(s.c.out)
	m := fmq1.Credit{Sub: s.id, Credit: s.grant(s.processed)}
	if s.processed = 0; m.Credit == 0 {
		return
	}
	s.c.out = fmq1.End(m.AppendTo(fmq1.Begin(s.c.out, fmq1.OpCredit)), start, 0)
	s.c.wakeWriter()
}

// drain empties the buffer, unless its messages need no ack and so exist nowhere else. c.mu held.
func (s *Subscription) drain(each func(tag uint64)) {
	if s.noAck {
		return
	}
	for _, b := range s.batches {
		for d := b.claim(); d != nil; d = b.claim() {
			each(d.Tag)
		}
	}
	s.batches = nil
}

// discard forgets the buffered deliveries, which the broker requeues by itself. c.mu held.
func (s *Subscription) discard() { s.drain(func(tag uint64) { s.c.unacked.take(tag) }) }

// end says why no more deliveries come. c.mu held.
func (s *Subscription) end(err error) {
	if s.err != nil {
		return
	}
	s.err = err
	if s.c.err != nil {
		s.discard()
	}
	close(s.ended)
}

// deliver keeps a delivery for its subscription. mu held.
func (c *Client) deliver(f fmq1.Frame) error {
	var m fmq1.Deliver
	if err := m.Decode(f.Header); err != nil {
		return err
	}
	m.Tag += c.base.Load()
	c.lastTag = max(c.lastTag, m.Tag)
	s := c.subs[m.Sub]
	if s == nil {
		return fmt.Errorf("delivery for unknown subscription %d", m.Sub)
	}
	s.resumeAt = position{m.Offset + 1, m.HasOffset}
	if !s.noAck {
		c.unacked.push(m.Tag, s).offset = m.Offset
		if s.err != nil || c.closing {
			c.release(m.Tag)
			return nil
		}
	}
	var b *batch
	if n := len(s.batches); n > 0 && !s.batches[n-1].sealed && s.batches[n-1].turn == s.turn {
		b = s.batches[n-1] // nobody has a part of it
	} else {
		if b = s.free; b == nil {
			b = new(batch)
		}
		s.free = nil
		b.turn = s.turn
		s.batches = append(s.batches, b)
		s.signal()
	}
	b.room(len(m.Exchange) + len(m.Key) + len(m.Props) + len(m.Headers) + len(f.Payload))
	b.items = append(b.items, Delivery{
		Tag: m.Tag, Redelivered: m.Redelivered, Body: b.keep(f.Payload), client: c, noAck: s.noAck, position: position{m.Offset, m.HasOffset},
		exchange: b.keep(m.Exchange), key: b.keep(m.Key), props: b.keep(m.Props), headers: b.keep(m.Headers), exact: c.exact(),
	})
	return nil
}

// cancelled ends a subscription that the broker ended. mu held.
func (c *Client) cancelled(f fmq1.Frame) error {
	var m fmq1.Cancelled
	if err := fmq1.Decode(f.Header, &m); err != nil {
		return err
	}
	if s := c.subs[m.Sub]; s != nil {
		delete(c.subs, m.Sub)
		if m.Code == fmq1.NotFound {
			c.topology.deletedQueue(s.queue)
		}
		if m.Requeued {
			s.discard()
		}
		s.end(&CancelledError{Code: int(m.Code), Msg: m.Msg})
	}
	return nil
}
