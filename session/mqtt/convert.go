package mqtt

import (
	"strconv"
	"strings"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/frames/table"
	wire "github.com/firemq/firemq/internal/frames/mqtt"
	"github.com/firemq/firemq/internal/private"
	"github.com/firemq/firemq/session/internal/endpoint"
)

// Messages are stored with AMQP 0-9-1 properties. These headers carry what those cannot express.
const (
	headerPrefix      = "x-mqtt-"
	headerQoS         = "x-mqtt-publish-qos" // only for QoS 2
	headerRetain      = "x-mqtt-retain"
	headerOrigin      = "x-mqtt-client-id" // only if the publisher has a No Local subscription
	headerFormat      = "x-mqtt-payload-format"
	headerContentType = "x-mqtt-content-type"  // only above 255 bytes
	headerUser        = "x-mqtt-user-property" // name, NUL and value, if the name cannot be a header's
	headerReplyTo     = "x-reply-to-topic"
	headerCorrelation = "x-correlation-id" // only if binary or above 255 bytes
)

// plainProperties are those of a message that has only a delivery mode, by QoS.
var plainProperties = [2][]byte{{0x10, 0, 1}, {0x10, 0, 2}}

func reservedHeader(name string) bool {
	return strings.HasPrefix(name, headerPrefix) || name == headerReplyTo || name == headerCorrelation ||
		name == "CC" || name == "BCC"
}

// newPublish converts a PUBLISH. origin identifies the publisher, or is empty. The result has Keys
// if the topic is too long for a routing key.
func (h *Hub) newPublish(ch *broker.Channel, p *wire.Publish, origin string) (out broker.Publish) {
	attributes := message.Attributes{Encoding: message.AMQP, Persistent: p.QoS > 0, Expiration: -1}
	encoded := plainProperties[min(p.QoS, 1)]
	if len(p.Properties) > 0 || p.QoS == 2 || p.Retain || origin != "" {
		scratch := endpoint.NewScratch()
		defer scratch.Release()
		properties := convertProperties(scratch, h.mapping, p, origin, &attributes)
		if broker.NeedsPrepare(nil, p.Properties) {
			ch.Prepare(h.exchange, &properties, &attributes, &out) // CC and BCC are reserved, so it adds no keys
		}
		scratch.Encoded = amqp.PropertyCodec{}.Append(scratch.Encoded, &properties)
		encoded = scratch.Encoded
	}
	var buffer [3*message.MaxName + 4]byte
	key, blind := h.mapping.messageKeys(buffer[:], p.Topic)
	out.Msg = message.NewBlind(attributes, h.exchange, key, blind, encoded, len(p.Payload))
	copy(out.Msg.Body(), p.Payload)
	private.Of(&out).SetNeverEarly(p.QoS == 2) // a will is in no transaction
	if len(p.Topic) > message.MaxName {
		out.Keys, out.OnlyKeys = [][]byte{h.mapping.appendKey(nil, p.Topic)}, true
	}
	return out
}

func convertProperties(s *endpoint.Scratch, topics mapping, p *wire.Publish, origin string, a *message.Attributes) table.Properties {
	out := table.Properties{Has: table.HasDeliveryMode, DeliveryMode: 1 + min(p.QoS, 1)}
	add := func(name string, v table.Value) { s.Headers = append(s.Headers, table.Field{Name: name, Value: v}) }
	for rest := p.Properties; len(rest) > 0; {
		var in wire.Property
		switch in, rest = rest.Next(); {
		case in.ID == wire.PayloadFormat:
			add(headerFormat, table.Int32Value(int32(in.Number)))
		case in.ID == wire.MessageExpiry:
			a.Expiration = min(int64(in.Number)*1000, policy.MaxTTL)
			s.Frame = strconv.AppendInt(s.Frame, a.Expiration, 10)
			out.Expiration, out.Has = endpoint.Borrow(s.Frame), out.Has|table.HasExpiration
		case in.ID == wire.ContentType && len(in.Text) <= table.MaxName:
			out.ContentType, out.Has = in.Text, out.Has|table.HasContentType
		case in.ID == wire.ContentType:
			add(headerContentType, table.StringValue(in.Text))
		case in.ID == wire.ResponseTopic:
			s.Key = topics.appendKey(s.Key, in.Text)
			add(headerReplyTo, table.StringValue(endpoint.Borrow(s.Key)))
		case in.ID == wire.CorrelationData && len(in.Text) <= table.MaxName && wire.ValidString(in.Text):
			out.CorrelationID, out.Has = in.Text, out.Has|table.HasCorrelationID
		case in.ID == wire.CorrelationData:
			add(headerCorrelation, table.StringValue(in.Text))
		case in.ID == wire.UserProperty && len(in.Name) <= table.MaxName && !reservedHeader(in.Name):
			add(in.Name, table.StringValue(in.Text))
		case in.ID == wire.UserProperty:
			add(headerUser, table.StringValue(in.Name+"\x00"+in.Text))
		}
	}
	if p.QoS == 2 {
		add(headerQoS, table.Value{Kind: table.Int8, Num: 2})
	}
	if p.Retain {
		add(headerRetain, table.BoolValue(true))
	}
	if origin != "" {
		add(headerOrigin, table.StringValue(origin))
	}
	if a.HasHeaders = len(s.Headers) > 0; a.HasHeaders {
		out.Headers, out.Has = s.Headers, out.Has|table.HasHeaders
	}
	return out
}

