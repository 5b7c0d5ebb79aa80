package mqtt

import (
	"encoding/binary"
	"iter"
	"math/bits"
	"strings"
)

// Connect is a CONNECT packet.
type Connect struct {
	Version                  byte // also set after most errors, to choose the format of the response
	Bridge                   bool // the client is another broker
	CleanStart               bool
	KeepAlive                uint16 // seconds
	Properties               Properties
	ClientID, User, Password string
	HasCredentials           bool
	Will                     *Publish
}

// bridgeFlag is mosquitto's extension of the protocol level.
const bridgeFlag = 0x80

// Decode reads a complete packet, as do the other Decode methods.
func (c *Connect) Decode(packet []byte) error {
	r := newReader(packet)
	name, level := r.text(), byte(r.number(1))
	c.Bridge = level&bridgeFlag != 0
	level &^= bridgeFlag
	r.require(name == "MQTT" || name == "MQIsdp", MalformedPacket, "the protocol name is not MQTT")
	r.require(level >= V31 && level <= V5 && (level == V31) == (name == "MQIsdp"),
		UnsupportedVersion, "unsupported protocol version; use MQTT 3.1, 3.1.1 or 5.0")
	if r.err != nil {
		return r.err
	}
	flags := byte(r.number(1))
	hasWill, hasPassword, hasUser := flags&0x04 != 0, flags&0x40 != 0, flags&0x80 != 0
	unusedClear := flags&1 == 0 && (hasWill || flags&0x38 == 0) // version 3.1 does not require this
	r.require((unusedClear || level == V31) && flags>>3&3 != 3 && (hasUser || !hasPassword || level == V5),
		MalformedPacket, "invalid connect flags")
	c.Version, c.CleanStart, c.HasCredentials = level, flags&0x02 != 0, hasUser || hasPassword
	c.KeepAlive, c.Properties, c.ClientID = uint16(r.number(2)), r.properties(level, inConnect), r.text()
	if hasWill {
		c.Will = &Publish{QoS: flags >> 3 & 3, Retain: flags&0x20 != 0, Properties: r.properties(level, inMessage|1<<WillDelay)}
		c.Will.Topic, c.Will.Payload = r.topic(), r.take(int(r.number(2)))
		r.require(c.Will.Topic != "", InvalidTopicName, "the will topic is empty")
	}
	if hasUser {
		c.User = r.text()
	}
	if hasPassword {
		c.Password = r.binary()
	}
	return r.end()
}

func (r *reader) topic() string {
	topic := r.text()
	r.require(strings.IndexByte(topic, '+') < 0 && strings.IndexByte(topic, '#') < 0,
		InvalidTopicName, "a topic name cannot contain + or #")
	return topic
}

// Publish is a PUBLISH packet or a will.
type Publish struct {
	QoS               byte
	Retain, Duplicate bool
	ID                uint16
	Topic             string
	Properties        Properties
	Payload           []byte
}

// Decode reads a client's packet.
func (p *Publish) Decode(version byte, packet []byte) error {
	r := newReader(packet)
	p.QoS, p.Retain, p.Duplicate = packet[0]>>1&3, packet[0]&1 != 0, packet[0]&8 != 0
	r.require(p.QoS != 3, MalformedPacket, "invalid publish flags")
	if p.Topic = r.topic(); p.QoS > 0 {
		p.ID = r.packetID()
	}
	p.Properties = r.properties(version, inMessage|1<<TopicAlias)
	p.Payload = r.rest
	return r.err
}

func varintSize(n int) int { return (bits.Len(uint(n)|1) + 6) / 7 }

func (p *Publish) remaining(version byte) int {
	n := 2 + len(p.Topic) + 2*int(min(p.QoS, 1)) + len(p.Payload)
	if version == V5 {
		n += varintSize(len(p.Properties)) + len(p.Properties)
	}
	return n
}

// Size returns the size of the encoded packet.
func (p *Publish) Size(version byte) int {
	n := p.remaining(version)
	return 1 + varintSize(n) + n
}

// AppendHead appends the packet up to its payload.
func (p *Publish) AppendHead(dst []byte, version byte) []byte {
	first := TypePublish | p.QoS<<1
	if p.Retain {
		first |= 1
	}
	if p.Duplicate && p.QoS > 0 {
		first |= 8
	}
	if dst = AppendString(AppendHeader(dst, first, p.remaining(version)), p.Topic); p.QoS > 0 {
		dst = binary.BigEndian.AppendUint16(dst, p.ID)
	}
	if version == V5 {
		dst = append(binary.AppendUvarint(dst, uint64(len(p.Properties))), p.Properties...)
	}
	return dst
}

