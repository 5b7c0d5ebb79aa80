package fmq1

import (
	"github.com/tinylib/msgp/msgp"

	"github.com/firemq/firemq/frames/table"
)

// CapAMQPProps replaces a message's props and headers with the property list of AMQP 0-9-1, which
// has the header types that MessagePack lacks. It is for tools that copy messages.
const CapAMQPProps = "amqp-props"

const amqpPropsKey = "amqp"

// AppendAMQPProps writes the props map that has a property list.
func AppendAMQPProps(dst, list []byte) []byte {
	dst = msgp.AppendMapHeader(dst, 1)
	dst = msgp.AppendString(dst, amqpPropsKey)
	return msgp.AppendBytes(dst, list)
}

// AMQPProps returns a copy of the property list in a props map, if the map has nothing else.
func AMQPProps(props []byte) (list []byte, ok bool) {
	t, _ := DecodeTable(props)
	if len(t) != 1 || t[0].Name != amqpPropsKey || t[0].Value.Kind != table.Bytes {
		return nil, false
	}
	return []byte(t[0].Value.Str), true
}