// toPublish converts a message of any protocol, without its expiry, and returns the client ID in
// its headers. The results alias scratch and m.
func (s *client) toPublish(scratch *endpoint.Scratch, m *message.Message, p *wire.Publish) (origin string) {
	scratch.Key = s.hub.mapping.appendTopic(scratch.Key, wholeKey(m))
	if p.Topic, p.Payload = endpoint.Borrow(scratch.Key), m.Body(); m.Persistent {
		p.QoS = 1
	}
	if _, plain := amqp.PlainProps(m.Props()); plain && m.Encoding == message.AMQP {
		return ""
	}
	in := scratch.Decode(s.Broker, m)
	out := propertyList{encoded: scratch.Encoded}
	if in.Has&table.HasContentType != 0 {
		out.addOnce(wire.ContentType, in.ContentType)
	}
	if in.Has&table.HasCorrelationID != 0 {
		out.addOnce(wire.CorrelationData, in.CorrelationID)
	}
	for i := range in.Headers {
		switch h := &in.Headers[i]; h.Name {
		case headerQoS:
			p.QoS = byte(min(h.Value.Num, 2))
		case headerRetain:
			p.Retain = h.Value.Num != 0
		case headerOrigin:
			origin = h.Value.Str
		case headerReplyTo:
			scratch.Frame = s.hub.mapping.appendTopic(scratch.Frame[:0], h.Value.Str)
			out.addOnce(wire.ResponseTopic, endpoint.Borrow(scratch.Frame))
		default:
			out.addHeader(h)
		}
	}
	scratch.Encoded, p.Properties = out.encoded, out.encoded
	return origin
}

// propertyList builds MQTT properties. It omits what would make the packet invalid, because other
// protocols can set any header.
type propertyList struct {
	encoded []byte
	seen    uint64
}

func (l *propertyList) first(id byte) bool {
	seen := l.seen
	l.seen |= 1 << id
	return l.seen != seen
}

func (l *propertyList) addOnce(id byte, text string) {
	if (wire.ValidString(text) || id == wire.CorrelationData && len(text) <= wire.MaxString) && l.first(id) {
		l.encoded = wire.AppendText(l.encoded, id, text)
	}
}

func (l *propertyList) addHeader(h *table.Field) {
	var room [32]byte
	name := h.Name
	text, ok := endpoint.Text(&h.Value, &room)
	switch name {
	case headerFormat:
		if l.first(wire.PayloadFormat) {
			l.encoded = wire.AppendNumber(l.encoded, wire.PayloadFormat, uint32(min(h.Value.Num, 1)))
		}
	case headerContentType:
		l.addOnce(wire.ContentType, text)
	case headerCorrelation:
		l.addOnce(wire.CorrelationData, text)
	case headerUser:
		name, text, ok = strings.Cut(text, "\x00")
		fallthrough
	default:
		if ok && wire.ValidString(name) && wire.ValidString(text) {
			l.encoded = wire.AppendString(wire.AppendText(l.encoded, wire.UserProperty, name), text)
		}
	}
}

// expiryOf returns when a message expires, in Unix ms, or 0 if it does not.
func (h *Hub) expiryOf(m *message.Message) int64 {
	switch {
	case m.Expiration < 0:
		return 0
	case m.Taken == 0:
		return h.broker.Now() + m.Expiration
	}
	return m.Due(m.Taken) + m.Expiration
}

// appendExpiry appends the time that is left until expires, rounded up.
func (h *Hub) appendExpiry(properties []byte, expires int64) []byte {
	if expires == 0 {
		return properties
	}
	return wire.AppendNumber(properties, wire.MessageExpiry, uint32(max(expires-h.broker.Now()+999, 0)/1000))
}
