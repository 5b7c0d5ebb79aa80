package broker

import (
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/frames/amqp10"
)

// Codec returns the codec of a message's properties.
func (b *Broker) Codec(m *message.Message) message.Codec { return b.codecs[m.Encoding] }

// reencode returns m's properties after the broker has decoded them into p and changed p. An
// AMQP 1.0 message keeps its bare message and gets the changes as annotations.
func (b *Broker) reencode(m *message.Message, p *table.Properties) []byte {
	if m.Encoding == message.AMQP10 {
		return amqp10.Update(m.Props(), p, b.opt.Now())
	}
	return b.codecs[m.Encoding].Append(nil, p)
}
