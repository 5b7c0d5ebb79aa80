package observe

import (
	"cmp"
	"encoding/binary"
	"math/rand/v2"

	"github.com/firemq/firemq/broker/internal/base"
)

// Tracer receives the spans of messages. Any goroutine may call it with locks held, so its methods
// must not block.
type Tracer interface {
	// Sample decides whether to record a trace that starts at the broker.
	Sample(TraceID) bool
	// Span records a span. It must not keep any part of s.
	Span(s *Span)
	// Drop counts spans that the broker has dropped at a limit.
	Drop(n int)
}

// TraceID and SpanID are the IDs of W3C Trace Context. Zero means none.
type (
	TraceID [16]byte
	SpanID  [8]byte
)

// Step is the operation that a span describes.
type Step uint8

const (
	StepPublish Step = iota
	StepEnqueue
	StepDeliver
	StepGet
	StepSettle
	StepDeadLetter
)

// Span is one step of a message. Its strings and slices are valid only during Tracer.Span.
type Span struct {
	Trace      TraceID
	ID, Parent SpanID
	State      string // tracestate
	Step       Step
	Start, End int64 // Unix ns

	VHost         string
	Exchange, Key []byte
	Queue         string // of all but StepPublish

	Client      string // the connection's name: publisher or consumer
	MessageID   string // of StepPublish, like Correlation
	Correlation string
	Size        int       // bytes of the body
	Queues      int       // of StepPublish: how many the message was routed to
	Tag         uint64    // of StepDeliver, StepGet and StepSettle
	Redelivered bool      // of StepDeliver and StepGet
	Verb        base.Verb // of StepSettle, like Requeue
	Requeue     bool
	Reason      string // of StepDeadLetter: why the message left the queue
	Error       string // the error class; "": none
}

// Entry identifies a message in a queue.
type Entry struct {
	VHost, Queue string
	Label        string // the queue's name in spans
	Seq          uint64 // 0 if the queue has refused the message
	DurableID    uint64 // the queue's journal ID if Seq survives a restart, and otherwise 0
}

// enqueueSpan returns the ID of the entry's enqueue span. The sequence numbers of transient entries
// repeat after a restart, so their IDs include a salt of the process.
func (e *Entry) enqueueSpan(trace TraceID, salt uint64) SpanID {
	const offset, prime = 14695981039346656037, 1099511628211 // FNV-1a
	h := uint64(offset)
	high, low := binary.BigEndian.Uint64(trace[:]), binary.BigEndian.Uint64(trace[8:])
	for _, word := range [...]uint64{high, low, cmp.Or(e.DurableID, salt), e.Seq} {
		for range 8 {
			h = (h ^ word&0xff) * prime
			word >>= 8
		}
	}
	for _, name := range [...]string{e.VHost, "/", e.Queue} {
		for i := range len(name) {
			h = (h ^ uint64(name[i])) * prime
		}
	}
	return spanID(h)
}

// newTraceID returns a random ID that is not zero.
func newTraceID() (id TraceID) {
	binary.BigEndian.PutUint64(id[:], rand.Uint64())
	binary.BigEndian.PutUint64(id[8:], rand.Uint64()|1)
	return id
}

func newSpanID() SpanID { return spanID(rand.Uint64()) }

func spanID(n uint64) (id SpanID) {
	binary.BigEndian.PutUint64(id[:], max(n, 1))
	return id
}
