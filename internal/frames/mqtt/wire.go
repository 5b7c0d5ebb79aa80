// Package mqtt decodes and encodes MQTT 3.1, 3.1.1 and 5.0 packets. Decoded strings and slices
// alias the input.
package mqtt

import (
	"encoding/binary"
	"fmt"
	"strings"
	"unicode/utf8"
	"unsafe"
)

// Protocol levels.
const (
	V31  = 3
	V311 = 4
	V5   = 5
)

// The first byte of each packet. That of PUBLISH also holds DUP, QoS and RETAIN.
const (
	TypeConnect     = 0x10
	TypeConnack     = 0x20
	TypePublish     = 0x30
	TypePuback      = 0x40
	TypePubrec      = 0x50
	TypePubrel      = 0x62
	TypePubcomp     = 0x70
	TypeSubscribe   = 0x82
	TypeSuback      = 0x90
	TypeUnsubscribe = 0xA2
	TypeUnsuback    = 0xB0
	TypePingreq     = 0xC0
	TypePingresp    = 0xD0
	TypeDisconnect  = 0xE0
)

// Reason codes of MQTT 5. Those from Failure on report an error.
const (
	Success                = 0x00
	NoMatchingSubscribers  = 0x10
	NoSubscriptionExisted  = 0x11
	Failure                = 0x80
	MalformedPacket        = 0x81
	ProtocolError          = 0x82
	UnsupportedVersion     = 0x84
	InvalidClientID        = 0x85
	BadCredentials         = 0x86
	NotAuthorized          = 0x87
	ServerUnavailable      = 0x88
	ServerShuttingDown     = 0x8B
	BadAuthMethod          = 0x8C
	SessionTakenOver       = 0x8E
	InvalidTopicFilter     = 0x8F
	InvalidTopicName       = 0x90
	PacketIDNotFound       = 0x92
	ReceiveMaximumExceeded = 0x93
	InvalidTopicAlias      = 0x94
	PacketTooLarge         = 0x95
	QuotaExceeded          = 0x97
	AdministrativeAction   = 0x98
)

// MaxPacket is the largest remaining length that the protocol can express.
const MaxPacket = 1<<28 - 1

// MaxString is the size limit of a string or of binary data, in bytes.
const MaxString = 0xFFFF

// Error is a failure with its reason code.
type Error struct {
	Reason byte
	Text   string
}

func (e *Error) Error() string { return e.Text }

// Errorf returns an *Error.
func Errorf(reason byte, format string, args ...any) error {
	return &Error{reason, fmt.Sprintf(format, args...)}
}

// Measure returns the sizes of the fixed header and of the packet that b starts with. Both are 0 if
// the header is incomplete.
func Measure(b []byte) (header, size int, err error) {
	for i := 1; i < len(b); i++ {
		if size |= int(b[i]&0x7F) << (7 * (i - 1)); b[i] < 0x80 {
			return i + 1, i + 1 + size, nil
		}
		if i == 4 {
			return 0, 0, Errorf(MalformedPacket, "the remaining length has more than 4 bytes")
		}
	}
	return 0, 0, nil
}

// Type returns a packet's first byte with the flags corrected where other brokers ignore them,
// because devices in the field depend on that.
func Type(version, first byte) byte {
	switch kind := first & 0xF0; kind {
	case TypePuback, TypePubrec, TypePubcomp, TypePingreq:
		return kind
	case TypePubrel &^ 2, TypeSubscribe &^ 2, TypeUnsubscribe &^ 2:
		if version == V31 {
			return kind | 2
		}
	case TypeDisconnect:
		if version == V31 {
			return kind
		}
	}
	return first
}

// ValidString reports whether s can be sent as a UTF-8 Encoded String.
func ValidString(s string) bool {
	return len(s) <= MaxString && utf8.ValidString(s) && strings.IndexByte(s, 0) < 0
}

// reader consumes a packet. After the first error it returns zero values.
type reader struct {
	rest []byte
	err  error
}

func newReader(packet []byte) reader {
	header, _, _ := Measure(packet)
	return reader{rest: packet[header:]}
}

func (r *reader) require(ok bool, reason byte, text string) {
	if !ok && r.err == nil {
		r.rest, r.err = nil, &Error{reason, text}
	}
}

func (r *reader) take(n int) (b []byte) {
	if r.require(n <= len(r.rest), MalformedPacket, "the packet is truncated"); r.err == nil {
		b, r.rest = r.rest[:n], r.rest[n:]
	}
	return b
}

func (r *reader) number(width int) (n uint32) {
	for _, b := range r.take(width) {
		n = n<<8 | uint32(b)
	}
	return n
}

func (r *reader) varint() uint32 {
	n, width := binary.Uvarint(r.rest)
	r.require(0 < width && width <= 4 && (width == 1 || r.rest[width-1] != 0), MalformedPacket, "invalid variable byte integer")
	if r.take(width); r.err != nil {
		return 0
	}
	return uint32(n)
}

func (r *reader) binary() string {
	b := r.take(int(r.number(2)))
	return unsafe.String(unsafe.SliceData(b), len(b))
}

func (r *reader) text() string {
	s := r.binary()
	r.require(ValidString(s), MalformedPacket, "a string is not valid UTF-8 or contains U+0000")
	return s
}

func (r *reader) packetID() uint16 {
	id := uint16(r.number(2))
	r.require(id != 0, ProtocolError, "packet identifier 0 is not allowed")
	return id
}

func (r *reader) end() error {
	r.require(len(r.rest) == 0, MalformedPacket, "the packet has trailing bytes")
	return r.err
}

// AppendHeader appends a fixed header.
func AppendHeader(dst []byte, first byte, remaining int) []byte {
	return binary.AppendUvarint(append(dst, first), uint64(remaining))
}

// AppendString appends a string or binary data of at most 65,535 bytes.
func AppendString(dst []byte, s string) []byte {
	return append(binary.BigEndian.AppendUint16(dst, uint16(len(s))), s...)
}

// AppendAck appends a PUBACK, PUBREC, PUBREL or PUBCOMP. In version 5 the last byte is the reason.
func AppendAck(dst []byte, version, first byte, id uint16, reason byte) []byte {
	if version < V5 {
		return append(dst, first, 2, byte(id>>8), byte(id))
	}
	return append(dst, first, 3, byte(id>>8), byte(id), reason)
}

// Packet encodes a packet. Versions before 5 omit the properties.
func Packet(version, first byte, head, properties, payload []byte) []byte {
	if version == V5 {
		head = append(binary.AppendUvarint(head, uint64(len(properties))), properties...)
	}
	return append(append(AppendHeader(nil, first, len(head)+len(payload)), head...), payload...)
}
