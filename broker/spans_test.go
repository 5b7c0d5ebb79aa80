package broker

import (
	"strings"
	"sync"
	"testing"

	"github.com/firemq/firemq/broker/internal/headers"
	"github.com/firemq/firemq/broker/internal/observe"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
)

func TestTraceParent(t *testing.T) {
	const trace, parent = "0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331"
	for header, want := range map[string]struct{ sampled, ok bool }{
		"00-" + trace + "-" + parent + "-01":                   {true, true},
		"00-" + trace + "-" + parent + "-00":                   {false, true},
		"00-" + trace + "-" + parent + "-ff":                   {true, true}, // flags to come
		"cc-" + trace + "-" + parent + "-01":                   {true, true}, // a version to come
		"cc-" + trace + "-" + parent + "-01-more":              {true, true},
		"cc-" + trace + "-" + parent + "-01more":               {},
		"00-" + trace + "-" + parent + "-01-more":              {},
		"ff-" + trace + "-" + parent + "-01":                   {},
		"00-" + trace + "-" + parent + "-1":                    {},
		"00-" + trace + "-" + parent + "-0g":                   {},
		"00-" + strings.ToUpper(trace) + "-" + parent + "-01":  {},
		"00-" + strings.Repeat("0", 32) + "-" + parent + "-01": {},
		"00-" + trace + "-" + strings.Repeat("0", 16) + "-01":  {},
		"00_" + trace + "-" + parent + "-01":                   {},
		"00-" + trace + "_" + parent + "-01":                   {},
		"00-" + trace + "-" + parent + "_01":                   {},
		"":                                                     {},
	} {
		id, span, sampled, ok := headers.ParseTraceParent(header)
		if sampled != want.sampled || ok != want.ok {
			t.Errorf("%q: sampled %v, ok %v", header, sampled, ok)
		}
		if got := string(headers.AppendTraceParent(nil, id, span)); ok && got != "00-"+trace+"-"+parent+"-01" {
			t.Errorf("%q became %s", header, got)
		}
	}
}

// Only an entry that keeps its sequence number after a restart may keep the ID of its span.
func TestSpanEntry(t *testing.T) {
	durable, transient := &Queue{id: 7}, &Queue{id: transientIDs + 7}
	got := [...]uint64{durable.spanEntry(1, true).DurableID, durable.spanEntry(1, false).DurableID, transient.spanEntry(1, true).DurableID}
	if got != [...]uint64{7, 0, 0} {
		t.Errorf("durable IDs %v", got)
	}
}

// countingTracer counts spans by step.
type countingTracer struct {
	mu      sync.Mutex
	steps   map[Step]int
	dropped int
}

func (c *countingTracer) Sample(TraceID) bool { return false }
func (c *countingTracer) Span(s *Span) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.steps[s.Step]++
}
func (c *countingTracer) Drop(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dropped += n
}

func traced(flags string) []byte {
	return table.Append(nil, table.Table{{Name: "traceparent", Value: table.StringValue("00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-" + flags)}})
}

// send publishes n messages with these properties in one turn.
func (c *client) send(n int, props []byte) {
	for range n {
		m := message.New(message.Attributes{Encoding: message.AMQP, Expiration: -1, HasHeaders: true}, nil, []byte("q"), props, 0)
		if e := c.ch.Publish(&Publish{Msg: m}); e != nil {
			c.t.Fatal(e.Text)
		}
	}
	c.end()
}

// How many deliveries are remembered is bounded; what is over it is counted.
func TestSpansAreBounded(t *testing.T) {
	tracer := &countingTracer{steps: make(map[Step]int)}
	b := memoryBroker(t, Options{Tracer: tracer})
	pub, con := connect(t, b), connect(t, b)
	pub.declare(QueueDeclare{Name: "q"})
	pub.send(100, traced("01"))
	b.spans.Unsettled.Store(observe.MaxUnsettled - 2)
	con.consume(ConsumeArgs{Queue: "q"})
	if n := b.spans.Unsettled.Load(); n != observe.MaxUnsettled {
		t.Errorf("%d deliveries are remembered", n)
	}
	con.ok(con.ch.Ack(100, true))
	con.end()
	if tracer.steps[StepDeliver] != 100 || tracer.steps[StepSettle] != 2 || tracer.dropped != 98 || b.spans.Unsettled.Load() != observe.MaxUnsettled-2 {
		t.Errorf("spans %v, dropped %d, %d remembered", tracer.steps, tracer.dropped, b.spans.Unsettled.Load())
	}
}

// With a Tracer, a message that is not sampled allocates nothing, whatever it says of its trace.
func TestUnsampledAllocateNothing(t *testing.T) {
	if raceEnabled {
		t.Skip("with the race detector, pools allocate")
	}
	b := memoryBroker(t, Options{Tracer: &countingTracer{}})
	pub, con := connect(t, b), connect(t, b)
	con.sink.discard = true
	pub.declare(QueueDeclare{Name: "q"})
	con.consume(ConsumeArgs{Queue: "q"})
	for name, props := range map[string][]byte{"none": nil, "not sampled": traced("00"), "other headers": table.Append(nil, table.Table{{Name: "n", Value: table.IntValue(1)}})} {
		turn := func() {
			pub.send(100, props)
			con.ok(con.ch.Ack(0, true))
			con.end()
		}
		turn()
		if n := testing.AllocsPerRun(50, turn); n >= 1 {
			t.Errorf("%s: %v allocations in 100 messages", name, n)
		}
	}
}

func TestReusedTurnReportsToItsCurrentBroker(t *testing.T) {
	var pooled turn
	for i := range 2 {
		pooled.b = new(Broker)
		if pooled.tracing().Recorder != &pooled.b.spans {
			t.Errorf("the spans of broker %d go to another tracer", i)
		}
	}
}
