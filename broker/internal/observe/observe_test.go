package observe

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/firemq/firemq/broker/internal/base"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/must"
)

var codecs = [256]message.Codec{message.AMQP: amqp.PropertyCodec{}}

func encode(_ *message.Message, p *table.Properties) []byte {
	return codecs[message.AMQP].Append(nil, p)
}

func decode(m *message.Message) (table.Properties, error) {
	return codecs[message.AMQP].Decode(m.Props())
}

func newMessage(header, value string) *message.Message {
	props := encode(nil, &table.Properties{Has: table.HasHeaders, Headers: table.Table{{Name: header, Value: table.StringValue(value)}}})
	m := message.New(message.Attributes{Encoding: message.AMQP, HasHeaders: true}, []byte("orders"), []byte("key"), props, 4)
	copy(m.Body(), "body")
	return m
}

// testTracer samples every new trace.
type testTracer struct{ spans []Span }

func (*testTracer) Sample(TraceID) bool { return true }
func (*testTracer) Drop(int)            {}
func (c *testTracer) Span(s *Span)      { c.spans = append(c.spans, *s) }

const traceParent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-"

func TestSpansFormOneTree(t *testing.T) {
	for _, header := range []string{traceParent + "01", "malformed"} {
		tracer := new(testTracer)
		r := &Recorder{Tracer: tracer, Codecs: &codecs, Encode: encode}
		b, entry := &Batch{Recorder: r}, Entry{Queue: "secret", Label: "q", Seq: 1}
		m := b.BeginPublish(newMessage(headerTraceParent, header), true)
		b.Enqueued(0, m, entry, 1)
		b.EndPublish(0, Publish{Queues: 1}, 1)
		b.Reset()
		var unsettled Deliveries
		b.Delivered(m, &Delivery{Entry: entry, Tag: 9}, &unsettled, 2)
		r.Settled(unsettled.Take(9, 2), entry, "client", base.VerbReject, false)
		dead := b.BeginDeadLetter(m, entry, "rejected", 3)
		b.Enqueued(0, m, Entry{Queue: "dlq", Seq: 1}, 3)
		b.EndDeadLetter(dead, "dlx", nil)
		m.Release()

		for i, want := range []struct {
			step   Step
			parent int // its index in this list
		}{{StepEnqueue, 1}, {StepPublish, -1}, {StepDeliver, 0}, {StepSettle, 2}, {StepEnqueue, 5}, {StepDeadLetter, 0}} {
			s := tracer.spans[i]
			parent := slices.IndexFunc(tracer.spans, func(p Span) bool { return p.ID == s.Parent && p.Trace == s.Trace })
			if s.Step != want.step || parent != want.parent || s.Queue == "secret" {
				t.Errorf("%s: span %d has step %d, parent %d and queue %q; want %+v", header, i, s.Step, parent, s.Queue, want)
			}
		}
		if r.Unsettled.Load() != 0 || unsettled.Take(9, 2) != nil || !b.Empty() {
			t.Errorf("%s: state remains after the last span", header)
		}
	}
}

func TestPublisherCanDeclineSampling(t *testing.T) {
	b := &Batch{Recorder: &Recorder{Tracer: new(testTracer), Codecs: &codecs}}
	m := newMessage(headerTraceParent, traceParent+"00")
	defer m.Release()
	allocs := testing.AllocsPerRun(10, func() {
		enqueued := b.BeginPublish(m, true)
		if enqueued != m || b.Sampled(0) {
			t.Error("the message is sampled")
		}
		b.Reset()
		b.Delivered(m, new(Delivery), nil, 1)
	})
	if allocs != 0 {
		t.Errorf("%v allocations", allocs)
	}
}

// Each enqueue has its own span ID, and a durable entry keeps it after a restart.
func TestEnqueueSpan(t *testing.T) {
	entry := func(id uint64, name string, seq uint64) *Entry {
		return &Entry{VHost: "/", Queue: name, DurableID: id, Seq: seq}
	}
	trace := newTraceID()
	seen := make(map[SpanID]string)
	for name, id := range map[string]SpanID{
		"first":        entry(7, "q", 1).enqueueSpan(trace, 1),
		"second":       entry(7, "q", 2).enqueueSpan(trace, 1),
		"transient":    entry(0, "q", 1).enqueueSpan(trace, 1),
		"other run":    entry(0, "q", 1).enqueueSpan(trace, 2),
		"other queue":  entry(8, "q", 1).enqueueSpan(trace, 1),
		"other name":   entry(7, "r", 1).enqueueSpan(trace, 1),
		"other trace":  entry(7, "q", 1).enqueueSpan(TraceID{1}, 1),
		"high numbers": entry(7, "q", 1<<40).enqueueSpan(trace, 1),
	} {
		if seen[id] != "" {
			t.Errorf("%s and %s have the same ID", name, seen[id])
		}
		seen[id] = name
	}
	if seen[entry(7, "q", 1).enqueueSpan(trace, 2)] != "first" {
		t.Error("the ID changes with a restart")
	}
}

func TestFirehoseCopies(t *testing.T) {
	m, dead := newMessage("a", "b"), newMessage("x-first-death-exchange", TraceExchange)
	defer m.Release()
	defer dead.Release()
	const common = " body exchange_name routing_keys properties node "
	long := strings.Repeat("q", message.MaxName)
	for c, want := range map[*Copy]string{
		CopyPublish(m, []string{"q"}):  "publish.orders" + common + "vhost connection channel user routed_queues",
		CopyDelivery(m, long, true):    "deliver." + long[8:] + common + "redelivered vhost connection channel user",
		CopyDelivery(dead, "q", false): "",
	} {
		c.Decode = decode
		got := ""
		out := must.Get(c.Message(&codecs))(t)
		if out != nil {
			got = fmt.Sprintf("%s %s", out.Key(), out.Body())
			for _, h := range must.Get(decode(out))(t).Headers {
				got += " " + h.Name
			}
			out.Release()
		}
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestEventsAreOrderedAndBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		published := make(chan *Event)
		s := StartEvents("/", func(_ *Events, e *Event) { published <- e })
		defer s.Stop()
		s.Raise("0", 0, nil)
		synctest.Wait() // the goroutine now blocks with the first event
		for i := range maxPendingEvents + 3 {
			s.Raise(fmt.Sprint(i+1), 0, nil)
		}
		for i := range maxPendingEvents + 1 {
			e := <-published
			if e.Key != fmt.Sprint(i) {
				t.Fatalf("event %d has the key %s", i, e.Key)
			}
		}
		other, _ := s.Admit(&Event{Key: "queue.created"}, true, false)
		alarm, dropped := s.Admit(&Event{Key: "alarm.set"}, true, false)
		if other || !alarm || dropped != 4 {
			t.Errorf("admitted %t and %t after %d drops, want false, true and 4", other, alarm, dropped)
		}
	})
}
