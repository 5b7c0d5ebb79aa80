package fmq1

import (
	"github.com/firemq/firemq/frames/amqp"
	wire "github.com/firemq/firemq/frames/fmq1"
	"github.com/firemq/firemq/frames/table"
)

// The capability wire.CapAMQPProps. Only tools use it, so it may allocate.

// publishAsAMQP stores a checked publish as if it had arrived over AMQP 0-9-1.
func (s *Session) publishAsAMQP(p *wire.Publish, body []byte) {
	list, found := wire.AMQPProps(p.Props)
	props, err := amqp.PropertyCodec{}.Decode(list)
	if !found || err != nil || p.HasHeaders() {
		s.refuse(p.Seq, faultOf(wire.SyntaxError, "with the capability amqp-props, a publish needs a valid props.amqp and no other props or headers"))
		return
	}
	if p.Persistent {
		props.Has |= table.HasDeliveryMode
		props.DeliveryMode = 2
	}
	args := s.conn.NewPublish(&props, string(p.Exchange), string(p.Key), body)
	args.Seq, args.Mandatory = p.Seq, p.Mandatory
	s.submit(args)
}

// amqpMaps returns the props and the empty headers of a delivery.
func amqpMaps(p *table.Properties) []byte {
	return appendMap(wire.AppendAMQPProps(nil, amqp.PropertyCodec{}.Append(nil, p)), nil)
}
