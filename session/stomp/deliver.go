package stomp

import (
	"slices"
	"strconv"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/frames/table"
	wire "github.com/firemq/firemq/internal/frames/stomp"
	"github.com/firemq/firemq/session/internal/endpoint"
)

// brokerHeaders cannot come from a message's own headers. Some clients let the last duplicate win.
var brokerHeaders = []string{"", "subscription", "destination", "message-id", "ack", "redelivered", "content-length", "user-id"}

func (s *client) Deliver(d *broker.Delivery) {
	scratch, m := endpoint.NewScratch(), d.Msg
	defer scratch.Release()
	scratch.Key = appendDestination(scratch.Key, m.Exchange(), m.Key())
	b := append(append(scratch.Frame, d.Consumer.Prefix...), "destination:"...)
	b = wire.AppendValue(b, s.version, endpoint.Borrow(scratch.Key))
	if b = s.appendMessageID(append(b, "\nmessage-id:"...), d); s.version == wire.V12 && !d.Consumer.NoAck {
		b = s.appendMessageID(append(b, "\nack:"...), d)
	}
	b = append(strconv.AppendBool(append(b, "\nredelivered:"...), d.Redelivered), '\n')
	p := scratch.Decode(s.Broker, m)
	if m.Persistent || p.Has&table.HasDeliveryMode != 0 {
		b = append(strconv.AppendBool(append(b, "persistent:"...), m.Persistent), '\n')
	}
	if p.Has&^table.HasDeliveryMode != 0 {
		b = s.appendProperties(b, p)
	}
	d.AddCounts(p)
	for i := range p.Headers {
		var room [32]byte
		if text, ok := endpoint.Text(&p.Headers[i].Value, &room); ok && !slices.Contains(brokerHeaders, p.Headers[i].Name) {
			b = wire.AppendHeader(b, s.version, p.Headers[i].Name, text)
		}
	}
	scratch.Frame = append(appendNumber(b, "content-length:", uint64(len(m.Body()))), '\n')
	s.StageMessage(scratch.Frame, m, wire.End)
}

func appendNumber(dst []byte, prefix string, n uint64) []byte {
	return append(strconv.AppendUint(append(dst, prefix...), n, 10), '\n')
}

func (s *client) appendProperties(b []byte, p *table.Properties) []byte {
	texts := p.Texts()
	for i, name := range textHeaders {
		if t := texts[i]; p.Has&t.Bit != 0 {
			if b = append(append(b, name...), ':'); t.Bit == table.HasReplyTo && prefixOf(*t.Value) == "" {
				b = append(b, prefixReply...)
			}
			b = append(wire.AppendValue(b, s.version, *t.Value), '\n')
		}
	}
	if p.Has&table.HasPriority != 0 {
		b = appendNumber(b, "priority:", uint64(p.Priority))
	}
	if p.Has&table.HasTimestamp != 0 {
		b = appendNumber(b, "timestamp:", p.Timestamp)
	}
	return b
}
