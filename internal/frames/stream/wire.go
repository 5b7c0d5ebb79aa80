// Package stream encodes and decodes the frames of RabbitMQ's stream protocol.
//
// A frame is a u32 size, a u16 key, a u16 version and fields. Integers are big-endian. A string has
// an i16 length and a byte string an i32 length, where -1 is null. An array has an i32 count.
package stream

import (
	"encoding/binary"
	"math"

	"github.com/firemq/firemq/internal/frames/chunk"
)

// Key identifies a command.
type Key uint16

// The commands.
const (
	DeclarePublisher Key = iota + 1
	Publish
	PublishConfirm
	PublishError
	QuerySequence
	DeletePublisher
	Subscribe
	Deliver
	Credit
	StoreOffset
	QueryOffset
	Unsubscribe
	Create
	Delete
	Metadata
	MetadataUpdate
	PeerProperties
	SASLHandshake
	SASLAuthenticate
	Tune
	Open
	Close
	Heartbeat
	Route
	Partitions
	ConsumerUpdate
	CommandVersions
	StreamStats
	CreateSuperStream
	DeleteSuperStream

	// Response is set in the key of a response.
	Response Key = 0x8000
)

// Code is the result of a request.
type Code uint16

// The response codes.
const (
	OK Code = iota + 1
	NoStream
	SubscriptionExists
	NoSubscription
	StreamExists
	StreamUnavailable
	UnsupportedMechanism
	AuthenticationFailure
	SASLError
	SASLChallenge
	LoopbackOnly
	VHostAccessFailure
	UnknownFrame
	FrameTooLarge
	InternalError
	AccessRefused
	PreconditionFailed
	NoPublisher
	NoOffset
	CannotChangeMechanism
	CannotChangeUser
)

// MaxItems limits arrays other than the entries of a publish.
const MaxItems = 4096

var be = binary.BigEndian

// Decoder reads the fields of one frame. After the first invalid field it returns zero values.
type Decoder struct {
	rest   []byte
	failed bool
}

// NewDecoder reads b, which follows a frame's size.
func NewDecoder(b []byte) Decoder { return Decoder{rest: b} }

// Valid reports whether all fields so far were complete.
func (d *Decoder) Valid() bool { return !d.failed }

// More reports whether bytes are left, for optional fields.
func (d *Decoder) More() bool { return len(d.rest) > 0 }

// Fail marks the frame as invalid.
func (d *Decoder) Fail() { d.rest, d.failed = nil, true }

// Take returns the next n bytes without copying them.
func (d *Decoder) Take(n int) []byte {
	if n < 0 || n > len(d.rest) {
		d.Fail()
		return nil
	}
	b := d.rest[:n]
	d.rest = d.rest[n:]
	return b
}

var zeros [8]byte

func (d *Decoder) fixed(n int) []byte {
	if b := d.Take(n); b != nil {
		return b
	}
	return zeros[:]
}

// U8 reads an integer, as do U16, U32 and U64.
func (d *Decoder) U8() uint8   { return d.fixed(1)[0] }
func (d *Decoder) U16() uint16 { return be.Uint16(d.fixed(2)) }
func (d *Decoder) U32() uint32 { return be.Uint32(d.fixed(4)) }
func (d *Decoder) U64() uint64 { return be.Uint64(d.fixed(8)) }

func (d *Decoder) nullable(n int) []byte {
	if n == -1 {
		return nil
	}
	return d.Take(n)
}

// Text reads a string. Null is empty.
func (d *Decoder) Text() string { return string(d.nullable(int(int16(d.U16())))) }

// Bytes reads a byte string without copying it.
func (d *Decoder) Bytes() []byte { return d.nullable(int(int32(d.U32()))) }

// Count reads the length of an array.
func (d *Decoder) Count() int {
	n := d.U32()
	if n > MaxItems || int(n) > len(d.rest) {
		d.Fail()
		return 0
	}
	return int(n)
}

// Texts reads an array of strings.
func (d *Decoder) Texts() (list []string) {
	for range d.Count() {
		list = append(list, d.Text())
	}
	return list
}

// Map reads an array of names and values.
func (d *Decoder) Map() map[string]string {
	m := map[string]string{}
	for range d.Count() {
		name := d.Text()
		m[name] = d.Text()
	}
	return m
}

// MaxEntries limits the entries of one publish frame, whose decoded form takes more memory than
// the frame if they are small.
const MaxEntries = 1 << 20

// Entries appends the entries of a publish frame to dst. They alias the frame.
func (d *Decoder) Entries(dst []chunk.Published, version uint16) []chunk.Published {
	n := d.U32()
	if n > MaxEntries {
		d.Fail()
	}
	for ; n > 0 && !d.failed; n-- {
		p := chunk.Published{ID: d.U64()}
		if version > 1 {
			p.Filter = d.nullable(int(int16(d.U16())))
		}
		if p.Entry, d.rest = chunk.Cut(d.rest); p.Entry == nil {
			d.Fail()
			break
		}
		dst = append(dst, p)
	}
	if d.More() { // entries that would get no confirm
		d.Fail()
	}
	return dst
}

// Frame is a frame under construction.
type Frame []byte

// Begin starts a frame in the memory of buf.
func Begin(buf []byte, key Key, version uint16) Frame {
	return Frame(buf[:0]).U32(0).U16(uint16(key)).U16(version)
}

// End sets the frame's size, which includes extra bytes that the caller sends after it.
func (f Frame) End(extra int) []byte {
	be.PutUint32(f, uint32(len(f)-4+extra))
	return f
}

// U8 appends an integer, as do U16, U32, U64 and Code.
func (f Frame) U8(n uint8) Frame   { return append(f, n) }
func (f Frame) U16(n uint16) Frame { return be.AppendUint16(f, n) }
func (f Frame) U32(n uint32) Frame { return be.AppendUint32(f, n) }
func (f Frame) U64(n uint64) Frame { return be.AppendUint64(f, n) }
func (f Frame) Code(c Code) Frame  { return f.U16(uint16(c)) }

// Text appends a string, cut to the maximum length.
func (f Frame) Text(s string) Frame {
	s = s[:min(len(s), math.MaxInt16)]
	return append(f.U16(uint16(len(s))), s...)
}

// Texts appends an array of strings.
func (f Frame) Texts(list ...string) Frame { return f.texts(len(list), list) }

// Map appends alternating names and values.
func (f Frame) Map(pairs ...string) Frame { return f.texts(len(pairs)/2, pairs) }

func (f Frame) texts(count int, list []string) Frame {
	f = f.U32(uint32(count))
	for _, s := range list {
		f = f.Text(s)
	}
	return f
}