// outcome reads the optional reason code and properties at the end of a packet.
func (r *reader) outcome(version byte, allowed uint64) (reason byte, p Properties) {
	if version == V5 && len(r.rest) > 0 {
		reason = byte(r.number(1))
	}
	if len(r.rest) > 0 {
		p = r.properties(version, allowed)
	}
	return reason, p
}

// DecodeAck reads a PUBACK, PUBREC, PUBREL or PUBCOMP.
func DecodeAck(version byte, packet []byte) (id uint16, reason byte, err error) {
	r := newReader(packet)
	id = r.packetID()
	reason, _ = r.outcome(version, 1<<ReasonString)
	return id, reason, r.end()
}

// DecodeDisconnect reads a DISCONNECT.
func DecodeDisconnect(version byte, packet []byte) (reason byte, p Properties, err error) {
	r := newReader(packet)
	reason, p = r.outcome(version, inDisconnect)
	return reason, p, r.end()
}

// SubscribeOptions is the byte that follows a topic filter.
type SubscribeOptions byte

// QoS returns the maximum QoS.
func (o SubscribeOptions) QoS() byte { return byte(o & 3) }

// WithQoS replaces the maximum QoS.
func (o SubscribeOptions) WithQoS(qos byte) SubscribeOptions { return o&^3 | SubscribeOptions(qos) }

// NoLocal reports whether the client's own messages are excluded.
func (o SubscribeOptions) NoLocal() bool { return o&4 != 0 }

// RetainAsPublished reports whether forwarded messages keep their RETAIN flag.
func (o SubscribeOptions) RetainAsPublished() bool { return o&8 != 0 }

// SendRetained reports whether subscribing sends the retained messages.
func (o SubscribeOptions) SendRetained(isNew bool) bool { return o>>4 == 0 || o>>4 == 1 && isNew }

// ForBridge adds No Local and Retain As Published, which a bridge cannot request before version 5.
func (o SubscribeOptions) ForBridge() SubscribeOptions { return o | 4 | 8 }

// Subscribe is a SUBSCRIBE packet, or an UNSUBSCRIBE packet, whose options are 0.
type Subscribe struct {
	ID         uint16
	Properties Properties

	filters    []byte // not decoded into a slice, which would be larger than the packet
	checked    int    // bytes of filters that Check has accepted
	hasOptions bool
}

// Decode reads either packet up to its topic filters, which Check validates.
func (s *Subscribe) Decode(version byte, packet []byte) error {
	r, allowed := newReader(packet), uint64(0)
	s.hasOptions = packet[0]>>4 == TypeSubscribe>>4
	if s.hasOptions {
		allowed = 1 << SubscriptionID
	}
	s.ID, s.Properties = r.packetID(), r.properties(version, allowed)
	r.require(len(r.rest) > 0, ProtocolError, "the packet has no topic filter")
	s.filters = r.rest
	return r.err
}

// Check validates the next topic filters, up to the one that reaches n bytes. A packet can have millions.
func (s *Subscribe) Check(version byte, n int) (done bool, err error) {
	r := reader{rest: s.filters[s.checked:]}
	for left := max(len(r.rest)-n, 0); len(r.rest) > left; {
		r.require(ValidFilter(r.text()), MalformedPacket, "invalid topic filter: + and # must fill a level, and # must be last")
		o := s.options(&r)
		r.require(o < 0x40 && (version == V5 || o < 3), MalformedPacket, "reserved subscription options are set")
		r.require(o.QoS() != 3 && o>>4 != 3, ProtocolError, "invalid subscription options")
	}
	s.checked = len(s.filters) - len(r.rest)
	return len(r.rest) == 0, r.err
}

func (s *Subscribe) options(r *reader) SubscribeOptions {
	if !s.hasOptions {
		return 0
	}
	return SubscribeOptions(r.number(1))
}

// Filters yields the topic filters of a packet that Check has accepted. It consumes them, so a later
// call continues after the last one.
func (s *Subscribe) Filters() iter.Seq2[string, SubscribeOptions] {
	return func(yield func(string, SubscribeOptions) bool) {
		for s.More() {
			r := reader{rest: s.filters}
			filter, options := r.binary(), s.options(&r)
			s.filters = r.rest
			if !yield(filter, options) {
				return
			}
		}
	}
}

// More reports whether Filters has more to yield.
func (s *Subscribe) More() bool { return len(s.filters) > 0 }

// Detach copies the remaining filters out of the packet, and returns their size in bytes.
func (s *Subscribe) Detach() int {
	s.filters = append([]byte(nil), s.filters...)
	return len(s.filters)
}

// ValidFilter reports whether the wildcards of a topic filter are placed correctly.
func ValidFilter(filter string) bool {
	for rest, more := filter, true; more; {
		var level string
		level, rest, more = strings.Cut(rest, "/")
		if level == "#" && more || len(level) > 1 && strings.ContainsAny(level, "+#") {
			return false
		}
	}
	return filter != ""
}
