package broker

import (
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/frames/amqp10"
)

// NewEditedCopy is NewPublish for the edited result of Conn.Properties. The copy of an AMQP 1.0
// message keeps the fields and types that p cannot hold.
func (c *Conn) NewEditedCopy(original *message.Message, p *table.Properties, exchange, key string, body []byte) *Publish {
	out := c.NewPublish(p, exchange, key, body)
	out.skipDedup = true
	if m := out.Msg; original.Encoding == message.AMQP10 {
		prepared, err := c.Properties(m)
		if err != nil {
			out.Fault = "the headers of this message cannot be edited: " + err.Error()
			return out
		}
		a := m.Attributes
		a.Encoding = message.AMQP10
		out.Msg = copyWith(m, a, amqp10.Edit(original, &prepared, body))
		m.Release()
	}
	return out
}
