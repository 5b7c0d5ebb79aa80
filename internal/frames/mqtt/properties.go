package mqtt

import (
	"encoding/binary"
	"strings"
)

// Property identifiers.
const (
	PayloadFormat       = 1
	MessageExpiry       = 2
	ContentType         = 3
	ResponseTopic       = 8
	CorrelationData     = 9
	SubscriptionID      = 11
	SessionExpiry       = 17
	AssignedClientID    = 18
	AuthMethod          = 21
	AuthData            = 22
	RequestProblemInfo  = 23
	WillDelay           = 24
	RequestResponseInfo = 25
	ServerReference     = 28
	ReasonString        = 31
	ReceiveMaximum      = 33
	TopicAliasMaximum   = 34
	TopicAlias          = 35
	UserProperty        = 38
	MaximumPacketSize   = 39
)

// MaxProperties is the size limit of a packet's properties, in bytes. MaxUserProperties limits their
// number. Together they keep a message's headers within one AMQP frame.
const (
	MaxProperties     = 96 << 10
	MaxUserProperties = 512
)

// The sets of properties that a client may send.
const (
	inMessage    = 1<<PayloadFormat | 1<<MessageExpiry | 1<<ContentType | 1<<ResponseTopic | 1<<CorrelationData
	inConnect    = 1<<SessionExpiry | 1<<AuthMethod | 1<<AuthData | 1<<RequestProblemInfo | 1<<RequestResponseInfo | 1<<ReceiveMaximum | 1<<TopicAliasMaximum | 1<<MaximumPacketSize
	inDisconnect = 1<<SessionExpiry | 1<<ReasonString | 1<<ServerReference
)

// widths has the size of each property that is a fixed-size integer.
var widths = [256]int8{
	PayloadFormat: 1, RequestProblemInfo: 1, RequestResponseInfo: 1,
	ReceiveMaximum: 2, TopicAliasMaximum: 2, TopicAlias: 2,
	MessageExpiry: 4, SessionExpiry: 4, WillDelay: 4, MaximumPacketSize: 4,
}

// Properties is a validated list of properties.
type Properties []byte

// Property is one element of Properties. Only a user property has a Name.
type Property struct {
	ID         byte
	Number     uint32
	Name, Text string
}

// Next splits off the first property of a list that is not empty.
func (p Properties) Next() (Property, Properties) {
	r := reader{rest: p}
	first := r.property()
	return first, r.rest
}

// Number returns the value of an integer property, and whether any property has that identifier.
func (p Properties) Number(id byte) (uint32, bool) {
	for len(p) > 0 {
		var found Property
		if found, p = p.Next(); found.ID == id {
			return found.Number, true
		}
	}
	return 0, false
}

func (r *reader) property() (p Property) {
	switch p.ID = byte(r.number(1)); {
	case widths[p.ID] > 0:
		p.Number = r.number(int(widths[p.ID]))
	case p.ID == SubscriptionID:
		p.Number = r.varint()
	case p.ID == CorrelationData || p.ID == AuthData:
		p.Text = r.binary()
	case p.ID == UserProperty:
		p.Name, p.Text = r.text(), r.text()
	default:
		p.Text = r.text()
	}
	return p
}

// properties reads a list that may contain user properties and those in the set allowed.
func (r *reader) properties(version byte, allowed uint64) Properties {
	if version < V5 {
		return nil
	}
	all := r.take(int(r.varint()))
	list := reader{rest: all, err: r.err}
	list.require(len(all) <= MaxProperties, PacketTooLarge, "the properties exceed 96 KiB")
	for seen, users := uint64(0), 0; len(list.rest) > 0; {
		p := list.property()
		if p.ID == UserProperty {
			users++
			list.require(users <= MaxUserProperties, PacketTooLarge, "the packet has more than 512 user properties")
			continue
		}
		list.require(p.ID != SubscriptionID || allowed&(1<<p.ID) != 0, ProtocolError, "only SUBSCRIBE may have a subscription identifier")
		list.require(allowed&(1<<p.ID) != 0, MalformedPacket, "a property is not allowed in this packet")
		list.require(seen&(1<<p.ID) == 0, ProtocolError, "a property appears twice")
		list.require(p.valid(), ProtocolError, "a property has an invalid value")
		seen |= 1 << p.ID
	}
	if list.err != nil {
		*r = list
		return nil
	}
	return all
}

func (p *Property) valid() bool {
	switch p.ID {
	case SubscriptionID, ReceiveMaximum, MaximumPacketSize:
		return p.Number != 0
	case ResponseTopic:
		return !strings.ContainsAny(p.Text, "+#")
	}
	return widths[p.ID] != 1 || p.Number <= 1
}

// AppendNumber appends an integer property.
func AppendNumber(dst []byte, id byte, n uint32) []byte {
	if dst = append(dst, id); id == SubscriptionID {
		return binary.AppendUvarint(dst, uint64(n))
	}
	for i := widths[id] - 1; i >= 0; i-- {
		dst = append(dst, byte(n>>(8*i)))
	}
	return dst
}

// AppendText appends a string or binary property.
func AppendText(dst []byte, id byte, s string) []byte { return AppendString(append(dst, id), s) }
