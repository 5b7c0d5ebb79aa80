package observe

import (
	"bytes"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/broker/internal/headers"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
)

// MaxUnsettled limits Recorder.Unsettled. Further deliveries get no settle span.
const MaxUnsettled = 1 << 16

const (
	headerTraceParent = "traceparent"
	headerTraceState  = "tracestate"

	maxTraceState = 512     // bytes (W3C Trace Context 3.3.1.5); spans omit a longer state
	maxScratch    = 1 << 14 // headers for which a Batch keeps its memory
)

// Recorder is the state that all spans of a broker share. Any goroutine may use it.
type Recorder struct {
	// Immutable after the first use.
	Tracer Tracer
	Codecs *[256]message.Codec                              // by encoding
	Encode func(*message.Message, *table.Properties) []byte // encodes changed properties
	Salt   uint64                                           // random for each process

	// Unsettled counts the sampled deliveries that await a settlement. While it is 0, an ack needs
	// no lookup.
	Unsettled atomic.Int64
}

// end records a span that ends now.
func (r *Recorder) end(s *Span) {
	s.End = max(s.Start, time.Now().UnixNano())
	r.Tracer.Span(s)
}

// spanContext is a message's position in its trace. The zero value means that it is not sampled.
type spanContext struct {
	trace  TraceID
	parent SpanID // of the next span
	state  string // aliases the message
}

func (c *spanContext) sampled() bool { return c.trace != TraceID{} }

// child returns a new span that starts at a time in Unix ms. All spans of a turn use the turn's
// clock, so no child starts before its parent.
func (c *spanContext) child(step Step, start int64) Span {
	return Span{Trace: c.trace, ID: newSpanID(), Parent: c.parent, State: c.state, Step: step, Start: start * 1e6}
}

func (s *Span) setMessage(m *message.Message) {
	s.Exchange, s.Key, s.Size = m.Exchange(), m.Key(), len(m.Body())
}

func (s *Span) setQueue(e *Entry) { s.VHost, s.Queue = e.VHost, e.Label }

// Batch records the spans of one turn, and belongs to that turn's goroutine. It has the contexts of
// the messages that are being enqueued, indexed in the order of adding. All times are in Unix ms.
type Batch struct {
	Recorder *Recorder // may be replaced while the batch is empty

	contexts  []spanContext
	publishes []openPublish // parallel to contexts, for messages from a client
	scratch   table.Table
}

// openPublish is a publish span that has not ended.
type openPublish struct {
	msg    *message.Message // retained; nil unless it is sampled
	parent SpanID
}

// Empty reports whether no message has been added since Reset.
func (b *Batch) Empty() bool { return len(b.contexts) == 0 }

// Publishes returns the number of BeginPublish calls since Reset.
func (b *Batch) Publishes() int { return len(b.publishes) }

// Sampled reports whether message i gets spans.
func (b *Batch) Sampled(i int) bool { return b.contexts[i].sampled() }

// Reset empties the batch. Every sampled publish must have ended.
func (b *Batch) Reset() {
	clear(b.contexts)
	clear(b.publishes)
	b.contexts = b.contexts[:0]
	b.publishes = b.publishes[:0]
}

// BeginPublish adds a message from a client, and returns the message to enqueue. If a routed
// message starts a trace, that is a copy with the header, and m is released.
func (b *Batch) BeginPublish(m *message.Message, routed bool) *message.Message {
	c, valid := b.readContext(m)
	id := newSpanID()
	if !valid {
		if trace := newTraceID(); b.Recorder.Tracer.Sample(trace) {
			c.trace = trace
			if routed {
				m = b.Recorder.withContext(m, trace, id)
			}
		}
	}
	var open openPublish
	if c.sampled() {
		m.Retain(1)
		open = openPublish{m, c.parent}
		c.parent = id
	}
	b.contexts = append(b.contexts, c)
	b.publishes = append(b.publishes, open)
	return m
}

