package amqp10

import (
	"strings"
	"testing"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/amqp10"
)

// BenchmarkMessage measures one message's transfer, outcome, flow, delivery and settlement in a turn
// of its own. "make bench-allocs" requires 0 allocations.
func BenchmarkMessage(b *testing.B) {
	body := data(strings.Repeat("x", 256))
	sections := wire.Append(nil, wire.Composite(wire.DescHeader, true))
	sections = wire.Append(sections, wire.Described{Descriptor: wire.DescMessageAnnotations, Value: wire.Map{wire.Symbol("x-a"), "b"}})
	sections = wire.Append(sections, wire.Composite(wire.DescProperties, "id", []byte("guest"), "/queues/%71"))
	sections = wire.Append(sections, wire.Described{Descriptor: wire.DescApplicationProperties, Value: wire.Map{"k", "v"}})
	for _, load := range []struct {
		name   string
		handle uint32
		frames []string
	}{
		{"plain", 0, []string{body}},
		{"sections", 0, []string{string(sections) + body}},
		{"anonymous", 2, []string{string(sections) + body}},
		{"multi-frame", 0, []string{body[:100], body[100:]}},
	} {
		b.Run(load.name, func(b *testing.B) {
			c := connect(b, broker.Options{})
			c.expect(attachSender(2, nil), "attach", "flow")
			var in []byte
			id := uint32(0)
			b.ReportAllocs()
			for b.Loop() {
				in, c.out.Staged = in[:0], c.out.Staged[:0]
				for i, part := range load.frames {
					t := wire.Transfer{Handle: load.handle, DeliveryID: id, More: i < len(load.frames)-1}
					in = append(t.AppendFrame(in, 0, len(part)), part...)
				}
				in = (&wire.Flow{NextIncomingID: id, IncomingWindow: 10, HasHandle: true, Handle: 1, DeliveryCount: id, Credit: 1}).AppendFrame(in, 0)
				in = (&wire.Disposition{Receiver: true, First: id, Last: id, Settled: true, State: accepted}).AppendFrame(in, 0)
				c.OnData(in)
				id++
			}
			if q, _ := c.b.Queue("/", "q"); q.Counts().Stats.Ack != uint64(id) {
				b.Fatalf("%d of %d messages were acknowledged", q.Counts().Stats.Ack, id)
			}
		})
	}
}
