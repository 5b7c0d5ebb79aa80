package endpoint

import (
	"math"
	"strconv"
	"sync"
	"unsafe"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
)

// Scratch is space for converting one message. It is pooled, so idle connections have none.
type Scratch struct {
	Frame, Key, Encoded []byte
	Headers             table.Table
	Properties          table.Properties
}

var scratchPool = sync.Pool{New: func() any { return new(Scratch) }}

// NewScratch returns empty scratch space, which the caller releases.
func NewScratch() *Scratch { return scratchPool.Get().(*Scratch) }

// Release ends the use of s and of everything that aliases it.
func (s *Scratch) Release() {
	clear(s.Headers)
	s.Properties = table.Properties{}
	s.Frame, s.Key, s.Encoded, s.Headers = s.Frame[:0], s.Key[:0], s.Encoded[:0], s.Headers[:0]
	scratchPool.Put(s)
}

// Decode reads the properties of a message of any protocol. They alias s and m.
func (s *Scratch) Decode(b *broker.Broker, m *message.Message) *table.Properties {
	codec, p := b.Codec(m), &s.Properties
	if *p = codec.Properties(m.Props()); m.HasHeaders {
		s.Headers = codec.Headers(s.Headers[:0], m.Props())
		p.Headers = s.Headers
	}
	return p
}

// Borrow views b as a string, which is valid while b is unchanged.
func Borrow(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// Text returns a header's value as text, which may alias room. Tables and arrays have none.
func Text(v *table.Value, room *[32]byte) (string, bool) {
	switch v.Kind {
	case table.String, table.Bytes:
		return v.Str, true
	case table.Void:
		return "", true
	case table.Bool:
		return strconv.FormatBool(v.Num != 0), true
	case table.Float32:
		return Borrow(strconv.AppendFloat(room[:0], float64(math.Float32frombits(uint32(v.Num))), 'g', -1, 32)), true
	case table.Float64:
		return Borrow(strconv.AppendFloat(room[:0], math.Float64frombits(v.Num), 'g', -1, 64)), true
	case table.Decimal:
		return strconv.FormatFloat(float64(v.Num)/math.Pow10(int(v.Scale)), 'f', int(v.Scale), 64), true
	case table.Array, table.Nested:
		return "", false
	}
	return Borrow(strconv.AppendInt(room[:0], int64(v.Num), 10)), true
}