// Join adds a message that the broker itself enqueues. It gets no publish span.
func (b *Batch) Join(m *message.Message) {
	c, _ := b.readContext(m)
	b.contexts = append(b.contexts, c)
}

// Enqueued records that a queue has accepted the sampled message i.
func (b *Batch) Enqueued(i int, m *message.Message, e Entry, now int64) {
	s := b.contexts[i].child(StepEnqueue, now)
	s.ID = e.enqueueSpan(s.Trace, b.Recorder.Salt)
	s.setMessage(m)
	s.setQueue(&e)
	b.Recorder.end(&s)
}

// Publish is the outcome of a publish. Its fields are those of Span.
type Publish struct {
	VHost, Client, Error string
	Queues               int
}

// EndPublish records the publish span of the sampled message i.
func (b *Batch) EndPublish(i int, p Publish, start int64) {
	c, m := &b.contexts[i], b.publishes[i].msg
	props := b.Recorder.Codecs[m.Encoding].Properties(m.Props())
	s := Span{
		Trace: c.trace, ID: c.parent, Parent: b.publishes[i].parent, State: c.state, Step: StepPublish, Start: start * 1e6,
		VHost: p.VHost, Client: p.Client, Error: p.Error, Queues: p.Queues,
		MessageID: props.MessageID, Correlation: props.CorrelationID,
	}
	s.setMessage(m)
	b.Recorder.end(&s)
	m.Release()
}

// BeginDeadLetter adds a dead letter to an empty batch. It returns the span for EndDeadLetter,
// which is nil unless m is sampled.
func (b *Batch) BeginDeadLetter(m *message.Message, from Entry, reason string, now int64) *Span {
	b.Join(m)
	c := &b.contexts[len(b.contexts)-1]
	if !c.sampled() {
		return nil
	}
	s := c.child(StepDeadLetter, now)
	s.setQueue(&from)
	s.Reason = reason
	s.Size = len(m.Body())
	if from.Seq != 0 {
		s.Parent = from.enqueueSpan(c.trace, b.Recorder.Salt)
	}
	c.parent = s.ID
	return &s
}

// EndDeadLetter records s with the dead letter's new route, and resets the batch.
func (b *Batch) EndDeadLetter(s *Span, exchange string, key []byte) {
	if s != nil {
		s.Exchange, s.Key = []byte(exchange), key
		b.Recorder.end(s)
	}
	b.Reset()
}

// readContext parses the trace headers. valid is false if traceparent is missing or malformed.
func (b *Batch) readContext(m *message.Message) (c spanContext, valid bool) {
	if !m.HasHeaders || !bytes.Contains(m.Props(), []byte(headerTraceParent)) {
		return c, false
	}
	b.scratch = b.Recorder.Codecs[m.Encoding].Headers(b.scratch[:0], m.Props())
	v, _ := b.scratch.Get(headerTraceParent)
	trace, parent, sampled, valid := headers.ParseTraceParent(v.Str)
	if sampled {
		c.trace, c.parent = trace, parent
		if state, _ := b.scratch.Get(headerTraceState); len(state.Str) <= maxTraceState {
			c.state = state.Str
		}
	}
	clear(b.scratch)
	if cap(b.scratch) > maxScratch {
		b.scratch = nil
	}
	return c, valid
}

// withContext releases m and returns a copy with a new traceparent. It returns m itself if the
// properties are malformed.
func (r *Recorder) withContext(m *message.Message, trace TraceID, span SpanID) *message.Message {
	p, err := r.Codecs[m.Encoding].Decode(m.Props())
	if err != nil {
		return m
	}
	h := headers.Without(p.Headers, headerTraceState)
	h.Set(headerTraceParent, table.StringValue(string(headers.AppendTraceParent(nil, trace, span))))
	p.Headers = h
	p.Has |= table.HasHeaders
	a := m.Attributes
	a.HasHeaders = true
	out := message.NewBlind(a, m.Exchange(), m.Key(), m.Blind(), r.Encode(m, &p), len(m.Body()))
	copy(out.Body(), m.Body())
	m.Release()
	return out
}
